package failover

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A side is one of the two clients that each subject has.
type side int

const (
	// holder has a lock before the fault, and renews it.
	holder side = iota
	// rival tries to acquire the holder's locks.
	rival
)

// The names of the locks in a trial.
const (
	// heldName is acquired by the holder before the fault. The rival polls it throughout.
	heldName = "held"
	// lateName is acquired during the fault, so that some server misses it.
	lateName = "late"
	// freeName is polled after the fault, to measure the pause.
	freeName = "free"
)

// The subjects of a trial.
const (
	redislockSubject = "redislock"
	redsyncSubject   = "redsync"
	plainSubject     = "plain node"
	groupSubject     = "group"
	// threeTagsSubject has one vote on each shard of a Cluster.
	threeTagsSubject = "three tags"
)

// A subject is one lock implementation with a client on each side.
type subject struct {
	name    string
	clients [2]client
	ledger
}

// isGroup reports whether the subject promises to be safe on a replicated Redis.
func (s *subject) isGroup() bool { return s.name == groupSubject || s.name == threeTagsSubject }

// A trial is one run of a scenario on new servers. Its methods act on all subjects at once.
type trial struct {
	*testing.T
	ttl      time.Duration
	want     expectation
	subjects []*subject

	// faultAt is when the fault began, and recoveredAt when the deployment was in its final state.
	faultAt, recoveredAt time.Time
	// timing records the missed expectations that depend on time.
	timing   *quorumtest.Trial
	outcomes []outcome

	pollers sync.WaitGroup
	polled  map[polledName]bool
}

type polledName struct {
	side side
	name string
}

// must fails the trial if a step returned an error. The steps run in the order of the arguments.
func (t *trial) must(errs ...error) {
	t.Helper()
	must(t, errors.Join(errs...))
}

func (t *trial) miss(format string, args ...any) {
	t.timing.Miss(stallThreshold, "%s (TTL %v, recovery %v)", fmt.Sprintf(format, args...), t.ttl, t.recoveredAt.Sub(t.faultAt))
}

