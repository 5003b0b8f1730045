package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// releaseAtEnd releases a lease at the end of the test.
func releaseAtEnd(t *testing.T, lease *redlock.Lease) {
	t.Helper()
	t.Cleanup(func() {
		if err := lease.Release(context.Background()); err != nil {
			t.Errorf("Release: %v", err)
		}
	})
}

// tryPermit acquires a permit of "pool" with mustTry. It then waits until all nodes have granted the permit, because the
// next call looks for a free permit on a single node, which must be up to date.
func tryPermit(t *testing.T, l *redlock.Locker, opts ...redlock.AcquireOption) *redlock.Lease {
	t.Helper()
	defer synctest.Wait()
	return mustTry(t, l, "pool", opts...)
}

// releasePermit is mustRelease, and waits until all nodes have removed the permit.
func releasePermit(t *testing.T, lease *redlock.Lease) {
	t.Helper()
	defer synctest.Wait()
	mustRelease(t, lease)
}

// slots returns the sorted slot numbers of the leases.
func slots(leases []*redlock.Lease) []int {
	var all []int
	for _, lease := range leases {
		all = append(all, lease.Slot())
	}
	slices.Sort(all)
	return all
}

func TestPermits_EachSlotIsGrantedOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 5
		one, other := f.locker(), f.locker()
		var leases []*redlock.Lease
		for i := range n {
			leases = append(leases, tryPermit(t, []*redlock.Locker{one, other}[i%2], redlock.WithPermits(n)))
		}
		if got := slots(leases); !slices.Equal(got, []int{0, 1, 2, 3, 4}) {
			t.Errorf("%d leases have the slots %v, want 0 to 4", n, got)
		}
		for _, l := range []*redlock.Locker{one, other, f.locker()} {
			_, err := l.TryAcquire(t.Context(), "pool", redlock.WithPermits(n))
			held := new(redlock.HeldError)
			if !errors.As(err, &held) || held.Name != "pool" || held.Split || held.RetryAfter <= 0 || held.RetryAfter > redlock.DefaultTTL {
				t.Errorf("one more lease than permits: %v, want a HeldError with the time that is left", err)
			}
		}
		for _, lease := range leases {
			if lease.Name() != redlock.PermitName("pool", lease.Slot()) || lease.Token() == 0 {
				t.Errorf("slot %d has the name %q and the token %d, want its PermitName and a nonzero token", lease.Slot(), lease.Name(), lease.Token())
			}
			releasePermit(t, lease)
			again := tryPermit(t, other, redlock.WithPermits(n))
			if again.Slot() != lease.Slot() {
				t.Errorf("slot %d was free, and the next lease has %d", lease.Slot(), again.Slot())
			}
			releaseAtEnd(t, again)
		}
	})
}

// A waiter gets a permit as soon as another process releases one, whichever slot that is.
func TestPermits_WaiterGetsAnyReleasedSlot(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 3
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		l, waiter := f.locker(), f.locker()
		for slot := range n {
			var leases []*redlock.Lease
			for range n {
				leases = append(leases, tryPermit(t, l, redlock.WithPermits(n)))
			}
			got := goAcquire(t.Context(), waiter, "pool", redlock.WithPermits(n))
			sleep(1700 * time.Millisecond)
			i := slices.IndexFunc(leases, func(lease *redlock.Lease) bool { return lease.Slot() == slot })
			next := wantAcquiredWithin(t, "the waiting call", got, timedRelease(t, leases[i]), 20*time.Millisecond)
			if next.Slot() != slot {
				t.Errorf("slot %d was released, and the waiting call got %d", slot, next.Slot())
			}
			leases[i] = next
			for _, lease := range leases {
				releasePermit(t, lease)
			}
		}
		f.wantNoKeys()
	})
}

// A permit is handed over within a Locker even after a hold of several seconds, and keeps its slot number.
func TestPermits_HandOverKeepsSlot(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 3
		l := f.locker()
		var leases []*redlock.Lease
		for range n {
			leases = append(leases, tryPermit(t, l, redlock.WithPermits(n)))
		}
		sleep(2 * time.Second)
		names := make(map[string]bool)
		for _, lease := range leases {
			got := goAcquire(t.Context(), l, "pool", redlock.WithPermits(n))
			sleep(100 * time.Millisecond)
			next := wantAcquiredWithin(t, "the call", got, timedRelease(t, lease), promptly)
			if next.Slot() != lease.Slot() || next.Name() != lease.Name() || next.Token() <= lease.Token() {
				t.Errorf("%s with token %d was handed over as %s with token %d", lease.Name(), lease.Token(), next.Name(), next.Token())
			}
			names[next.Name()] = true
			releaseAtEnd(t, next)
		}
		if handed := l.Stats().HandedOver; handed != n || len(names) != n {
			t.Errorf("%d of %d leases were handed over, with the names %v; want all, with different names", handed, n, names)
		}
	})
}

