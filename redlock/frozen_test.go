package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// nodeTimeout is the node timeout of a lease with the default TTL.
	nodeTimeout = 500 * time.Millisecond
	// briefWait bounds a call that waits briefly for a node whose reply could change the result.
	briefWait = 320 * time.Millisecond
)

// newNearFleet returns a fleet whose nodes are one trip away.
func newNearFleet(t *testing.T, size int) *fleet {
	f := newFleet(t, size)
	f.each(size, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
	return f
}

// warmLocker returns a Locker that has measured the latency of every node.
func (f *fleet) warmLocker() *redlock.Locker {
	l := f.locker()
	mustRelease(f.t, mustTry(f.t, l, "warm-up"))
	sleep(time.Second)
	return l
}

// plant stores a value under key on one node only, like an attempt of a client that has died.
func (f *fleet) plant(node int, key, value string) {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
	defer cancel()
	op := quorum.Op{Kind: quorum.Acquire, Key: key, Value: value, TTL: time.Minute}
	testkit.Must(f.t, f.nodes[node].Ask(ctx, []quorum.Op{op})[0].Err)
}

// withEachMinority runs test for every position of the largest minority in fleets of three and five nodes, so that each key's
// preferred node is in the minority at least once.
func withEachMinority(t *testing.T, test func(t *testing.T, f *fleet, minority []*memnode.Node)) {
	for _, size := range []int{3, 5} {
		for first := range size {
			t.Run(fmt.Sprintf("%d nodes, minority from %d", size, first), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newNearFleet(t, size)
					var minority []*memnode.Node
					for i := range size / 2 {
						minority = append(minority, f.nodes[(first+i)%size])
					}
					test(t, f, minority)
				})
			})
		}
	}
}

func wantWithin(t *testing.T, what string, limit time.Duration, call func()) {
	t.Helper()
	start := time.Now()
	call()
	if took := time.Since(start); took > limit {
		t.Errorf("%s took %v, want %v at most", what, took, limit)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// useLease extends and releases a lease that has just been acquired.
func useLease(lease *redlock.Lease, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(lease.Extend(context.Background()), errorOf(lease.ReleaseIfHeld(context.Background())))
}

// A frozenCall is a call whose result no minority can change. Another client holds "held" under the label "owner", with the given
// ticket, has a shared lease on "read", and holds one of the two permits of "pool".
type frozenCall struct {
	call func(ctx context.Context, l *redlock.Locker, ticket string) error
	want error
}

var frozenCalls = map[string]frozenCall{
	"Connect": {call: func(ctx context.Context, l *redlock.Locker, _ string) error { return l.Connect(ctx) }},
	"Acquire": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return useLease(l.Acquire(ctx, "free"))
	}},
	"TryAcquire, home first": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return useLease(l.TryAcquire(ctx, "free", redlock.WithHomeFirst()))
	}},
	"TryAcquire of a held lock": {want: redlock.ErrHeld, call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return errorOf(l.TryAcquire(ctx, "held", redlock.WithHomeFirst()))
	}},
	"AcquireAll": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return errorOf(l.AcquireAll(ctx, []string{"a", "b", "c"}))
	}},
	"a permit": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return useLease(l.TryAcquire(ctx, "pool", redlock.WithPermits(2)))
	}},
	"a permit of a full semaphore": {want: redlock.ErrHeld, call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return errors.Join(errorOf(l.TryAcquire(ctx, "pool", redlock.WithPermits(2))), errorOf(l.TryAcquire(ctx, "pool", redlock.WithPermits(2))))
	}},
	"a shared lease": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return useLease(l.Acquire(ctx, "read", redlock.WithShared()))
	}},
	"EvictReaders": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return errorOf(l.EvictReaders(ctx, "read"))
	}},
	"Status of a free lock": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return errorOf(l.Status(ctx, "free"))
	}},
	"Status of a held lock": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return errorOf(l.Status(ctx, "held"))
	}},
	"Resume": {call: func(ctx context.Context, l *redlock.Locker, ticket string) error {
		return useLease(l.Resume(ctx, ticket))
	}},
	"Recover": {call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		return useLease(l.Recover(ctx, "held", redlock.WithHolder("owner")))
	}},
	"FindTicket of another label": {want: redlock.ErrHeld, call: func(ctx context.Context, l *redlock.Locker, _ string) error {
		_, _, err := l.FindTicket(ctx, "held", "stranger")
		return err
	}},
}

