package stampede

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
)

// A caller says how a goroutine calls the application's hooks and codec. The application's own goroutine calls them directly, so
// that a hook's panic reaches the application. A goroutine of the Cache works for many callers, and may hold a claim, so it calls
// them in further goroutines, and does not wait for those without limit.
type caller struct {
	*Hooks
	// timeout is how long to wait for the codec. It is 0 in the application's goroutine.
	timeout time.Duration
}

// application returns the caller for the goroutine of a call.
func (c *Cache[V]) application() caller { return caller{Hooks: &c.cfg.hooks} }

// inBackground returns the task for a goroutine of the Cache.
func (c *Cache[V]) inBackground(t task[V]) task[V] {
	if t.by.timeout == 0 {
		t.by = caller{Hooks: &c.backgroundHooks, timeout: t.settings.loadTimeout}
	}
	return t
}

// inBackground returns hooks that call those of h in goroutines of g.
func (h Hooks) inBackground(g *callbacks.Group) Hooks {
	return Hooks{
		Hit: callbacks.Hook(g, h.Hit), Stale: callbacks.Hook(g, h.Stale), Wait: callbacks.Hook(g, h.Wait), Load: callbacks.Hook(g, h.Load),
		Takeover: callbacks.Hook(g, h.Takeover), Fenced: callbacks.Hook(g, h.Fenced), Error: callbacks.Hook(g, h.Error),
	}
}

type result[V any] struct {
	value V
	err   error
}

// await calls f, which is the application's code, in a goroutine of group, and returns its result. If ctx is canceled first, await
// returns the cause and discards the result, so code that ignores its context blocks only [Cache.Close].
func await[R any](ctx context.Context, group interface{ Go(func()) }, code usercode.Func, f func() (R, error)) (R, error) {
	done := make(chan result[R], 1)
	group.Go(func() {
		var value R
		code.Run(func() (err error) {
			value, err = f()
			return err
		}, func(err error) { done <- result[R]{value, publicError(err)} })
	})
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
	}
	select {
	case r := <-done:
		return r.value, r.err
	default:
		var none R
		return none, context.Cause(ctx)
	}
}

// publicError turns a fault of the application's code into a [*PanicError], and returns other errors unchanged.
func publicError(err error) error {
	if fault := usercode.FaultOf(err); fault != nil {
		return &PanicError{Value: fault.Value, Stack: fault.Stack}
	}
	return err
}
