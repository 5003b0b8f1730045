package redlock_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// callsUnlessHeld has one function for each kind of call that WithOutageWait applies to. All of them lock "job".
var callsUnlessHeld = map[string]func(context.Context, *redlock.Locker, ...redlock.AcquireOption) error{
	"TryDo": func(ctx context.Context, l *redlock.Locker, opts ...redlock.AcquireOption) error {
		return l.TryDo(ctx, "job", noWork, opts...)
	},
	"shared": func(ctx context.Context, l *redlock.Locker, opts ...redlock.AcquireOption) error {
		_, err := l.AcquireUnlessHeld(ctx, "job", append(opts, redlock.WithShared())...)
		return err
	},
	"permits": func(ctx context.Context, l *redlock.Locker, opts ...redlock.AcquireOption) error {
		_, err := l.AcquireUnlessHeld(ctx, "job", append(opts, redlock.WithPermits(2))...)
		return err
	},
	"TryAcquireAll": func(ctx context.Context, l *redlock.Locker, opts ...redlock.AcquireOption) error {
		_, err := l.TryAcquireAll(ctx, []string{"job", "other"}, opts...)
		return err
	},
}

type callUnlessHeld = func(context.Context, *redlock.Locker, ...redlock.AcquireOption) error

func TestOutageWait_WaitsThroughOutageAndQuarantine(t *testing.T) {
	inBubbles(t, callsUnlessHeld, func(t *testing.T, f *fleet, call callUnlessHeld) {
		l := f.locker()
		mustRelease(t, mustTry(t, l, "warm-up"))
		f.each(5, func(n *memnode.Node) { n.Kill(false) })
		time.AfterFunc(10*time.Second, func() { f.each(5, (*memnode.Node).Restart) })
		wantIs(t, "without the option", call(t.Context(), l), redlock.ErrNoQuorum)
		start := time.Now()
		testkit.Must(t, call(t.Context(), l, redlock.WithOutageWait(time.Minute)))
		if took := time.Since(start); took < 39*time.Second || took > 45*time.Second {
			t.Errorf("the call took %v, want the outage of 10s plus the quarantine of 30s", took)
		}
	})
}

func TestOutageWait_DoesNotWaitForHolder(t *testing.T) {
	inBubbles(t, callsUnlessHeld, func(t *testing.T, f *fleet, call callUnlessHeld) {
		holder := f.locker()
		mustTry(t, holder, "job")
		mustTry(t, holder, redlock.PermitName("job", 1))
		start := time.Now()
		wantIs(t, "the call", call(t.Context(), f.locker(), redlock.WithOutageWait(time.Minute)), redlock.ErrHeld)
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("the call took %v, want it to give up at once", took)
		}
	})
}

func TestOutageWait_GivesUpAtItsLimit(t *testing.T) {
	inBubbles(t, callsUnlessHeld, func(t *testing.T, f *fleet, call callUnlessHeld) {
		l := f.locker()
		f.each(3, func(n *memnode.Node) { n.Kill(true) })
		for want, opts := range map[time.Duration][]redlock.AcquireOption{
			6 * time.Second: {redlock.WithOutageWait(6 * time.Second)},
			2 * time.Second: {redlock.WithOutageWait(time.Minute), redlock.WithMaxWait(2 * time.Second)},
		} {
			start := time.Now()
			err := call(t.Context(), l, opts...)
			wantIs(t, "the call", err, redlock.ErrNoQuorum)
			wantIs(t, "the call", err, context.DeadlineExceeded)
			if took := time.Since(start); took < want || took > want+2*time.Second {
				t.Errorf("the call took %v, want %v", took, want)
			}
		}
	})
}

func TestOutageWait_AcquiresIfNodesReturnJustBeforeLimit(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		f.each(5, func(n *memnode.Node) { n.Refuse(errors.New("down")) })
		time.AfterFunc(10*time.Second-time.Nanosecond, func() { f.each(5, func(n *memnode.Node) { n.Refuse(nil) }) })
		testkit.Must(t, callsUnlessHeld["TryDo"](t.Context(), l, redlock.WithOutageWait(10*time.Second)))
	})
}

