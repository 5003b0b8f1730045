package redlock_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A tokenOrder checks that each token is greater than the previous one.
type tokenOrder struct {
	t    *testing.T
	mu   sync.Mutex
	last uint64
	n    int
}

func (o *tokenOrder) add(token uint64) {
	o.t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if token <= o.last || token >= 1<<53 {
		o.t.Errorf("lease %d has token %d, want more than %d and less than 2^53", o.n+1, token, o.last)
	}
	o.last = max(o.last, token)
	o.n++
}

// Each lease has a greater fencing token than the previous one, while nodes fail: after releases, expiries and hand-overs,
// and whichever majority grants the lease.
func TestToken_IncreasesUnderNodeFaults(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const lockers, callers, rounds = 4, 3, 10
		o := &tokenOrder{t: t}
		var all sync.WaitGroup
		handed := uint64(0)
		var made []*redlock.Locker
		for range lockers {
			l := f.locker(redlock.WithTTL(time.Second), redlock.WithoutRenewal())
			made = append(made, l)
			for caller := range callers {
				all.Go(func() {
					for round := range rounds {
						lease, err := l.Acquire(t.Context(), "job")
						if err != nil {
							t.Error(err)
							return
						}
						o.add(lease.Token())
						sleep(5 * time.Millisecond)
						if (round+caller)%7 == 3 {
							<-lease.Context().Done() // the lease expires
						}
						_ = lease.Release(t.Context()) // fails if the nodes do not answer
					}
				})
			}
		}
		stop := make(chan struct{})
		var faults sync.WaitGroup
		faults.Go(func() { f.injectFaults(stop) })
		all.Wait()
		close(stop)
		faults.Wait()
		for _, l := range made {
			handed += l.Stats().HandedOver
		}
		if o.n != lockers*callers*rounds || handed == 0 {
			t.Errorf("%d leases, of which %d were handed over; want one for each call, and at least one hand-over", o.n, handed)
		}
	})
}

// injectFaults makes two nodes at a time hang, be unreachable, or lose replies, until stop is closed.
func (f *fleet) injectFaults(stop <-chan struct{}) {
	kinds := []struct{ begin, end func(*memnode.Node) }{
		{(*memnode.Node).Cut, (*memnode.Node).Restore},
		{(*memnode.Node).Pause, (*memnode.Node).Resume},
		{func(n *memnode.Node) { n.DropReplies(2) }, func(n *memnode.Node) { n.DropReplies(0) }},
		{func(n *memnode.Node) { n.Delay(3*time.Millisecond, 9*time.Millisecond) }, func(n *memnode.Node) { n.Delay(0, 0) }},
	}
	for i := 0; ; i++ {
		kind, a, b := kinds[i%len(kinds)], f.nodes[i%5], f.nodes[(i+2)%5]
		kind.begin(a)
		kind.begin(b)
		timer := time.NewTimer(150 * time.Millisecond)
		select {
		case <-timer.C:
		case <-stop:
			timer.Stop()
		}
		kind.end(a)
		kind.end(b)
		select {
		case <-stop:
			return
		default:
		}
	}
}

func TestWithoutToken_DoesNotAdvanceCounter(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		lease := mustTry(t, l, "job", redlock.WithoutToken())
		if lease.Token() != 0 {
			t.Errorf("token %d, want none", lease.Token())
		}
		ask := quorum.Op{Kind: quorum.Acquire, Key: "job", Value: "x", TTL: time.Second, TokenHint: 1, MaxTTL: time.Hour}
		mustRelease(t, lease)
		sleep(time.Second) // until the other nodes have answered, too
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got := f.nodes[0].Ask(ctx, []quorum.Op{ask})[0].Token; got != 1 {
			t.Errorf("the node's next token is %d, want 1", got)
		}
	})
}

// A fixedWallClock always reports the same wall clock time.
type fixedWallClock struct {
	clock.Clock
	wall time.Time
}

func (w fixedWallClock) Wall() time.Time { return w.wall }

