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

func isQuarantine(err error) bool {
	_, is := errors.AsType[*redlock.QuarantineError](err)
	return is
}

func TestResume_CountsOnlyOpenNodesUnlessStillHeld(t *testing.T) {
	tests := map[string]struct {
		// The first nodes restart with their data, and the last nodes lack the key.
		restarted, lacking int
		stillHeld          bool
		refused            bool
	}{
		"all nodes restarted":                  {restarted: 5, refused: true},
		"a majority restarted":                 {restarted: 3, refused: true},
		"a minority restarted":                 {restarted: 2},
		"a restarted node decides":             {restarted: 1, lacking: 2, refused: true},
		"all nodes restarted, still held":      {restarted: 5, stillHeld: true},
		"a restarted node decides, still held": {restarted: 1, lacking: 2, stillHeld: true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) {
				ticket := mustDetach(t, mustTry(t, f.locker(), "job"))
				synctest.Wait()
				f.each(tc.restarted, (*memnode.Node).NewRun)
				for _, n := range f.nodes[5-tc.lacking:] {
					n.Drop("job")
				}
				f.nodes[2].Delay(0, 50*time.Millisecond) // without this reply, the lease could look lost
				var opts []redlock.AcquireOption
				if tc.stillHeld {
					opts = append(opts, redlock.WithStillHeld())
				}
				_, err := f.locker(redlock.WithHooks(quietHooks())).Resume(t.Context(), ticket, opts...)
				if isQuarantine(err) != tc.refused || !tc.refused && err != nil {
					t.Errorf("Resume: error %v, want a QuarantineError: %v", err, tc.refused)
				}
			})
		})
	}
}

// The holder needs its key on the open node in order to renew until the quarantine is over.
func TestRecover_LeavesLeaseWholeIfQuarantineRefusesIt(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		label, quiet := redlock.WithHolder("worker"), redlock.WithHooks(quietHooks())
		holder := mustTry(t, f.locker(quiet), "job", label)
		synctest.Wait()
		f.each(3, (*memnode.Node).NewRun)
		f.each(2, (*memnode.Node).Wipe)
		if _, err := f.locker(quiet).Recover(t.Context(), "job", label); !isQuarantine(err) {
			t.Errorf("Recover: error %v, want a QuarantineError", err)
		}
		testkit.Must(t, holder.Extend(t.Context()))
	})
}

func TestDistantNodes_CallsWithSeveralRoundTripsSucceed(t *testing.T) {
	const oneWay = 200 * time.Millisecond // the node timeout is 500 ms
	label := redlock.WithHolder("worker")
	// restartLongAgo leaves the nodes closed, although their quarantine is over.
	restartLongAgo := func(t *testing.T, f *fleet) {
		t.Helper()
		f.each(5, (*memnode.Node).NewRun)
		reader := f.locker()
		_, err := reader.Status(t.Context(), "job")
		testkit.Must(t, err)
		sleep(wholeQuarantine + time.Second)
	}
	tests := map[string]func(t *testing.T, f *fleet, l *redlock.Locker) error{
		"Recover of a permit": func(t *testing.T, f *fleet, l *redlock.Locker) error {
			mustTry(t, l, "pool", redlock.WithPermits(3))
			mustDetach(t, mustTry(t, l, "pool", label, redlock.WithPermits(3)))
			f.each(5, func(n *memnode.Node) { n.Delay(oneWay, oneWay) })
			_, err := l.Recover(t.Context(), "pool", label, redlock.WithPermits(3))
			return err
		},
		"TryAcquire after a quarantine": func(t *testing.T, f *fleet, l *redlock.Locker) error {
			mustTry(t, f.locker(redlock.WithHooks(quietHooks())), "job")
			restartLongAgo(t, f)
			f.each(5, func(n *memnode.Node) { n.Delay(oneWay, oneWay) })
			_, err := l.TryAcquire(t.Context(), "other")
			return err
		},
		"Resume after a quarantine": func(t *testing.T, f *fleet, l *redlock.Locker) error {
			holder := mustTry(t, f.locker(redlock.WithHooks(quietHooks())), "job")
			restartLongAgo(t, f)
			f.each(5, func(n *memnode.Node) { n.Delay(oneWay, oneWay) })
			_, err := l.Resume(t.Context(), mustDetach(t, holder))
			return err
		},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, call func(*testing.T, *fleet, *redlock.Locker) error) {
		testkit.Must(t, call(t, f, f.locker(redlock.WithHooks(quietHooks()))))
	})
}

func TestRecover_CountsNodesInQuarantineOnlyIfStillHeldAndWithoutToken(t *testing.T) {
	tests := map[string]struct {
		opts    []redlock.AcquireOption
		refused bool
	}{
		"without a token":             {[]redlock.AcquireOption{redlock.WithoutToken()}, true},
		"still held":                  {[]redlock.AcquireOption{redlock.WithStillHeld()}, true},
		"still held, without a token": {[]redlock.AcquireOption{redlock.WithStillHeld(), redlock.WithoutToken()}, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) {
				label := redlock.WithHolder("worker")
				mustDetach(t, mustTry(t, f.locker(), "job", label))
				f.each(5, (*memnode.Node).NewRun)
				_, err := f.locker(redlock.WithHooks(quietHooks())).Recover(t.Context(), "job", append(tc.opts, label)...)
				if isQuarantine(err) != tc.refused || !tc.refused && err != nil {
					t.Errorf("Recover: error %v, want a QuarantineError: %v", err, tc.refused)
				}
			})
		})
	}
}