func TestFrozenMinority_DelaysNoCallWhoseResultItCannotChange(t *testing.T) {
	for name, tc := range frozenCalls {
		for warm, limit := range map[bool]time.Duration{true: 50 * trip, false: 120 * trip} {
			t.Run(fmt.Sprintf("%s, warm %t", name, warm), func(t *testing.T) {
				withEachMinority(t, func(t *testing.T, f *fleet, minority []*memnode.Node) {
					other, l := f.locker(), f.locker()
					ticket := mustTry(t, other, "held", redlock.WithHolder("owner")).Ticket()
					mustTry(t, other, "read", redlock.WithShared())
					mustTry(t, other, "pool", redlock.WithPermits(2))
					if sleep(trip); warm {
						l = f.warmLocker()
					}
					for _, n := range minority {
						n.Pause()
					}
					wantWithin(t, name, limit, func() { wantIs(t, name, tc.call(t.Context(), l, ticket), tc.want) })
					wantWithin(t, "Close", limit+350*trip, func() { f.close(l) })
				})
			})
		}
	}
}

func TestReady_WaitsOnlyBrieflyForFrozenMinority(t *testing.T) {
	withEachMinority(t, func(t *testing.T, f *fleet, minority []*memnode.Node) {
		l := f.warmLocker()
		for _, n := range minority {
			n.Pause()
		}
		for _, limit := range []time.Duration{briefWait, 2 * fewTrips, 2 * fewTrips} {
			wantWithin(t, "Ready", limit, func() { testkit.Must(t, l.Ready(t.Context())) })
			sleep(10 * time.Second)
		}
	})
}

// The key is on one of the two nodes that reply, so the frozen node decides whether the lock is held.
func TestStatus_SaysSoonThatItCannotTell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		l := f.warmLocker()
		f.plant(0, "job", "holder")
		f.plant(2, "job", "holder")
		f.nodes[2].Delay(50*trip, 50*trip)
		if status, err := l.Status(t.Context(), "job"); err != nil || !status.Held {
			t.Errorf("with a slow node, Status = %+v, %v; want a held lock", status, err)
		}
		f.nodes[2].Pause()
		l = f.locker()
		for _, limit := range []time.Duration{briefWait, 2 * fewTrips} {
			wantWithin(t, "Status", limit, func() { wantIs(t, "Status", errorOf(l.Status(t.Context(), "job")), redlock.ErrNoQuorum) })
		}
	})
}

func TestClose_CancelsReadsAtOnce(t *testing.T) {
	withEachMinority(t, func(t *testing.T, f *fleet, minority []*memnode.Node) {
		var downs eventLog
		l := f.locker(redlock.WithHooks(downs.hooks()))
		for _, n := range minority {
			n.Pause()
		}
		for range 3 {
			testkit.Must(t, l.Connect(t.Context()))
		}
		wantWithin(t, "Close", 0, func() { f.close(l) })
		if events := downs.take(); len(events) > 0 {
			t.Errorf("Close caused the events %q, want none", events)
		}
	})
}

func TestClose_DeliversReleaseToSlowNode(t *testing.T) {
	type test struct {
		roundTrip time.Duration
		known     bool
	}
	tests := map[string]test{
		"a node that has just become slow": {roundTrip: 280 * trip},
		"a node that is always slow":       {roundTrip: 450 * trip, known: true},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.warmLocker()
		f.nodes[0].Pause()
		f.nodes[1].Delay(tc.roundTrip/2, tc.roundTrip/2)
		if tc.known {
			testkit.Must(t, l.Connect(t.Context()))
			sleep(time.Second)
		}
		mustRelease(t, mustTry(t, l, "job"))
		f.close(l)
		if n := f.nodesWithKeys(); n > 0 {
			t.Errorf("%d nodes have the key after Close, want none", n)
		}
		f.wantNoKeys()
	})
}