// A call first tries the slot that its Locker released last. If that slot is free, the call takes one round trip, like a
// call for an ordinary free lock.
func TestPermits_LastReleasedSlotIsTriedFirst(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		eight, other := redlock.WithPermits(8), f.locker()
		for range 7 {
			releaseAtEnd(t, tryPermit(t, other, eight))
		}
		for range 5 { // each new Locker starts at a different slot, so one could find the free slot by chance
			l := f.locker()
			releasePermit(t, tryPermit(t, l, eight))
			sleep(time.Second)
			began := time.Now()
			lease := tryPermit(t, l, eight)
			if took := time.Since(began); took != 2*time.Millisecond {
				t.Errorf("the last free permit was found after %v, want one round trip of 2ms", took)
			}
			releasePermit(t, lease)
			sleep(time.Second)
		}
	})
}

func TestPermits_RetryAfterIsEarliestExpiry(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		other := f.locker()
		for slot, ttl := range []time.Duration{9 * time.Second, 4 * time.Second, 7 * time.Second} {
			releaseAtEnd(t, mustTry(t, other, redlock.PermitName("pool", slot), redlock.WithTTL(ttl)))
		}
		synctest.Wait()
		_, err := f.locker().TryAcquire(t.Context(), "pool", redlock.WithPermits(3))
		held := new(redlock.HeldError)
		if !errors.As(err, &held) || held.RetryAfter > 4*time.Second || held.RetryAfter < 3*time.Second {
			t.Errorf("TryAcquire: %v, RetryAfter %v, want about 4s", err, held.RetryAfter)
		}
	})
}

func TestPermits_RejectInvalidCountsAndNames(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		long := strings.Repeat("x", redlock.MaxNameBytes-8)
		tests := map[string]struct {
			name  string
			n     int
			wants string
		}{
			"no permits":                     {"pool", 0, "0 permits"},
			"a negative number":              {"pool", -3, "-3 permits"},
			"too many":                       {"pool", redlock.MaxPermits + 1, "1025 permits"},
			"a name too long for the suffix": {long, 3, "is too long for 3 permits"},
			"no name":                        {"", 3, "empty"},
			"the name of a permit":           {redlock.PermitName("pool", 2), 3, `"pool:permit:2" is the name of a single permit`},
			"a slot that does not exist":     {redlock.PermitName("pool", 1024), 1, `slot 1024 of "pool" is not in [0, 1024)`},
			"a slot with a negative name":    {redlock.PermitName("a:b", -1), 1, `slot -1 of "a:b" is not in [0, 1024)`},
		}
		for _, test := range tests {
			opts := []redlock.AcquireOption{redlock.WithPermits(test.n), redlock.WithHolder("me")}
			_, tried := l.TryAcquire(t.Context(), test.name, opts...)
			_, acquired := l.Acquire(t.Context(), test.name, opts...)
			_, recovered := l.Recover(t.Context(), test.name, opts...)
			for _, err := range []error{
				tried, acquired, recovered, l.Do(t.Context(), test.name, noWork, opts...), l.TryDo(t.Context(), test.name, noWork, opts...),
			} {
				wantInvalidConfig(t, err, test.wants)
			}
		}
		_, all := l.AcquireAll(t.Context(), []string{"a", "b"}, redlock.WithPermits(2))
		wantInvalidConfig(t, all)
		_, status := l.Status(t.Context(), redlock.PermitName("pool", -1))
		wantInvalidConfig(t, status)
		if n := l.Stats().Attempts; n > 0 {
			t.Errorf("Stats.Attempts = %d, want 0", n)
		}
		f.wantNoKeys()
	})
}

