package redlock_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// While most nodes are unreachable, each method returns as soon as its context expires instead of waiting for the node timeout.
func TestLocker_MethodsReturnWhenContextExpires(t *testing.T) {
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
				f.each(3, (*memnode.Node).Cut)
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

// After the Locker has found that two addresses lead to the same server, a later TryAcquire asks the nodes whether the
// addresses still do. That check must end when the caller's context expires, even if a node is unreachable.
func TestTryAcquire_DuplicateServerRecheckHonorsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		moved := newMovableNode("mem-2", f.nodes[1])
		l := f.lockerOn([]quorum.Node{sharedNode{f.nodes[0]}, moved, sharedNode{f.nodes[2]}})
		mustRelease(t, mustTry(t, l, "job"))
		moved.moveTo(f.nodes[0]) // mem-2's address now leads to the same server as mem-1's
		_, _ = l.TryAcquire(t.Context(), "job")
		synctest.Wait() // all nodes have sent their IDs
		_, err := l.TryAcquire(t.Context(), "job")
		wantInvalidConfig(t, err, "same server")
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