// The first three replies show a short TTL: one node has lost the latest extension in its crash, and two have missed it.
func TestRecover_KeepsTimeThatOnlyOpenNodesKnowOf(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		label := redlock.WithHolder("worker")
		mustDetach(t, mustTry(t, f.locker(), "job", label, redlock.WithTTL(30*time.Second)))
		synctest.Wait()
		f.each(3, func(n *memnode.Node) { n.Put("job", n.Keys()[0].Value, 3*time.Second) })
		f.nodes[0].NewRun()
		for _, n := range f.nodes[3:] {
			n.Delay(0, 5*time.Millisecond)
		}
		lease, err := f.locker(redlock.WithHooks(quietHooks())).Recover(t.Context(), "job", label, redlock.WithTTL(5*time.Second))
		testkit.Must(t, err)
		mustDetach(t, lease)
		sleep(25 * time.Second)
		_, err = f.locker(redlock.WithHooks(quietHooks())).TryAcquire(t.Context(), "job")
		wantIs(t, "TryAcquire before the earlier lease would have expired", err, redlock.ErrHeld)
	})
}

// The previous holder relies on the three nodes that have its extension. One of them misses the takeover, and another client
// reads too little time from the others.
func TestRecover_BringsNoExpiryForward(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		label := redlock.WithHolder("worker")
		mustDetach(t, mustTry(t, f.locker(), "job", label, redlock.WithTTL(30*time.Second)))
		synctest.Wait()
		f.each(2, func(n *memnode.Node) { n.Put("job", n.Keys()[0].Value, time.Second) })
		f.nodes[4].Cut()
		short := f.locker(redlock.WithTTL(2*time.Second), redlock.WithMaxTTL(2*time.Second), redlock.WithHooks(quietHooks()))
		mustDetach(t, mustRecover(t, short, "job", label))
		sleep(time.Second)
		f.nodes[4].Restore()
		sleep(25 * time.Second)
		if n := f.nodesWithKeys(); n != 3 {
			t.Errorf("%d nodes have the key before the earlier lease would have expired, want 3", n)
		}
	})
}

func TestRecover_IgnoresStillHeldIfItSearchesPermits(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		opts := []redlock.AcquireOption{redlock.WithHolder("worker"), redlock.WithoutToken(), redlock.WithStillHeld()}
		mustDetach(t, mustTry(t, f.locker(), redlock.PermitName("pool", 1), opts...))
		synctest.Wait()
		f.each(5, (*memnode.Node).NewRun)
		l := f.locker(redlock.WithHooks(quietHooks()))
		if _, err := l.Recover(t.Context(), "pool", append(opts, redlock.WithPermits(2))...); !isQuarantine(err) {
			t.Errorf("Recover with several permits: %v, want a QuarantineError", err)
		}
		mustRecover(t, l, redlock.PermitName("pool", 1), opts...)
	})
}

func TestConfirmTicket_NeedsOpenNodesUnlessAnyPermitWillDo(t *testing.T) {
	type test struct {
		// acquire and recover are the options of the acquisition, and of a later Recover if that is not nil.
		acquire, recover, confirm redlock.AcquireOption
		fault                     func(*memnode.Node)
		passes                    bool
	}
	anySlot, stillHeld, other := redlock.WithAnySlot(), redlock.WithStillHeld(), redlock.WithHomeFirst()
	inBubbles(t, map[string]test{
		"any permit will do":           {acquire: anySlot, confirm: stillHeld, passes: true},
		"a node has lost the key":      {acquire: anySlot, confirm: stillHeld, fault: (*memnode.Node).Wipe, passes: true},
		"a takeover keeps the mark":    {acquire: anySlot, recover: anySlot, confirm: stillHeld, passes: true},
		"the caller asserts nothing":   {acquire: anySlot},
		"the holder may use its slot":  {confirm: stillHeld},
		"a takeover adds no mark":      {recover: anySlot, confirm: stillHeld},
		"a takeover can drop the mark": {acquire: anySlot, recover: other, confirm: stillHeld},
		"a node does not reply":        {acquire: anySlot, confirm: stillHeld, fault: (*memnode.Node).Cut},
		"a node has another lease":     {acquire: anySlot, confirm: stillHeld, fault: func(n *memnode.Node) { n.Put("pool", "rival", time.Minute) }},
	}, func(t *testing.T, f *fleet, tc test) {
		l := f.locker(redlock.WithHolder("worker"), redlock.WithHooks(quietHooks()))
		ticket := mustDetach(t, mustTry(t, l, "pool", tc.acquire))
		if tc.recover != nil {
			ticket = mustDetach(t, mustRecover(t, l, "pool", tc.recover))
		}
		if left, err := l.ConfirmTicket(t.Context(), ticket, tc.confirm); err != nil || left != redlock.DefaultTTL {
			t.Errorf("ConfirmTicket on open nodes = %v, %v; want the TTL", left, err)
		}
		synctest.Wait()
		if f.each(5, (*memnode.Node).NewRun); tc.fault != nil {
			tc.fault(f.nodes[4])
		}
		if left, err := l.ConfirmTicket(t.Context(), ticket, tc.confirm); left != 0 || tc.passes && err != nil || !tc.passes && !isQuarantine(err) {
			t.Errorf("ConfirmTicket in quarantine = %v, %v; want 0, and a QuarantineError: %v", left, err, !tc.passes)
		}
	})
}
