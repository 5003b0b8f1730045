package quorum_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

var seeds = flag.Uint64("seeds", 1, "number of random seeds for each profile of TestMutualExclusion_HoldsUnderRandomFaults")

// A profile configures one randomized run: the number of nodes, the quorum, and the kinds of faults.
type profile struct {
	size, votes int
	forgets     bool // restarts lose data, and some claims use longTTL
}

// This test checks the package's guarantees under random faults. The nodes either keep their data across restarts, or lose
// it and are protected by the restart guard. Three things must hold: no two claims on a key are valid at once, a claim's
// operations on a node never overlap, and no key remains once the faults have ended and all claims are released. Package
// chaos checks these guarantees for leases, with faults as severe as the library's assumptions allow.
func TestMutualExclusion_HoldsUnderRandomFaults(t *testing.T) {
	for seed := range *seeds {
		inBubbles(t, map[string]profile{
			"three nodes":                {size: 3},
			"five nodes, quorum of four": {size: 5, votes: 4},
			"five nodes that lose data":  {size: 5, forgets: true},
		}, func(t *testing.T, p profile) { newWorld(t, p, seed).run() })
	}
}

// A world simulates several programs that each have their own engine and share the same nodes.
type world struct {
	*fleet
	profile profile
	seed    uint64
	engines []*quorum.Engine
	taps    [][]*tap // by engine
	terms   quorum.Terms

	mu                          sync.Mutex
	claims                      []*quorum.Claim // the claims that are acquired and not yet released
	values, won, missed, faults int
}

const (
	longTTL   = 8 * sec // the TTL of some claims in profiles that lose data
	programs  = 3
	claimants = 3 // the number of competing goroutines in each program
)

func newWorld(t *testing.T, p profile, seed uint64) *world {
	w := &world{
		fleet:   &fleet{t: t, clock: clock.Process()},
		profile: p,
		seed:    seed,
		terms:   quorum.Terms{TTL: 5 * sec, MinValidity: 2 * sec, Timeout: 250 * ms},
	}
	var rules *quorum.GuardRules
	if p.forgets {
		w.terms.TTL, w.terms.MinValidity, w.terms.MaxTTL = 2*sec, sec/2, longTTL
		rules = &quorum.GuardRules{Guard: &quorum.Guard{MaxTTL: longTTL, Size: p.size}}
	}
	random := w.random(0)
	for i := range p.size {
		n := memnode.New(fmt.Sprintf("mem-%d", i+1), w.clock)
		t.Cleanup(func() { n.Close() })
		n.SetClockRate(0.991 + random.Float64()*0.018) // within the drift that the engines allow for
		w.nodes = append(w.nodes, n)
	}
	for range programs {
		var nodes []quorum.Node
		var taps []*tap
		for _, n := range w.nodes {
			taps = append(taps, &tap{Node: shared{n}, clock: w.clock})
			nodes = append(nodes, taps[len(taps)-1])
		}
		w.taps = append(w.taps, taps)
		w.engines = append(w.engines, newEngine(t, nodes, w.clock, withVotes(p.votes), func(c *quorum.Config) {
			c.Drift, c.Guard = clock.Drift{Rate: 0.01}, rules
		}))
	}
	return w
}

// shared wraps a node so that closing one engine does not close the node for the others.
type shared struct{ *memnode.Node }

func (shared) Close() error { return nil }

// random returns a separate deterministic random source for each goroutine of the simulation.
func (w *world) random(part int) *rand.Rand { return rand.New(rand.NewPCG(w.seed, uint64(part))) }

// upTo returns a random duration in [0, d).
func upTo(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(d)))
}

func (w *world) run() {
	w.t.Helper()
	lasts, enough := 20*sec, 3
	if w.profile.forgets {
		lasts, enough = 40*sec, 1 // the nodes are in quarantine most of the time
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), lasts)
	defer cancel()
	var all sync.WaitGroup
	for i := range programs * claimants {
		all.Go(func() { w.claimant(ctx, i) })
	}
	for i := range 2 {
		all.Go(func() { w.nemesis(ctx, i) })
	}
	all.Wait()
	// Wait for unanswered releases, which are retried within a second.
	time.Sleep(2*w.terms.Timeout + 2*sec)
	synctest.Wait()
	for i, n := range w.nodes {
		if keys := n.Keys(); len(keys) > 0 {
			w.t.Errorf("seed %d: node %d keeps %+v in the end", w.seed, i+1, keys)
		}
	}
	for _, taps := range w.taps {
		w.fleet.taps = taps
		w.wantSerial()
	}
	if w.won < enough || w.missed < 20 || w.faults < 20 {
		w.t.Errorf("seed %d: %d successful and %d failed attempts with %d faults, too few for a meaningful run", w.seed, w.won, w.missed, w.faults)
	}
}

