package taskqueue

import (
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// A duplicateConsumerWatch detects another live process that uses the same consumer name in the same group. The server
// cannot distinguish the two processes, so each may run the other's tasks.
//
// Each process with an explicit name periodically writes its ID to a shared key, and reads the previous value. If a process
// repeatedly finds another ID there, both processes are alive. After a restart under the same name, the old ID appears only
// once.
type duplicateConsumerWatch struct {
	// next is when to write this process's ID again.
	next time.Time
	// known is true once this process has written its ID.
	known bool
	// seen counts how often another process has overwritten this process's ID.
	seen int
}

// processKeyTTL is how long the server keeps the ID of a process that exited without deleting its key.
const processKeyTTL = 10 * time.Minute

// checkDuplicateConsumer reports an error if another live process uses this consumer's name. If the check itself fails,
// nothing is reported, because no task is affected.
func (f *fetcher) checkDuplicateConsumer(now time.Time) {
	w := &f.duplicates
	if !f.cfg.hasName || now.Before(w.next) {
		return
	}
	w.next = now.Add(2 * f.cfg.reclaim)
	other, err := f.client.SetArgs(f.base, f.processKey(), f.id, redis.SetArgs{TTL: processKeyTTL, Get: true}).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		return
	}
	alive := w.known && other != "" && other != f.id
	w.known = true
	if !alive {
		return
	}
	if w.seen++; w.seen > 1 {
		f.reportError("name", fmt.Errorf("%w: %q", errDuplicateConsumer, f.cfg.name))
	}
}

var errDuplicateConsumer = errors.New("another running process uses the same consumer name")

// processKey returns the key that holds the ID of the process that uses this consumer's name.
func (e *engine) processKey() string {
	return e.names.processes + e.cfg.group + ":" + e.cfg.name
}
