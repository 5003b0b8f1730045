package redlock_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// No call waits for a node that does not answer after its context has ended.
func TestCallsEndWithTheirContext(t *testing.T) {
	calls := map[string]func(context.Context, *redlock.Locker) error{
		"Guards":    func(ctx context.Context, l *redlock.Locker) error { _, err := l.Guards(ctx); return err },
		"Ready":     func(ctx context.Context, l *redlock.Locker) error { return l.Ready(ctx) },
		"Bootstrap": func(ctx context.Context, l *redlock.Locker) error { return l.Bootstrap(ctx) },
		"Check":     func(ctx context.Context, l *redlock.Locker) error { _, err := l.Check(ctx); return err },
		"Status":    func(ctx context.Context, l *redlock.Locker) error { _, err := l.Status(ctx, "job"); return err },
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) {
				l := f.locker()
				f.nodes[4].Cut()
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				start := time.Now()
				wantIs(t, name, call(ctx, l), context.DeadlineExceeded)
				if took := time.Since(start); took != 100*time.Millisecond {
					t.Errorf("%s took %v, want 100ms", name, took)
				}
			})
		})
	}
}

// A call that checks whether a conflict between nodes still exists may meet a node that does not answer.
func TestACallThatLooksAtAConflictEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		moved := newAsNode("mem-2", f.nodes[1])
		l := f.lockerOn([]quorum.Node{view{f.nodes[0]}, moved, view{f.nodes[2]}})
		mustRelease(t, mustTry(t, l, "job"))
		moved.moveTo(f.nodes[0]) // its address now belongs to another node
		_, _ = l.TryAcquire(t.Context(), "job")
		synctest.Wait() // all nodes have sent their IDs
		_, err := l.TryAcquire(t.Context(), "job")
		wantRules(t, err, "same server")
		sleep(2 * time.Second) // after this time the Locker checks again
		f.nodes[2].Cut()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		start := time.Now()
		_, err = l.TryAcquire(ctx, "job")
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("TryAcquire took %v, error %v, want 100ms", took, err)
		}
	})
}
