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

// tryPermit is mustTry for a permit of "pool". It also waits until all nodes have granted that: a call looks at one of them
// to find a free permit.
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

// slots returns the numbers of the leases' permits in order.
func slots(leases []*redlock.Lease) []int {
	var all []int
	for _, lease := range leases {
		all = append(all, lease.Slot())
	}
	slices.Sort(all)
	return all
}

func TestPermitsAreSharedOut(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 5
		one, other := f.locker(), f.locker()
		var leases []*redlock.Lease
		for i := range n {
			leases = append(leases, tryPermit(t, []*redlock.Locker{one, other}[i%2], redlock.WithPermits(n)))
		}
		if got := slots(leases); !slices.Equal(got, []int{0, 1, 2, 3, 4}) {
			t.Errorf("%d leases have the slots %v", n, got)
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
				t.Errorf("slot %d has the name %q, token %d", lease.Slot(), lease.Name(), lease.Token())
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

// A waiting call gets a permit of another process as soon as it is released, whichever it is.
func TestWaitingCallsGetAnyPermit(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 3
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		l, waiter := f.locker(), f.locker()
		for slot := range n {
			var leases []*redlock.Lease
			for range n {
				leases = append(leases, tryPermit(t, l, redlock.WithPermits(n)))
			}
			got := calls(t.Context(), waiter, "pool", redlock.WithPermits(n))
			sleep(1700 * time.Millisecond)
			i := slices.IndexFunc(leases, func(lease *redlock.Lease) bool { return lease.Slot() == slot })
			next := takes(t, "the waiting call", got, freed(t, leases[i]), 20*time.Millisecond)
			if next.Slot() != slot {
				t.Errorf("slot %d was released, and the waiting call got %d", slot, next.Slot())
			}
			leases[i] = next
			for _, lease := range leases {
				releasePermit(t, lease)
			}
		}
		f.gone()
	})
}

// A permit that is handed over within the process keeps its number.
func TestHandedOverPermitKeepsItsSlot(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 3
		l := f.locker()
		var leases []*redlock.Lease
		for range n {
			leases = append(leases, tryPermit(t, l, redlock.WithPermits(n)))
		}
		names := make(map[string]bool)
		for _, lease := range leases {
			got := calls(t.Context(), l, "pool", redlock.WithPermits(n))
			sleep(100 * time.Millisecond)
			next := takes(t, "the call", got, freed(t, lease), promptly)
			if next.Slot() != lease.Slot() || next.Name() != lease.Name() || next.Token() <= lease.Token() {
				t.Errorf("%s with token %d was handed over as %s with token %d", lease.Name(), lease.Token(), next.Name(), next.Token())
			}
			names[next.Name()] = true
			releaseAtEnd(t, next)
		}
		if handed := l.Stats().HandedOver; handed != n || len(names) != n {
			t.Errorf("%d of %d leases were handed over, with the names %v", handed, n, names)
		}
	})
}

// A call first asks for the permit that its Locker has released last. If that is free, it takes as long as a free lock.
func TestAPermitThatWasFreeIsFoundAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		eight, other := redlock.WithPermits(8), f.locker()
		for range 7 {
			releaseAtEnd(t, tryPermit(t, other, eight))
		}
		for range 5 { // each of them would begin with another permit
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

func TestRefusedCallLearnsWhenTheFirstPermitIsFree(t *testing.T) {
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

func TestBadPermits(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		long := strings.Repeat("x", redlock.MaxNameBytes-8)
		tests := map[string]struct {
			name  string
			n     int
			wants string
		}{
			"no permits":                  {"pool", 0, "0 permits"},
			"a negative number":           {"pool", -3, "-3 permits"},
			"too many":                    {"pool", redlock.MaxPermits + 1, "1025 permits"},
			"a name without room":         {long, 3, "is too long for 3 permits"},
			"no name":                     {"", 3, "empty"},
			"the name of a permit":        {redlock.PermitName("pool", 2), 3, `"pool:permit:2" is the name of a single permit`},
			"a slot that does not exist":  {redlock.PermitName("pool", 1024), 1, `slot 1024 of "pool" is not in [0, 1024)`},
			"a slot with a negative name": {redlock.PermitName("a:b", -1), 1, `slot -1 of "a:b" is not in [0, 1024)`},
		}
		for _, test := range tests {
			opts := []redlock.AcquireOption{redlock.WithPermits(test.n), redlock.WithHolder("me")}
			_, tried := l.TryAcquire(t.Context(), test.name, opts...)
			_, acquired := l.Acquire(t.Context(), test.name, opts...)
			_, recovered := l.Recover(t.Context(), test.name, opts...)
			work := func(context.Context, *redlock.Lease) error { return nil }
			for _, err := range []error{
				tried, acquired, recovered, l.Do(t.Context(), test.name, work, opts...), l.TryDo(t.Context(), test.name, work, opts...),
			} {
				wantRules(t, err, test.wants)
			}
		}
		_, all := l.AcquireAll(t.Context(), []string{"a", "b"}, redlock.WithPermits(2))
		wantRules(t, all)
		_, status := l.Status(t.Context(), redlock.PermitName("pool", -1))
		wantRules(t, status)
		if n := l.Stats().Attempts; n > 0 {
			t.Errorf("there were %d attempts", n)
		}
		f.gone()
	})
}

