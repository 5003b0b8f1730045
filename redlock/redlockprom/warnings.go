package redlockprom

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// warnings write errors to the default logger, each message at most once a minute. Locks, caches and consumers do so
// themselves only as long as nobody else is told of their errors, and a metric alone would not say why something fails.
type warnings struct {
	about string

	// notices has a rate limit for each message, so that a frequent error does not hide another.
	notices notice.ByCause
}

// write tells of a failed operation.
func (w *warnings) write(operation string, err error) {
	if !errors.Is(err, context.Canceled) {
		w.say("failed in operation "+operation, err)
	}
}

// say tells what has happened, and why.
func (w *warnings) say(what string, err error) {
	w.notices.For(what).Warn(w.about+" "+what, "err", notice.WithoutEcho(err))
}

// staleWarnings log the failed loads that callers do not notice, because they get a stale value. A cache does not pass these to its
// Error hook.
type staleWarnings struct {
	log warnings
	// servedAt is when the cache last served a stale value while it reloaded in the background, or nil.
	servedAt atomic.Pointer[time.Time]
}

// maxReloadDelay is how long after a stale value was served its reload is assumed to begin at the latest.
const maxReloadDelay = 5 * time.Second

func (w *staleWarnings) served(e stampede.StaleEvent) {
	if e.Err == nil {
		w.servedAt.Store(new(time.Now()))
		return
	}
	w.report(e.Err)
}

// loaded cannot tell a reload in the background from other loads, so it logs each one that fails while stale values are served.
func (w *staleWarnings) loaded(e stampede.LoadEvent) {
	if at := w.servedAt.Load(); e.Err != nil && at != nil && time.Since(*at) < e.Took+maxReloadDelay {
		w.report(e.Err)
	}
}

func (w *staleWarnings) report(err error) {
	if !errors.Is(err, context.Canceled) && !errors.Is(err, stampede.ErrClosed) && !errors.Is(err, stampede.ErrNotFound) {
		w.log.say("serves stale values, and a load has failed or is too slow", err)
	}
}