// each calls f for all subjects concurrently.
func (t *trial) each(f func(*subject) error) error {
	errs := make([]error, len(t.subjects))
	var calls sync.WaitGroup
	for i, s := range t.subjects {
		calls.Go(func() {
			if err := f(s); err != nil {
				errs[i] = fmt.Errorf("%s: %w", s.name, err)
			}
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}

// insist tries to acquire a lock until it succeeds or ctx is canceled.
func (s *subject) insist(ctx context.Context, by side, name string) error {
	return retry(ctx, func() error {
		_, err := s.acquire(ctx, s.clients[by], name)
		return err
	})
}

// acquire waits until every subject has the lock, which it then keeps renewing.
func (t *trial) acquire(by side, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := t.each(func(s *subject) error { return s.insist(ctx, by, name) }); err != nil {
		t.Fatalf("acquiring %q: %v", name, err)
	}
}

// acquireUnreplicated lets the holder ask for lateName on a primary whose writes reach no replica. A group is expected
// to refuse. The groups go first, so that the other subjects' leases are new when the scenario continues.
func (t *trial) acquireUnreplicated() {
	for _, groups := range []bool{true, false} {
		ctx, cancel := context.WithTimeout(t.Context(), t.ttl/8)
		_ = t.each(func(s *subject) error {
			if s.isGroup() != groups {
				return nil
			}
			return s.insist(ctx, holder, lateName)
		})
		cancel()
	}
}

// poll makes every subject try to acquire the lock in the background, until it succeeds or the trial ends.
func (t *trial) poll(by side, name string) {
	if t.polled[polledName{by, name}] {
		return
	}
	t.polled[polledName{by, name}] = true
	for _, s := range t.subjects {
		t.pollers.Go(func() { _ = s.insist(t.Context(), by, name) })
	}
}

// begin gives the holder its lock, and makes the rival poll that lock.
func (t *trial) begin() {
	t.Helper()
	t.Cleanup(t.pollers.Wait) // registered after the clients, so that it runs before they are closed
	t.acquire(rival, "warm-up")
	t.acquire(holder, heldName)
	t.poll(rival, heldName)
}

// pauseLimit is the longest acceptable pause after a new term: the quarantine, plus time to reconnect and to poll.
func (t *trial) pauseLimit() time.Duration { return t.ttl + max(3*time.Second, t.ttl/2) }

// outlastQuarantine waits until every quarantine and every unrenewed lease that began before the call has ended.
func (t *trial) outlastQuarantine() { sleep(t.Context(), t.pauseLimit()) }

// expectRefusal checks that a group grants the given side nothing for longer than a quarantine.
func (t *trial) expectRefusal(by side) {
	ctx, cancel := context.WithTimeout(t.Context(), t.pauseLimit())
	defer cancel()
	for _, s := range t.subjects {
		if s.name == groupSubject && s.insist(ctx, by, "refused") == nil {
			t.Errorf("%s granted a lock that no declared majority could confirm", s.name)
		}
	}
}

// observe ends a scenario. The given side polls lateName and a free name for longer than a quarantine.
func (t *trial) observe(by side) {
	t.recoveredAt = time.Now()
	t.poll(by, lateName)
	t.poll(by, freeName)
	t.outlastQuarantine()
}

// An outcome is what one subject did in one trial.
type outcome struct {
	subject                  string
	twoHolders, tokenReorder bool
	kept                     bool
	// granted is true if the free name was granted; pause is then the time from the recovery to that grant.
	granted bool
	pause   time.Duration
}

// judge fails the trial if a group was unsafe, records other deviations as misses, and returns the outcomes.
func (t *trial) judge() []outcome {
	var outcomes []outcome
	for _, s := range t.subjects {
		total, free := s.totals(), s.record(freeName)
		o := outcome{
			subject: s.name, twoHolders: len(total.overlaps) > 0, tokenReorder: len(total.disorders) > 0,
			kept: s.record(heldName).first.Valid(), granted: free.first != nil, pause: free.firstAt.Sub(t.recoveredAt),
		}
		outcomes = append(outcomes, o)
		if !s.isGroup() {
			if t.want.breaks[s.name] && !o.twoHolders {
				t.miss("%s had no second holder, so the fault did not take effect", s.name)
			}
			continue
		}
		if o.twoHolders || o.tokenReorder {
			t.Errorf("%s is unsafe (the fault began at %s): two holders: %q; tokens out of order: %q",
				s.name, t.faultAt.Format(timeFormat), total.overlaps, total.disorders)
		}
		t.judgeHolder(s, o)
		t.judgePause(s, o, free)
	}
	return outcomes
}

func (t *trial) judgeHolder(s *subject, o outcome) {
	switch {
	case t.want.holder == keeps && !o.kept:
		t.miss("%s: the holder lost its lease: %v", s.name, lossOf(s.record(heldName).first))
	case t.want.holder == loses && o.kept:
		t.miss("%s: the holder kept a lease that it should have been unable to renew", s.name)
	}
}

// lossOf returns why a lease of this lock ended.
func lossOf(l lease) error {
	return context.Cause(l.(interface{ Context() context.Context }).Context())
}

func (t *trial) judgePause(s *subject, o outcome, free lockRecord) {
	want := t.want.newLocks
	if s.name == threeTagsSubject {
		want = atOnce // the scenarios disturb only one of the three votes
	}
	switch {
	case want == never:
		if o.granted {
			t.Errorf("%s granted a lock that no declared majority could confirm", s.name)
		}
	case !o.granted:
		t.miss("%s granted no new lock within %v: %v", s.name, t.pauseLimit(), free.lastErr)
	case want == atOnce && o.pause > t.ttl/2:
		t.miss("%s granted the first new lock after %v, want no quarantine: %v", s.name, o.pause, free.lastErr)
	case want == afterQuarantine && free.firstAt.Sub(t.faultAt) < t.ttl:
		t.Errorf("%s granted a new lock %v after the fault began, want a quarantine of %v", s.name, free.firstAt.Sub(t.faultAt), t.ttl)
	}
}