// A client proposes a fencing token that it derives from its wall clock. Even a clock that is wrong by centuries does no
// harm: a node accepts no proposal that is more than a second ahead of the node's own time, and tokens keep increasing.
func TestToken_ToleratesWrongClientWallClock(t *testing.T) {
	years := map[string]int{"the year 2300": 2300, "the year 1970": 1970, "before all time": 1601}
	inBubbles(t, years, func(t *testing.T, f *fleet, year int) {
		wrongClock := fixedWallClock{f.clock, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
		wrong, right := f.locker(redlock.WithClock(wrongClock)), f.locker()
		o := &tokenOrder{t: t}
		for range 20 {
			for _, l := range []*redlock.Locker{wrong, right, right, wrong} {
				f.nodes[1].StepClock(time.Millisecond) // makes the nodes' times differ
				lease := mustTry(t, l, "job")
				o.add(lease.Token())
				ahead := time.Duration(lease.Token())*time.Microsecond - f.nodes[1].Time()
				if ahead > time.Second+time.Millisecond {
					t.Fatalf("token %d is %v ahead of the nodes' time", lease.Token(), ahead)
				}
				mustRelease(t, lease)
				sleep(20 * time.Millisecond)
			}
		}
		t.Logf("raised: %d of %d leases of the client that is off, %d of %d of the other",
			wrong.Stats().TokensRaised, wrong.Stats().Acquired, right.Stats().TokensRaised, right.Stats().Acquired)
		sleep(2 * time.Second)
		before := right.Stats().TokensRaised
		mustRelease(t, mustTry(t, right, "job"))
		if right.Stats().TokensRaised != before {
			t.Error("two seconds later a token still takes another round trip")
		}
	})
}

// If a ticket contains no fencing token, as is the case for a ticket from Status, Resume has to obtain a new token. Tokens
// are derived from the time, but a wrong wall clock on the client must not push the new token far ahead of the nodes'
// time.
func TestToken_ResumeToleratesWrongClientWallClock(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		wrong, right := f.locker(redlock.WithClock(fixedWallClock{f.clock, time.Date(2300, 1, 1, 0, 0, 0, 0, time.UTC)})), f.locker()
		mustTry(t, right, "job", byOwner("worker", 10*time.Second)...)
		status, err := right.Status(t.Context(), "job")
		testkit.Must(t, err)
		lease, err := wrong.Resume(t.Context(), status.Ticket)
		testkit.Must(t, err)
		if ahead := time.Duration(lease.Token())*time.Microsecond - f.nodes[0].Time(); ahead > time.Second+time.Millisecond {
			t.Errorf("token %d is %v ahead of the nodes' time", lease.Token(), ahead)
		}
		mustRelease(t, lease)
		sleep(2 * time.Minute) // by now the nodes have dropped their per-name counters, and keep only the greatest token
		mustRelease(t, mustTry(t, right, "another"))
	})
}

// A Locker normally proposes a fencing token from its wall clock. If that clock is behind, the Locker proposes the
// greatest token that it has seen plus one, so that all nodes still grant the same token.
func TestToken_ClientWithLaggingClockGetsGreatestSeenTokenPlusOne(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		old := f.locker(redlock.WithClock(fixedWallClock{f.clock, time.Unix(1, 0)}))
		first := mustTry(t, old, "a")
		mustRelease(t, first)
		if second := mustTry(t, old, "b"); second.Token() != first.Token()+1 {
			t.Errorf("the second token is %d, want one more than %d", second.Token(), first.Token())
		}
	})
}

func TestToken_IsReportedInHooksAndStats(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var events []redlock.AcquiredEvent
		l := f.locker(redlock.WithHooks(redlock.Hooks{Acquired: func(e redlock.AcquiredEvent) { events = append(events, e) }}))
		lease := mustTry(t, l, "job")
		if len(events) != 1 || events[0].Token != lease.Token() || events[0].TokenRaised || l.Stats().TokensRaised != 0 {
			t.Errorf("events = %+v for token %d, TokensRaised = %d; want one event with that token, and 0", events, lease.Token(), l.Stats().TokensRaised)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		ahead := quorum.Op{
			Kind: quorum.Acquire, Key: "other", Value: "x", TTL: time.Second, TokenHint: quorum.MaxToken - 1, MaxTTL: time.Hour,
		}
		// This request pushes the first node's token counter a second ahead of the time. Two other nodes are then cut off,
		// so the next majority includes the first node, and the lease's token has to be raised to match that counter.
		f.nodes[0].Ask(ctx, []quorum.Op{ahead, {Kind: quorum.Release, Key: "other", Value: "x"}})
		f.nodes[3].Cut()
		f.nodes[4].Cut()
		other := mustTry(t, l, "other")
		if s := l.Stats(); s.TokensRaised != 1 || len(events) != 2 || !events[1].TokenRaised || events[1].Token != other.Token() {
			t.Errorf("events = %+v, TokensRaised = %d; want only the second token to be raised", events, s.TokensRaised)
		}
	})
}

// A resumed lease keeps the token in its ticket. If the lease had no token, Resume assigns one that is greater than all
// earlier tokens.
func TestResume_KeepsTokenOrAssignsGreaterOne(t *testing.T) {
	for name, opts := range map[string][]redlock.AcquireOption{
		"with a token": nil, "without one": {redlock.WithoutToken()},
	} {
		inBubble(t, func(t *testing.T, f *fleet) {
			first, second := f.locker(), f.locker()
			earlier := mustTry(t, first, "job")
			mustRelease(t, earlier)
			lease := mustTry(t, first, "job", opts...)
			resumed, err := second.Resume(t.Context(), lease.Ticket())
			testkit.Must(t, err)
			if resumed.Token() <= earlier.Token() || lease.Token() != 0 && resumed.Token() != lease.Token() {
				t.Errorf("%s: the resumed token is %d, the ticket's %d, and an earlier lease's %d; want the ticket's if any, and more than the earlier one", name, resumed.Token(), lease.Token(), earlier.Token())
			}
			mustRelease(t, resumed)
			if next := mustTry(t, second, "job"); next.Token() <= resumed.Token() {
				t.Errorf("%s: the next token is %d, want more than the resumed lease's %d", name, next.Token(), resumed.Token())
			}
		})
	}
}
