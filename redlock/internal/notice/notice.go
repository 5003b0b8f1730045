// Package notice writes rate-limited warnings that tell operators why a call or loop makes no progress.
//
// Without them, a call that waits because of a failure would be silent: a wrong port would look like a lock that is never
// free. Normal waiting, such as for a held lock or on an empty queue, is not logged.
package notice

import (
	"cmp"
	"log/slog"
	"sync"
	"time"
)

// interval is the shortest time between two warnings of one Notice.
const interval = time.Minute

// A Notice writes warnings about one kind of problem to the log: the first at once, and then at most one a minute. Its zero
// value is ready to use.
type Notice struct {
	// Log receives the warnings. If it is nil, the default logger of package slog is used.
	Log *slog.Logger

	mu   sync.Mutex
	next time.Time
}

// Due reports whether Warn would log now. Call it before you compose an expensive warning on a path where many calls can fail
// at once.
func (n *Notice) Due() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !time.Now().Before(n.next)
}

// Warn logs sentence, unless n has already logged a warning within the last minute. The arguments are attributes as in
// [slog.Warn].
func (n *Notice) Warn(sentence string, args ...any) {
	n.mu.Lock()
	now := time.Now()
	early := now.Before(n.next)
	if !early {
		n.next = now.Add(interval)
	}
	n.mu.Unlock()
	if early {
		return
	}
	cmp.Or(n.Log, slog.Default()).Warn(sentence, args...)
}