// claimant repeatedly acquires, holds and releases the key until ctx expires.
func (w *world) claimant(ctx context.Context, i int) {
	random := w.random(i + 1)
	for ctx.Err() == nil {
		terms, patience, cancel := w.terms, ctx, context.CancelFunc(func() {})
		if random.IntN(4) == 0 { // some callers give up early
			patience, cancel = context.WithTimeout(ctx, upTo(random, 300*ms))
		}
		if w.profile.forgets && random.IntN(3) == 0 {
			terms.TTL = longTTL
		}
		claim, err := w.engines[i%programs].Acquire(patience, key, w.value(), terms)
		cancel()
		if err != nil {
			w.note(err)
			time.Sleep(upTo(random, 200*ms))
			continue
		}
		w.enter(claim)
		for random.IntN(3) == 0 {
			time.Sleep(upTo(random, 2*sec))
			if w.clock.Now().Before(claim.ValidUntil()) {
				_ = claim.Extend(context.Background())
			}
		}
		time.Sleep(upTo(random, sec))
		w.leave(claim, upTo(random, sec))
	}
}

func (w *world) value() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.values++
	return fmt.Sprint(w.values)
}

// note counts a failed attempt, and fails the test on an unexpected error.
func (w *world) note(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, missed := errors.AsType[*quorum.MissError](err); missed {
		w.missed++
	} else if !errors.Is(err, context.DeadlineExceeded) {
		w.t.Errorf("seed %d: Acquire = %v", w.seed, err)
	}
}

// enter registers a claim. It checks mutual exclusion now, and again whenever the claim's validity changes. These checks are
// sufficient, because a claim cannot become valid at any other moment.
func (w *world) enter(claim *quorum.Claim) {
	w.mu.Lock()
	w.won++
	w.claims = append(w.claims, claim)
	w.mu.Unlock()
	claim.Watch(func() { w.look(claim) })
	w.look(claim)
}

// look fails the test if another claim is valid while this one is.
func (w *world) look(claim *quorum.Claim) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.claims, claim) {
		return // the claim was released, although late replies may still change its validity
	}
	now := w.clock.Now()
	for _, other := range w.claims {
		if other != claim && now.Before(other.ValidUntil()) && now.Before(claim.ValidUntil()) {
			w.t.Errorf("seed %d: at %v, claim %s is valid until %v, and so is %s until %v", w.seed, time.Duration(now),
				claim.Value(), validUntil(claim), other.Value(), validUntil(other))
		}
	}
}

func (w *world) leave(claim *quorum.Claim, patience time.Duration) {
	w.mu.Lock()
	w.claims = slices.DeleteFunc(w.claims, func(c *quorum.Claim) bool { return c == claim })
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_ = claim.Release(ctx, 0)
}

// nemesis repeatedly injects a random fault, waits, and repairs the fault.
func (w *world) nemesis(ctx context.Context, i int) {
	random := w.random(1000 + i)
	for ctx.Err() == nil {
		time.Sleep(upTo(random, 300*ms))
		n := w.nodes[random.IntN(len(w.nodes))]
		mend := func() {}
		switch random.IntN(5) {
		case 0:
			n.Pause()
			mend = n.Resume
		case 1:
			n.Cut()
			mend = n.Restore
		case 2:
			n.DropReplies(random.IntN(5))
			mend = func() { n.DropReplies(0) }
		case 3:
			n.Delay(upTo(random, 400*ms), upTo(random, 200*ms))
			mend = func() { n.Delay(0, 0) }
		case 4:
			n.Kill(!w.profile.forgets)
			mend = n.Restart
		}
		w.mu.Lock()
		w.faults++
		w.mu.Unlock()
		time.Sleep(upTo(random, sec))
		mend()
	}
}