// A dead client's key on one node makes the vote of the slow node necessary. The first request gives up on that node, and its
// late vote is in the way of the second request.
func TestTryAcquire_SucceedsWithVoteOfSlowNode(t *testing.T) {
	for _, roundTrip := range []time.Duration{20 * trip, 100 * trip, 450 * trip} {
		for _, rival := range []string{"dead client", "reader"} {
			t.Run(fmt.Sprint(roundTrip, " ", rival), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newNearFleet(t, 3)
					l := f.warmLocker()
					if rival == "reader" {
						f.nodes[1].Refuse(errors.New("refused"))
						mustTry(t, f.locker(), "job", redlock.WithShared(), redlock.WithoutRenewal())
						f.nodes[1].Refuse(nil)
						f.removeKey(2, "job", quorum.SharedValue)
					} else {
						f.plant(0, "job", rival)
					}
					f.nodes[2].Delay(roundTrip/2, roundTrip/2)
					mustRelease(t, mustTry(t, l, "job"))
					sleep(3 * time.Second)
					if keys := f.nodes[2].Keys(); len(keys) > 0 {
						t.Errorf("the slow node still has %+v, want no key", keys)
					}
				})
			})
		}
	}
}

// removeKey deletes key on one node if it has this value.
func (f *fleet) removeKey(node int, key, value string) {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
	defer cancel()
	testkit.Must(f.t, f.nodes[node].Ask(ctx, []quorum.Op{{Kind: quorum.Release, Key: key, Value: value}})[0].Err)
}

// The competing value disappears while TryAcquire waits for the frozen node, which later grants the abandoned requests.
func TestTryAcquire_RetriesSplitVoteAndUndoesLateVote(t *testing.T) {
	for _, stays := range []time.Duration{2 * trip, 100 * trip} {
		synctest.Test(t, func(t *testing.T) {
			f := newNearFleet(t, 3)
			l := f.warmLocker()
			f.plant(0, "job", "competitor")
			f.nodes[2].Pause()
			time.AfterFunc(stays, func() { f.removeKey(0, "job", "competitor") })
			wantWithin(t, "TryAcquire", stays+50*trip, func() { mustRelease(t, mustTry(t, l, "job")) })
			f.nodes[2].Resume()
			f.wantNoKeys()
		})
	}
}

// A trial request to a node that is down must not make a split vote last for the node timeout.
func TestTryAcquire_DoesNotWaitForTrialRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		l := f.warmLocker()
		f.plant(0, "job", "dead client")
		f.nodes[2].Cut()
		for range 3 {
			testkit.Must(t, l.Connect(t.Context()))
		}
		for range 5 {
			sleep(2 * time.Second)
			wantWithin(t, "TryAcquire", fewTrips, func() {
				wantIs(t, "TryAcquire", errorOf(l.TryAcquire(t.Context(), "job")), redlock.ErrSplitVote)
			})
		}
	})
}

// Each of two Lockers is nearer to one of the live nodes, so their first requests split the votes.
func TestAcquire_SplitVoteDoesNotWaitForFrozenNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		var lockers []*redlock.Locker
		for _, far := range f.nodes[:2] {
			l := f.seen(func(n quorum.Node) quorum.Node {
				return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
					if n.Name() == far.Name() {
						sleep(trip / 10)
					}
					return n.Ask(ctx, batch)
				}}
			})
			mustRelease(t, mustTry(t, l, "warm-up"))
			sleep(time.Second)
			lockers = append(lockers, l)
		}
		f.nodes[2].Pause()
		wantWithin(t, "the first grant", nodeTimeout-trip, func() {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			select {
			case won := <-goAcquire(ctx, lockers[0], "job"):
				testkit.Must(t, won.err)
			case won := <-goAcquire(ctx, lockers[1], "job"):
				testkit.Must(t, won.err)
			}
		})
	})
}

// The lease lacks one live node, so its hand-over depends on the frozen node.
func TestRelease_HandOverDoesNotWaitForFrozenNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		l := f.warmLocker()
		f.plant(0, "job", "competitor")
		lease := mustTry(t, l, "job")
		sleep(trip)
		f.removeKey(0, "job", "competitor")
		waiter := startWaiter(t.Context(), l, "job")
		sleep(50 * trip)
		f.nodes[2].Pause()
		wantAcquiredWithin(t, "the waiter", waiter, timedRelease(t, lease), 50*trip)
	})
}
