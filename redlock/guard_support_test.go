package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// lackGuard makes a node fail like a server that does not allow INFO, which the restart guard needs.
func lackGuard(n *memnode.Node) {
	n.Refuse(&quorum.NodeError{Node: n.Name(), Code: "ERR", Permanent: true, Err: quorum.ErrGuardUnsupported})
}

// Three of five nodes do not support the restart guard, and a fourth is down. An attempt stops at its third failure, so it
// sees only two of the three permanent errors. Acquire must still notice that waiting is pointless.
func TestGuard_UnsupportedOnMajorityFailsAcquireAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(3, func(n *memnode.Node) {
			lackGuard(n)
			n.Delay(time.Millisecond, time.Millisecond)
		})
		f.nodes[4].Refuse(errors.New("connection refused"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := f.locker().Acquire(ctx, "job")
		wantIs(t, "Acquire", err, redlock.ErrNoQuorum)
		if ctx.Err() != nil || !strings.Contains(err.Error(), "nodes mem-1, mem-2, mem-3: ") {
			t.Errorf("Acquire: %v, want an immediate error that lists the three nodes together", err)
		}
	})
}

// Two of three nodes do not support the restart guard, and the third is in quarantine. Even after that quarantine there
// will be no quorum, so the error must not tell the caller to wait for its end.
func TestGuard_UnsupportedOnMajorityIsNotReportedAsQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newUnopened(t, 3, 0)
		f.each(2, lackGuard)
		f.nodes[0].Delay(time.Millisecond, time.Millisecond)
		l := f.locker()
		for range 3 {
			_, err := l.TryAcquire(t.Context(), "job")
			wantIs(t, "TryAcquire", err, redlock.ErrNoQuorum)
			wantIs(t, "TryAcquire", err, quorum.ErrGuardUnsupported)
			if _, is := errors.AsType[*redlock.QuarantineError](err); is {
				t.Errorf("TryAcquire: %v, want no QuarantineError", err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

func TestGuard_UnsupportedOnMinorityIsLoggedOnce(t *testing.T) {
	log := noticetest.Capture(t)
	inBubble(t, func(t *testing.T, f *fleet) {
		lackGuard(f.nodes[0])
		l := f.locker()
		for range 5 {
			mustRelease(t, mustTry(t, l, "job"))
			time.Sleep(time.Minute)
		}
		// Two more nodes fail, but only temporarily, so Acquire waits for them instead of giving up.
		for _, n := range f.nodes[1:3] {
			n.Refuse(errors.New("connection refused"))
			time.AfterFunc(time.Second, func() { n.Refuse(nil) })
		}
		mustRelease(t, mustAcquire(t, l, "job"))
	})
	if got := strings.Count(log.String(), `a node cannot grant locks, so the quorum tolerates one failure fewer" node=mem-1`); got != 1 {
		t.Errorf("%d warnings, want 1:\n%s", got, log)
	}
}