func TestOutageWait_TimesOutIfMachineWasSuspendedPastLimit(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		machine := clock.NewSkewed(f.clock)
		l := f.locker(redlock.WithClock(machine))
		f.each(5, func(n *memnode.Node) { n.Refuse(errors.New("down")) })
		result := make(chan error)
		go func() { result <- callsUnlessHeld["TryDo"](t.Context(), l, redlock.WithOutageWait(time.Minute)) }()
		synctest.Wait()
		machine.Suspend(time.Hour)
		f.each(5, func(n *memnode.Node) { n.Refuse(nil) })
		wantIs(t, "TryDo", <-result, context.DeadlineExceeded)
	})
}

// An attempt starts within the OutageWait of one second, but each of its requests takes 900ms, and the first two fail with
// ErrBusy. The third would get the lock long after the limit, so TryDo must return DeadlineExceeded instead.
func TestOutageWait_TimesOutIfSlowAttemptRunsFarPastLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int32
		l := newFleet(t, 1).seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if batch[0].Kind != quorum.Acquire {
					return n.Ask(ctx, batch)
				}
				if sleep(900 * time.Millisecond); attempts.Add(1) <= 2 {
					return failed(batch, quorum.ErrBusy)
				}
				return n.Ask(ctx, batch)
			}}
		}, redlock.WithTTL(30*time.Second))
		wantIs(t, "TryDo", callsUnlessHeld["TryDo"](t.Context(), l, redlock.WithOutageWait(time.Second)), context.DeadlineExceeded)
	})
}

func TestOutageWait_ReturnsPermanentFailureAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(_ context.Context, batch []quorum.Op) []quorum.Answer {
				return failed(batch, &quorum.NodeError{Node: n.Name(), Code: "WRONGPASS", Permanent: true, Err: errors.New("wrong password")})
			}}
		})
		start := time.Now()
		wantIs(t, "TryDo", callsUnlessHeld["TryDo"](t.Context(), l, redlock.WithOutageWait(time.Minute)), redlock.ErrNoQuorum)
		if took := time.Since(start); took > time.Second {
			t.Errorf("TryDo took %v, want it to give up at once", took)
		}
	})
}

// The node executes the first attempt, but its reply and all release requests are lost, so the attempt's key stays for its
// TTL. Later attempts find that key. The call must keep waiting instead of reporting that another client holds the lock.
func TestOutageWait_DoesNotMistakeOwnAttemptForHolder(t *testing.T) {
	inBubbles(t, callsUnlessHeld, func(t *testing.T, _ *fleet, call callUnlessHeld) {
		var attempted atomic.Bool
		l := newFleet(t, 1).seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				switch {
				case batch[0].Kind == quorum.Release:
				case batch[0].Kind == quorum.Acquire && !attempted.Swap(true):
					n.Ask(ctx, batch)
				default:
					return n.Ask(ctx, batch)
				}
				return failed(batch, errors.New("connection reset"))
			}}
		})
		testkit.Must(t, call(t.Context(), l, redlock.WithOutageWait(time.Minute)))
	})
}

// Three machines start the same job with the options that docs/scheduled-jobs.md recommends. One machine can reach the
// nodes only after more than MaxTTL. It must still find the lock held, so that the job runs once.
func TestOutageWait_WithRenewedHoldRunsJobOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		reachable := time.Now().Add(35 * time.Second)
		cutOff := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if time.Now().Before(reachable) {
					return failed(batch, errors.New("no route to host"))
				}
				return n.Ask(ctx, batch)
			}}
		})
		var runs, skips atomic.Int32
		var machines sync.WaitGroup
		for _, l := range []*redlock.Locker{f.locker(), f.locker(), cutOff} {
			machines.Go(func() {
				err := l.TryDo(t.Context(), "job", func(context.Context, *redlock.Lease) error {
					runs.Add(1)
					return nil
				}, redlock.WithOutageWait(40*time.Second), redlock.WithRenewedHold(time.Minute))
				if errors.Is(err, redlock.ErrHeld) {
					skips.Add(1)
				}
			})
		}
		if machines.Wait(); runs.Load() != 1 || skips.Load() != 2 {
			t.Errorf("%d machines ran the job and %d found it held, want 1 and 2", runs.Load(), skips.Load())
		}
	})
}