func TestClientsWithDifferentNumbersOfPermits(t *testing.T) {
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

// A call without the option, also one of an older client, has permit 0.
func TestOrdinaryLockIsPermitZero(t *testing.T) {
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

func TestCallerWithAllPermitsWouldWaitForItself(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		two := redlock.WithPermits(2)
		err := l.Do(t.Context(), "pool", func(ctx context.Context, _ *redlock.Lease) error {
			return l.Do(ctx, "pool", func(ctx context.Context, _ *redlock.Lease) error {
				_, err := l.Acquire(ctx, "pool", two)
				wantRules(t, err, "holds all 2")
				return nil
			}, two)
		}, two)
		if err != nil {
			t.Error(err)
		}
	})
}

func TestRecoveredPermitKeepsItsSlot(t *testing.T) {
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
				t.Fatalf("worker %d had slot %d, and recovers %v, %v", i, lease.Slot(), again, err)
			}
			resumed, err := l.Resume(t.Context(), again.Ticket(), redlock.WithPermits(n))
			if err != nil || resumed.Slot() != lease.Slot() {
				t.Fatalf("worker %d had slot %d, and resumes %v, %v", i, lease.Slot(), resumed, err)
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

func TestPermitsWithALimitedWait(t *testing.T) {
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
		f.gone()
	})
}

// promptly is longer than it takes from a release to the next lease, and much shorter than a poll.
const promptly = 30 * time.Millisecond

// A farView is a client's connection to a distant node.
type farView struct{ view }

const farTrip = 4 * time.Millisecond

func (v farView) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	sleep(farTrip)
	answers := v.view.Ask(ctx, batch)
	sleep(farTrip)
	return answers
}

// farLocker returns a Locker that is distant from all nodes. It is closed at the end of the test.
func (f *fleet) farLocker() *redlock.Locker {
	f.t.Helper()
	var far []quorum.Node
	for _, node := range f.nodes {
		far = append(far, farView{view{node}})
	}
	return f.lockerOn(far)
}

// Whatever a call is doing at the moment of a release, it hears of it or sees that the permit is free.
func TestNoReleaseOfAPermitIsMissed(t *testing.T) {
	for moment := time.Duration(0); moment < 16*farTrip; moment += farTrip / 4 {
		inBubble(t, func(t *testing.T, f *fleet) {
			l, two := f.locker(), redlock.WithPermits(2)
			leases := []*redlock.Lease{tryPermit(t, l, two), tryPermit(t, l, two)}
			got := calls(t.Context(), f.farLocker(), "pool", two)
			sleep(moment)
			i := slices.IndexFunc(leases, func(lease *redlock.Lease) bool { return lease.Slot() == 1 })
			next := takes(t, fmt.Sprintf("a call that had waited for %v", moment), got, freed(t, leases[i]), 3*promptly)
			releasePermit(t, next)
			releasePermit(t, leases[1-i])
		})
	}
}

// Many calls of several processes compete. No permit has two leases. A call that is told of a free permit, and finds that
// others were quicker, is told of the next one, too. So nobody waits for much longer than the others, however often permits
// change hands.
func TestNobodyWaitsLongForAPermit(t *testing.T) {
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
		share := time.Since(start) / turns // in which each client gets a permit once
		sum := time.Duration(0)
		for _, wait := range longest {
			sum += wait
		}
		t.Logf("the longest waits of the clients are %.1f fair shares on average", float64(sum)/clients/float64(share))
		if sum/clients > 9*share {
			t.Errorf("each client gets a permit every %v, and the longest waits are %v", share, longest)
		}
		f.gone()
	})
}

// A call that gets permit 0 takes its Locker off the list of waiters. So the next call has to put that on the list again.
func TestCallsBehindPermitZeroHearOfOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const ttl = 2 * time.Second
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) }) // keeps requests in their order
		l, other, two := f.locker(), f.locker(), redlock.WithPermits(2)
		expires := mustTry(t, other, "pool", redlock.WithTTL(ttl), redlock.WithoutRenewal())
		theirs := tryPermit(t, other, two)
		sleep(ttl - 500*time.Millisecond)
		waiting := []<-chan arrival{calls(t.Context(), l, "pool", two), calls(t.Context(), l, "pool", two)}
		sleep(600 * time.Millisecond)
		released := freed(t, theirs)
		for _, got := range waiting {
			releaseAtEnd(t, takes(t, "a call", got, released, promptly))
		}
		wantIs(t, "Release of a lease that has expired", expires.Release(t.Context()), redlock.ErrLost)
	})
}