func TestPermits_HookReportsClientsThatDisagreeOnPermitCount(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var events []redlock.PermitsEvent
		few := f.locker(redlock.WithHooks(redlock.Hooks{PermitsDiffer: func(e redlock.PermitsEvent) { events = append(events, e) }}))
		many := f.locker()
		for range 5 {
			releaseAtEnd(t, tryPermit(t, many, redlock.WithPermits(5), redlock.WithHolder("many")))
		}
		for _, n := range []int{1, 2} {
			if _, err := few.TryAcquire(t.Context(), "pool", redlock.WithPermits(n)); !errors.Is(err, redlock.ErrHeld) {
				t.Errorf("a client with %d permits beside five holders: %v, want ErrHeld", n, err)
			}
		}
		want := redlock.PermitsEvent{Name: "pool", Permits: 2, Slot: 2, Holder: "many"}
		if len(events) != 1 || events[0] != want {
			t.Errorf("events %+v, want %+v", events, want)
		}
	})
}

// A call without WithPermits, including a call from an older client, competes for slot 0.
func TestPermits_PlainLockOfSameNameOccupiesFirstPermit(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		plain := tryPermit(t, other)
		for range 2 {
			lease := tryPermit(t, l, redlock.WithPermits(3))
			if lease.Slot() == 0 {
				t.Error("permit 0 has two leases")
			}
			releaseAtEnd(t, lease)
		}
		if _, err := l.TryAcquire(t.Context(), "pool", redlock.WithPermits(3)); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("a fourth lease: %v, want ErrHeld", err)
		}
		releasePermit(t, plain)
		last := tryPermit(t, l, redlock.WithPermits(3))
		if _, err := other.TryAcquire(t.Context(), "pool"); last.Slot() != 0 || !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("slot %d is held, and an ordinary call returns %v, want 0 and ErrHeld", last.Slot(), err)
		}
		releasePermit(t, last)
	})
}

func TestPermits_DetectSelfDeadlockWhenCallerHoldsAll(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		two := redlock.WithPermits(2)
		err := l.Do(t.Context(), "pool", func(ctx context.Context, _ *redlock.Lease) error {
			return l.Do(ctx, "pool", func(ctx context.Context, _ *redlock.Lease) error {
				_, err := l.Acquire(ctx, "pool", two)
				wantInvalidConfig(t, err, "holds all 2")
				return nil
			}, two)
		}, two)
		if err != nil {
			t.Error(err)
		}
	})
}

func TestPermits_RecoverAndResumeKeepSlot(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 3
		var leases []*redlock.Lease
		for i := range n {
			leases = append(leases, tryPermit(t, f.locker(), redlock.WithPermits(n), redlock.WithHolder(fmt.Sprint("worker-", i))))
		}
		l := f.locker()
		for i, lease := range leases {
			again, err := l.Recover(t.Context(), "pool", redlock.WithPermits(n), redlock.WithHolder(fmt.Sprint("worker-", i)))
			if err != nil || again.Slot() != lease.Slot() {
				t.Fatalf("worker %d had slot %d, but Recover = %v, %v", i, lease.Slot(), again, err)
			}
			resumed, err := l.Resume(t.Context(), again.Ticket(), redlock.WithPermits(n))
			if err != nil || resumed.Slot() != lease.Slot() {
				t.Fatalf("worker %d had slot %d, but Resume = %v, %v", i, lease.Slot(), resumed, err)
			}
			leases[i] = resumed
		}
		sleep(time.Second) // until all nodes have the leases
		stranger := []redlock.AcquireOption{redlock.WithPermits(n), redlock.WithHolder("stranger")}
		_, err := l.Recover(t.Context(), "pool", stranger...)
		wantIs(t, "Recover while others have all permits", err, redlock.ErrHeld)
		releasePermit(t, leases[1])
		_, err = l.Recover(t.Context(), "pool", stranger...)
		wantIs(t, "Recover with a free permit", err, redlock.ErrLost)
	})
}

func TestPermits_WaitHonorsMaxWaitAndDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		two := redlock.WithPermits(2)
		first, second := tryPermit(t, other, two), tryPermit(t, other, two)
		for _, wait := range []time.Duration{0, time.Second} {
			began := time.Now()
			_, err := l.Acquire(t.Context(), "pool", two, redlock.WithMaxWait(wait))
			wantIs(t, "Acquire with MaxWait", err, context.DeadlineExceeded)
			wantIs(t, "Acquire with MaxWait", err, redlock.ErrHeld)
			if took := time.Since(began); took != wait {
				t.Errorf("it took %v, want %v", took, wait)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := l.Acquire(ctx, "pool", two)
		wantIs(t, "Acquire with a deadline", err, context.DeadlineExceeded)
		releasePermit(t, first)
		releasePermit(t, second)
		f.wantNoKeys()
	})
}

