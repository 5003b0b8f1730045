package redlock

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// contendedFor is how long a name counts as contended after a call for several locks has found it held.
	contendedFor = time.Second
	// minContendedSweep is the number of names below which expired entries are not removed.
	minContendedSweep = 128
)

// contendedNames is the set of names that this Locker's calls for several locks have recently found held. If a call includes
// such a name, its optimistic attempt to acquire all locks at once would probably fail. Skipping that attempt for these
// names saves a third of the attempts under contention.
type contendedNames struct {
	mu    sync.Mutex
	until map[string]clock.Instant
	// sweepAt is the size of the map at which expired entries are next removed. It is twice the size that the last sweep
	// left, so that sweeping costs amortized constant time per name.
	sweepAt int
}

// add marks name as contended for the next contendedFor.
func (d *contendedNames) add(name string, now clock.Instant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.until == nil {
		d.until = make(map[string]clock.Instant)
	}
	if len(d.until) >= max(d.sweepAt, minContendedSweep) {
		maps.DeleteFunc(d.until, func(_ string, until clock.Instant) bool { return !now.Before(until) })
		d.sweepAt = 2 * len(d.until)
	}
	d.until[strings.Clone(name)] = now.Add(contendedFor)
}

// containsAny reports whether any of the names is contended.
func (d *contendedNames) containsAny(names []string, now clock.Instant) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.until) > 0 && slices.ContainsFunc(names, func(name string) bool { return now.Before(d.until[name]) })
}
