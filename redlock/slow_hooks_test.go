package redlock_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// slowHooks returns an option with hooks that record lease events in r. The hook whose name equals slow first blocks for
// the duration d.
func (r *eventLog) slowHooks(slow string, d time.Duration) redlock.Option {
	call := func(hook string) {
		if hook == slow {
			sleep(d)
		}
		r.add("%s", hook)
	}
	return redlock.WithHooks(redlock.Hooks{
		Acquired: func(redlock.AcquiredEvent) { call("acquired") },
		Renewed:  func(redlock.RenewedEvent) { call("renewed") },
		Jeopardy: func(redlock.JeopardyEvent) { call("jeopardy") },
		Lost:     func(redlock.LostEvent) { call("lost") },
		Released: func(redlock.ReleasedEvent) { call("released") },
		NodeDown: func(redlock.NodeEvent) {
			if slow == "down" {
				sleep(d)
			}
		},
	})
}

// A hook that blocks for longer than the TTL does not stop the renewals, and the hooks are called in the same order as
// usual.
func TestHooks_SlowHookDoesNotLoseLease(t *testing.T) {
	tests := map[string]string{"none": "", "Acquired": "acquired", "Renewed": "renewed", "Jeopardy": "jeopardy", "NodeDown": "down"}
	inBubbles(t, tests, func(t *testing.T, f *fleet, slow string) {
		var events eventLog
		l := f.locker(events.slowHooks(slow, 11*time.Second))
		time.AfterFunc(3*time.Second, func() { f.each(5, (*memnode.Node).Cut) })
		time.AfterFunc(4*time.Second, func() { f.each(5, (*memnode.Node).Restore) })
		began := time.Now()
		lease := mustTry(t, l, "job")
		sleep(30*time.Second - time.Since(began))
		mustRelease(t, lease)
		if took := time.Since(began) - 30*time.Second; took > 100*time.Millisecond {
			t.Errorf("Release took %v, want at most 100ms", took)
		}
		f.close(l)
		renewals := slices.Repeat([]string{"renewed"}, int(l.Stats().Renewed))
		want := slices.Concat([]string{"acquired", "jeopardy"}, renewals, []string{"released"})
		if got := events.take(); !slices.Equal(got, want) || len(renewals) < 7 {
			t.Errorf("hooks %q, want %q with at least 7 renewals", got, want)
		}
	})
}

func TestHooks_SlowHookDoesNotDelayExtend(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var events eventLog
		lease := mustTry(t, f.locker(events.slowHooks("renewed", time.Minute)), "job", redlock.WithoutRenewal())
		for range 5 {
			sleep(5 * time.Second)
			testkit.Must(t, lease.Extend(t.Context()))
		}
		mustRelease(t, lease)
	})
}

func TestHooks_SlowHookDelaysLostHookButNotLeaseContextCancellation(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var events eventLog
		l := f.locker(events.slowHooks("jeopardy", time.Minute))
		began := time.Now()
		lease := mustTry(t, l, "job")
		f.each(5, (*memnode.Node).Cut)
		wantIs(t, "the lease's context", awaitCause(lease.Context()), redlock.ErrLost)
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the context ended after %v, want at most the TTL", took)
		}
		f.close(l)
		if got := strings.Join(events.take(), " "); got != "acquired jeopardy lost" {
			t.Errorf("after Close the hooks are %q, want acquired jeopardy lost", got)
		}
	})
}

// AcquireAll internally replaces the leases that it collected while waiting. The hooks of each lock must still be called in
// order.
func TestHooks_KeepOrderForLeasesOfAcquireAll(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		other := mustTry(t, f.locker(), "b")
		time.AfterFunc(5*time.Second, func() { _ = other.Release(context.Background()) })
		var events eventLog
		l := f.locker(redlock.WithHooks(redlock.Hooks{
			Renewed:  func(e redlock.RenewedEvent) { sleep(time.Minute); events.add("renewed %s", e.Name) },
			Released: func(e redlock.ReleasedEvent) { events.add("released %s", e.Name) },
		}))
		leases, err := l.AcquireAll(t.Context(), []string{"a", "b"})
		testkit.Must(t, err)
		mustRelease(t, leases)
		f.close(l)
		if got, want := fmt.Sprint(events.take()), "[released b renewed a released a]"; got != want {
			t.Errorf("hooks %s, want %s", got, want)
		}
	})
}

func TestHooks_HookMayReleaseItsLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var events eventLog
		var l *redlock.Locker
		l = f.locker(redlock.WithHooks(redlock.Hooks{
			Renewed:  func(redlock.RenewedEvent) { events.add("release: %v", l.Leases()[0].Release(context.Background())) },
			Released: func(redlock.ReleasedEvent) { events.add("released") },
		}))
		mustTry(t, l, "job")
		sleep(4 * time.Second)
		if got, want := fmt.Sprint(events.take()), "[release: <nil> released]"; got != want {
			t.Errorf("hooks %s, want %s", got, want)
		}
		f.wantNoKeys()
	})
}