// promptly is longer than the time from a release to a woken waiter's acquisition, and much shorter than the polling
// interval.
const promptly = 30 * time.Millisecond

// A farNode is a client's connection to a distant node.
type farNode struct{ sharedNode }

const farTrip = 4 * time.Millisecond

func (v farNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	sleep(farTrip)
	answers := v.sharedNode.Ask(ctx, batch)
	sleep(farTrip)
	return answers
}

// farLocker returns a Locker that is distant from all nodes. It is closed at the end of the test.
func (f *fleet) farLocker() *redlock.Locker {
	f.t.Helper()
	var far []quorum.Node
	for _, node := range f.nodes {
		far = append(far, farNode{sharedNode{node}})
	}
	return f.lockerOn(far)
}

// The test releases a permit at many different moments during a waiter's first attempt. In each case, the waiter must
// either receive the announcement of the release or find the free permit in that attempt. It must never have to wait for
// its next poll.
func TestPermits_WaiterMissesNoRelease(t *testing.T) {
	for moment := time.Duration(0); moment < 16*farTrip; moment += farTrip / 4 {
		inBubble(t, func(t *testing.T, f *fleet) {
			l, two := f.locker(), redlock.WithPermits(2)
			leases := []*redlock.Lease{tryPermit(t, l, two), tryPermit(t, l, two)}
			got := goAcquire(t.Context(), f.farLocker(), "pool", two)
			sleep(moment)
			i := slices.IndexFunc(leases, func(lease *redlock.Lease) bool { return lease.Slot() == 1 })
			next := wantAcquiredWithin(t, fmt.Sprintf("a call that had waited for %v", moment), got, timedRelease(t, leases[i]), 3*promptly)
			releasePermit(t, next)
			releasePermit(t, leases[1-i])
		})
	}
}

// Eight Lockers compete for three permits, and no permit may have two holders. If a waiter is woken but another client
// gets the permit first, the next release wakes that waiter again. Therefore no waiter waits much longer than the others,
// however often the permits are released and acquired.
func TestPermits_NoWaiterStarves(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const clients, n, turns, work = 8, 3, 150, time.Millisecond
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		var (
			all     sync.WaitGroup
			longest [clients]time.Duration
			holders [n]atomic.Int32
		)
		start := time.Now()
		for i := range clients {
			l := f.locker()
			all.Go(func() {
				for range turns {
					began := time.Now()
					err := l.Do(context.Background(), "pool", func(_ context.Context, lease *redlock.Lease) error {
						longest[i] = max(longest[i], time.Since(began))
						if others := holders[lease.Slot()].Add(1) - 1; others > 0 {
							t.Errorf("slot %d has %d other holders", lease.Slot(), others)
						}
						sleep(work + time.Duration(rand.Int64N(int64(work))))
						holders[lease.Slot()].Add(-1)
						return nil
					}, redlock.WithPermits(n))
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		share := time.Since(start) / turns // the average time between two acquisitions of one client
		sum := time.Duration(0)
		for _, wait := range longest {
			sum += wait
		}
		t.Logf("the longest waits of the clients are %.1f fair shares on average", float64(sum)/clients/float64(share))
		if sum/clients > 9*share {
			t.Errorf("each client gets a permit every %v, but the longest waits are %v; want at most nine times that on average", share, longest)
		}
		f.wantNoKeys()
	})
}

// Two calls of one Locker wait for permits. When the first call acquires slot 0, the nodes remove the Locker from their
// waiter lists. The second call must add the Locker to those lists again, or it would not be woken when another slot is
// released.
func TestPermits_NextWaiterIsWokenAfterSlotZeroIsTaken(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const ttl = 2 * time.Second
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) }) // keeps requests in their order
		l, other, two := f.locker(), f.locker(), redlock.WithPermits(2)
		expires := mustTry(t, other, "pool", redlock.WithTTL(ttl), redlock.WithoutRenewal())
		theirs := tryPermit(t, other, two)
		sleep(ttl - 500*time.Millisecond)
		waiting := []<-chan acquireResult{goAcquire(t.Context(), l, "pool", two), goAcquire(t.Context(), l, "pool", two)}
		sleep(600 * time.Millisecond)
		released := timedRelease(t, theirs)
		for _, got := range waiting {
			releaseAtEnd(t, wantAcquiredWithin(t, "a call", got, released, promptly))
		}
		wantIs(t, "Release of a lease that has expired", expires.Release(t.Context()), redlock.ErrLost)
	})
}

