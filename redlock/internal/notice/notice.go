// Package notice writes rate-limited warnings that tell operators why a call or loop makes no progress.
//
// Without them, a call that waits because of a failure would be silent: a wrong port would look like a lock that is never
// free. Normal waiting, such as for a held lock or on an empty queue, is not logged.
package notice

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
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
	usercode.Logger(n.Log).Warn(sentence, args...)
}

// maxCauses bounds the Notices of a ByCause, because a server chooses its error codes.
const maxCauses = 32

// ByCause holds one Notice for each cause of a problem, so that a warning about one cause does not suppress the next cause. Its
// zero value is ready to use.
type ByCause struct {
	// Log is the Log of all the Notices.
	Log *slog.Logger

	mu      sync.Mutex
	notices map[string]*Notice
}

// For returns the Notice of cause.
func (b *ByCause) For(cause string) *Notice {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.notices == nil {
		b.notices = make(map[string]*Notice)
	}
	if b.notices[cause] == nil && len(b.notices) >= maxCauses {
		cause = ""
	}
	if b.notices[cause] == nil {
		b.notices[cause] = &Notice{Log: b.Log}
	}
	return b.notices[cause]
}

type leftToCaller struct{}

// LeaveToCaller returns a context for a lock call whose caller logs the error itself, so that the Locker does not log it too.
func LeaveToCaller(ctx context.Context) context.Context {
	return context.WithValue(ctx, leftToCaller{}, true)
}

// IsLeftToCaller reports whether ctx comes from [LeaveToCaller].
func IsLeftToCaller(ctx context.Context) bool { return ctx.Value(leftToCaller{}) != nil }
