package stampede_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// If a caller's context is canceled, the returned error wraps both ctx.Err() and context.Cause(ctx). Packages such as
// errgroup set a cause that differs from ctx.Err().
func TestCanceledContext_ErrorWrapsErrAndCause(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	mustLock(t, s.cache(stampede.WithLockTTL(30*time.Second)), "k")
	c, src, shutdown := s.cache(), &source{}, errors.New("shutdown")
	calls := map[string]func(ctx context.Context) error{
		"GetOrLoad": func(ctx context.Context) error {
			_, err := c.GetOrLoad(ctx, "k", src.load)
			return err
		},
		"Lock": func(ctx context.Context) error {
			_, _, err := c.Lock(ctx, "k", time.Minute)
			return err
		},
	}
	for name, call := range calls {
		for when, waits := range map[string]bool{"before the call": false, "while it waits": true} {
			t.Run(name+", "+when, func(t *testing.T) {
				ctx, cancel := context.WithCancelCause(t.Context())
				defer cancel(nil)
				if !waits {
					cancel(shutdown)
				}
				errs := make(chan error, 1)
				go func() { errs <- call(ctx) }()
				if waits {
					awaitListener(t, s, "rl:{k}:n")
					cancel(shutdown)
				}
				err := <-errs
				if !errors.Is(err, context.Canceled) || !errors.Is(err, shutdown) || errors.Is(err, stampede.ErrUnavailable) {
					t.Errorf("error %v, want context.Canceled and its cause", err)
				}
			})
		}
	}
}

// A pastDeadlineContext has a deadline in the past, but its Err is still nil, as if its timer had not fired yet.
type pastDeadlineContext struct{ context.Context }

func (pastDeadlineContext) Deadline() (time.Time, bool) { return time.Unix(1, 0), true }

// The connection to the data server uses the caller's deadline, so a read may time out just before the context reports that
// it has expired. The caller must still get context.DeadlineExceeded. The Cache must not conclude that the data server is
// unavailable, because it would then call the loader without coordinating with other processes.
func TestExpiredDeadline_IsNotReportedAsUnavailable(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	client := s.client()
	client.AddHook(&unreachableHook{})
	for name, policy := range map[string]stampede.Unavailable{"load locally": stampede.LoadLocally, "fail closed": stampede.FailClosed} {
		t.Run(name, func(t *testing.T) {
			c, src := cacheOn(t, client, s.locker(), stampede.WithUnavailable(policy)), &source{}
			_, err := c.GetOrLoad(pastDeadlineContext{t.Context()}, "k", src.load)
			_, _, lockErr := c.Lock(pastDeadlineContext{t.Context()}, "k", 0)
			for _, err := range []error{err, lockErr} {
				if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, stampede.ErrUnavailable) {
					t.Errorf("error %v, want DeadlineExceeded", err)
				}
			}
			if n := src.loads.Load(); n != 0 {
				t.Errorf("%d loads after the caller's deadline, want 0", n)
			}
		})
	}
}