// After a hand-over within a Locker, its remaining waiters must still be woken by releases in other processes.
func TestPermits_NextWaiterIsWokenAfterHandOver(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		l, other, two := f.locker(), f.locker(), redlock.WithPermits(2)
		theirs, ours := tryPermit(t, other, two), tryPermit(t, l, two)
		if theirs.Slot() == 0 { // l must be the Locker that holds slot 0
			l, ours, theirs = other, theirs, ours
		}
		first := goAcquire(t.Context(), l, "pool", two)
		sleep(50 * time.Millisecond)
		second := goAcquire(t.Context(), l, "pool", two)
		sleep(50 * time.Millisecond)
		releasePermit(t, ours)
		one := <-first
		sleep(50 * time.Millisecond)
		releasePermit(t, wantAcquiredWithin(t, "the second call", second, timedRelease(t, theirs), promptly))
		releasePermit(t, one.lease)
	})
}

// Several calls of one Locker wait for permits. Only the first call scans for free slots, and the others reuse its result.
// The time limit allows two round trips for each call, because a waiter asks the slot's home node first, and then the
// other nodes.
func TestPermits_ManyWaitersOfOneLockerGetFreedPermitsInTwoRoundTripsEach(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 24
		f.each(5, func(node *memnode.Node) { node.Delay(trip, trip) })
		l, other := f.locker(), f.locker()
		var leases []*redlock.Lease
		for range n {
			leases = append(leases, tryPermit(t, other, redlock.WithPermits(n)))
		}
		var waiting []<-chan acquireResult
		for range n {
			waiting = append(waiting, goAcquire(t.Context(), l, "pool", redlock.WithPermits(n)))
		}
		sleep(50 * time.Millisecond)
		released := time.Now()
		var all sync.WaitGroup
		for _, lease := range leases {
			all.Go(func() { mustRelease(t, lease) })
		}
		all.Wait()
		for _, got := range waiting {
			releaseAtEnd(t, wantAcquiredWithin(t, "a call", got, released, 2*n*2*trip+promptly))
		}
	})
}

// If another Locker resumes and releases a permit, the original Locker can acquire that slot again, even before it notices
// that its own lease is gone.
func TestPermits_SlotReleasedByAnotherLockerIsReusable(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		for range 2 {
			lease := tryPermit(t, l, redlock.WithPermits(2))
			resumed, err := other.Resume(t.Context(), lease.Ticket(), redlock.WithPermits(2))
			testkit.Must(t, err)
			releasePermit(t, resumed)
		}
		releasePermit(t, tryPermit(t, l, redlock.WithPermits(2)))
	})
}

// If all nodes are down, the error is ErrNoQuorum, even though the Locker itself holds all permits.
func TestPermits_ReturnNoQuorumWhenNodesAreDown(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		two := redlock.WithPermits(2)
		first, second := tryPermit(t, l, two), tryPermit(t, l, two)
		f.each(5, func(node *memnode.Node) { node.Kill(true) })
		_, err := l.TryAcquire(t.Context(), "pool", two)
		wantIs(t, "TryAcquire without nodes", err, redlock.ErrNoQuorum)
		got := goAcquire(t.Context(), l, "pool", two)
		sleep(time.Second)
		f.each(5, func(node *memnode.Node) { node.Restart() })
		sleep(2 * time.Second)
		releasePermit(t, first)
		next := <-got
		releasePermit(t, next.lease)
		releasePermit(t, second)
	})
}

// If the scan for free slots fails because this process is overloaded, the call retries. If the overload lasts, it returns
// ErrBusy instead of blaming the nodes.
func TestPermits_SearchForFreePermitIsRetriedAfterErrBusy(t *testing.T) {
	for times, want := range map[int32]error{3 * 5: redlock.ErrHeld, 1000: redlock.ErrBusy} { // 3*5 fails three scans on all five nodes
		inBubble(t, func(t *testing.T, f *fleet) {
			var busy atomic.Int32
			l := f.seen(func(n quorum.Node) quorum.Node {
				return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
					if batch[0].Kind == quorum.Inspect && busy.Add(-1) >= 0 {
						return failed(batch, fmt.Errorf("%w: %w", quorum.ErrUnsent, quorum.ErrBusy))
					}
					return n.Ask(ctx, batch)
				}}
			})
			for range 2 {
				releaseAtEnd(t, tryPermit(t, l, redlock.WithPermits(2)))
			}
			busy.Store(times)
			_, err := l.TryAcquire(t.Context(), "pool", redlock.WithPermits(2))
			wantIs(t, fmt.Sprintf("TryAcquire while the process is busy %d times", times), err, want)
		})
	}
}

