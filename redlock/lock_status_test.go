package redlock_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestStatus_ReportsStateOfEachNode(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithHolder("me"))
		free, err := l.Status(t.Context(), "job")
		if err != nil || free.Held || len(free.Nodes) != 5 || free.Ticket != "" {
			t.Errorf("Status of a free lock = %+v, %v; want not held, five nodes and no ticket", free, err)
		}
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		synctest.Wait()
		f.nodes[0].Wipe()
		f.nodes[1].Kill(true)
		f.nodes[2].Put("job", "other", 0)
		sleep(time.Second)
		split, err := l.Status(t.Context(), "job")
		if !errors.Is(err, redlock.ErrNoQuorum) || split.Held {
			t.Errorf("Status with the key on two of five nodes = %+v, %v; want ErrNoQuorum and not held", split, err)
		}
		f.nodes[0].Put("job", split.Nodes[3].Holder, 0)
		f.nodes[2].Wipe()
		partial, _ := l.Status(t.Context(), "job")
		if n := partial.Nodes; n[1].Err == nil || n[2].Held || n[3].Remaining != 9*time.Second || n[3].Holder != "me" || n[0].Remaining >= 0 {
			t.Errorf("Nodes = %+v; want a key without expiry, an error, a free node, and a key of \"me\" with 9s left", n)
		}
		mustRelease(t, lease)
	})
}

func mustStatus(t *testing.T, l *redlock.Locker) redlock.Status {
	t.Helper()
	status, err := l.Status(t.Context(), "job")
	testkit.Must(t, err)
	return status
}

func TestStatus_ReturnsTicketThatResumesLock(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithHolder("me"))
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		sleep(time.Second)
		f.nodes[3].Kill(true)
		status := mustStatus(t, l)
		if !status.Held || status.Holder != "me" || status.Remaining != 9*time.Second {
			t.Errorf("status %+v, want held by me for 9s", status)
		}
		resumed, err := f.locker().Resume(t.Context(), status.Ticket)
		if err != nil || resumed.Token() <= lease.Token() {
			t.Errorf("Resume: error %v, token %d; want one greater than %d", err, resumed.Token(), lease.Token())
		}
	})
}

func TestStatus_ReturnsPartialResultWithoutQuorum(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(3, func(n *memnode.Node) { n.Kill(true) })
		status, err := f.locker().Status(t.Context(), "job")
		wantIs(t, "Status", err, redlock.ErrNoQuorum)
		if len(status.Nodes) != 5 || status.Nodes[0].Err == nil || status.Nodes[4].Err != nil {
			t.Errorf("Nodes = %+v, want five entries with errors only for the killed nodes", status.Nodes)
		}
	})
}

func TestStatus_DoesNotWaitForUnreachableNode(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l := f.locker()
		releaseAtEnd(t, mustTry(t, l, "job"))
		f.nodes[2].Cut()
		defer f.nodes[2].Restore()
		var status redlock.Status
		err := wantSoon(t, "Status", func() (err error) {
			status, err = l.Status(t.Context(), "job")
			return err
		})
		if err != nil || !status.Held {
			t.Errorf("Status = %+v, %v; want held", status, err)
		}
		for i, node := range status.Nodes {
			if (node.Err != nil) != (i == 2) || node.Held != (i != 2) {
				t.Errorf("node %d = %+v, want an error for node 2 and the lock on all others", i, node)
			}
		}
	})
}