// A hand-over within the process does not keep its other calls from hearing of releases elsewhere.
func TestCallsBehindAHandOverHearOfPermits(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		l, other, two := f.locker(), f.locker(), redlock.WithPermits(2)
		theirs, ours := tryPermit(t, other, two), tryPermit(t, l, two)
		if theirs.Slot() == 0 { // permit 0 has to be ours
			l, ours, theirs = other, theirs, ours
		}
		first := calls(t.Context(), l, "pool", two)
		sleep(50 * time.Millisecond)
		second := calls(t.Context(), l, "pool", two)
		sleep(50 * time.Millisecond)
		releasePermit(t, ours)
		one := <-first
		sleep(50 * time.Millisecond)
		releasePermit(t, takes(t, "the second call", second, freed(t, theirs), promptly))
		releasePermit(t, one.lease)
	})
}

// Of several calls that wait, only the first one looks which permits are free. The others take two round trips
// each, as their homes are asked first.
func TestWaitingCallsShareWhatOneHasSeen(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const n = 24
		f.each(5, func(node *memnode.Node) { node.Delay(trip, trip) })
		l, other := f.locker(), f.locker()
		var leases []*redlock.Lease
		for range n {
			leases = append(leases, tryPermit(t, other, redlock.WithPermits(n)))
		}
		var waiting []<-chan arrival
		for range n {
			waiting = append(waiting, calls(t.Context(), l, "pool", redlock.WithPermits(n)))
		}
		sleep(50 * time.Millisecond)
		released := time.Now()
		var all sync.WaitGroup
		for _, lease := range leases {
			all.Go(func() { mustRelease(t, lease) })
		}
		all.Wait()
		for _, got := range waiting {
			releaseAtEnd(t, takes(t, "a call", got, released, 2*n*2*trip+promptly))
		}
	})
}

// A permit that somebody else has released is free for the Locker that had it, before that notices.
func TestPermitThatWasReleasedElsewhere(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		for range 2 {
			lease := tryPermit(t, l, redlock.WithPermits(2))
			resumed, err := other.Resume(t.Context(), lease.Ticket(), redlock.WithPermits(2))
			must(t, err)
			releasePermit(t, resumed)
		}
		releasePermit(t, tryPermit(t, l, redlock.WithPermits(2)))
	})
}

// Without nodes, the error says so, even if the Locker has all permits itself.
func TestPermitsWithoutNodes(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		two := redlock.WithPermits(2)
		first, second := tryPermit(t, l, two), tryPermit(t, l, two)
		f.each(5, func(node *memnode.Node) { node.Kill(true) })
		_, err := l.TryAcquire(t.Context(), "pool", two)
		wantIs(t, "TryAcquire without nodes", err, redlock.ErrNoQuorum)
		got := calls(t.Context(), l, "pool", two)
		sleep(time.Second)
		f.each(5, func(node *memnode.Node) { node.Restart() })
		sleep(2 * time.Second)
		releasePermit(t, first)
		next := <-got
		releasePermit(t, next.lease)
		releasePermit(t, second)
	})
}

// A process that is too busy to look which permits are free tries again, and does not blame the nodes.
func TestPermitsInABusyProcess(t *testing.T) {
	for times, want := range map[int32]error{3 * 5: redlock.ErrHeld, 1000: redlock.ErrBusy} { // with 5 nodes
		inBubble(t, func(t *testing.T, f *fleet) {
			var busy atomic.Int32
			l := f.seen(func(n quorum.Node) quorum.Node {
				return altered{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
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

// Nodes that have become slower than ever before, but answer in time, are asked which permits are free.
func TestPermitsOnNodesThatBecomeSlow(t *testing.T) {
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

// The node at which a call looks may have lost a permit that is held. The call then tries again soon, as somebody may be
// about to release it, and does not sleep until the next poll.
func TestPermitThatOnlyLooksFree(t *testing.T) {
	most := uint64(0)
	for i := range 5 { // one of them is that node
		inBubble(t, func(t *testing.T, f *fleet) {
			l, waiter := f.locker(), f.locker()
			for range 2 {
				releaseAtEnd(t, tryPermit(t, l, redlock.WithPermits(2)))
			}
			status, err := l.Status(t.Context(), redlock.PermitName("pool", 1))
			must(t, err)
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