// The scan for free slots must wait for nodes that have become much slower than before but still reply within the node
// timeout.
func TestPermits_TryAcquireStillReturnsErrHeldWhenNodesSlowDown(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, 0) })
		for range 2 {
			releaseAtEnd(t, tryPermit(t, l, redlock.WithPermits(2)))
		}
		f.each(5, func(node *memnode.Node) { node.Delay(50*time.Millisecond, 0) })
		_, err := l.TryAcquire(t.Context(), "pool", redlock.WithPermits(2))
		wantIs(t, "TryAcquire on slow nodes", err, redlock.ErrHeld)
	})
}

// A waiter scans one node for free permits, and that node has lost the key of a held permit. So the permit looks free, but
// cannot be acquired. The waiter would see the same if the holder were in the middle of releasing the permit, so it must
// retry soon instead of sleeping until the next poll.
func TestPermits_WaiterRetriesSoonIfHeldPermitLooksFreeOnOneNode(t *testing.T) {
	most := uint64(0)
	for i := range 5 { // the test cannot know which node is scanned, so it tries each
		inBubble(t, func(t *testing.T, f *fleet) {
			l, waiter := f.locker(), f.locker()
			for range 2 {
				releaseAtEnd(t, tryPermit(t, l, redlock.WithPermits(2)))
			}
			status, err := l.Status(t.Context(), redlock.PermitName("pool", 1))
			testkit.Must(t, err)
			f.nodes[i].Ask(t.Context(), []quorum.Op{{Kind: quorum.Release, Key: status.Name, Value: status.Nodes[i].Value}})
			_, err = waiter.Acquire(t.Context(), "pool", redlock.WithPermits(2), redlock.WithMaxWait(2*time.Second))
			wantIs(t, "Acquire while both permits are held", err, redlock.ErrHeld)
			most = max(most, waiter.Stats().Attempts)
		})
	}
	if most < 12 {
		t.Errorf("a call has tried %d times within two seconds, want at least 12", most)
	}
}

// One node was unreachable while all permits were granted, so it reports them as free. A call that scans this node for
// free permits must still return a HeldError promptly, and the error must not report a split vote.
func TestPermits_HeldErrorAlthoughOneNodeMissedGrants(t *testing.T) {
	calls := map[string]func(ctx context.Context, l *redlock.Locker) error{
		"TryDo": func(ctx context.Context, l *redlock.Locker) error {
			return l.TryDo(ctx, "pool", noWork, redlock.WithPermits(3))
		},
		"TryAcquire": func(ctx context.Context, l *redlock.Locker) error {
			_, err := l.TryAcquire(ctx, "pool", redlock.WithPermits(3))
			return err
		},
	}
	for name, call := range calls {
		for missing := range 5 {
			withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
				f.nodes[missing].Cut()
				l := f.locker()
				for range 3 {
					tryPermit(t, l, redlock.WithPermits(3), redlock.WithoutRenewal())
				}
				sleep(time.Second)
				f.nodes[missing].Restore()
				err := wantSoon(t, name, func() error { return call(t.Context(), f.locker()) })
				if held, is := errors.AsType[*redlock.HeldError](err); !is || held.Split {
					t.Errorf("%s after node %d missed the grants: error %v, want a HeldError without Split", name, missing, err)
				}
			})
		}
	}
}

func TestPermits_WaiterIsWokenAfterHomeNodeRecovers(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l, two := f.locker(), redlock.WithPermits(2)
		first, second := tryPermit(t, l, two), tryPermit(t, l, two)
		if second.Slot() == 0 {
			first, second = second, first
		}
		releaseAtEnd(t, first)
		call := startWaiter(t.Context(), f.locker(), "pool", two)
		sleep(300 * time.Millisecond)
		home := f.home("pool")
		home.Refuse(errors.New("connection refused"))
		freed := time.Now()
		mustRelease(t, second)
		sleep(20 * trip)
		home.Refuse(nil)
		releaseAtEnd(t, wantAcquiredWithin(t, "the waiting call", call, freed, 100*time.Millisecond))
	})
}
