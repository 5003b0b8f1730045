package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A side is one of the two clients that each subject has.
type side int

const (
	// holder has a lock before the fault, and renews it.
	holder side = iota
	// contender tries to acquire the holder's locks.
	contender
)

// The names of the locks in a trial.
const (
	// heldName is acquired by the holder before the fault. The contender polls it throughout.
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
	*history
	// held is the holder's lease on heldName.
	held lease
	// meter is nil unless the subject is a group.
	meter *meter
}

// isGroup reports whether the subject promises to be safe on a replicated Redis.
func (s *subject) isGroup() bool { return s.name == groupSubject || s.name == threeTagsSubject }

// A trial is one run of a scenario on new servers. Its methods act on all subjects at once.
type trial struct {
	*testing.T
	ttl      time.Duration
	want     expectation
	subjects []*subject
	// serverOptions apply to the data servers that the scenario starts.
	serverOptions []redisserver.Option
	// allowedPause is how long the scenario may go without granting new locks. If want expects a quarantine, its length is
	// allowed in addition.
	allowedPause time.Duration
	// twoShardsFail is true if the fault affects two of the three shards. The Locker with three hash tags then loses its
	// majority, and is expected to pause like the Locker with one tag.
	twoShardsFail bool

	// faultAt is when the fault began, and recoveredAt when the deployment was in its final state.
	faultAt, recoveredAt time.Duration
	// timing records the missed expectations that depend on time.
	timing *quorumtest.Trial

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
	testkit.Must(t, errors.Join(errs...))
}

func (t *trial) miss(format string, args ...any) {
	t.timing.Miss(stallThreshold, "%s (TTL %v, recovery %v)", fmt.Sprintf(format, args...), t.ttl, t.recoveredAt-t.faultAt)
}

// acquireWithRetry tries to acquire a lock until it succeeds or ctx is canceled.
func (s *subject) acquireWithRetry(ctx context.Context, by side, name string) error {
	return retry(ctx, func() error {
		granted, err := s.acquire(ctx, s.clients[by], name)
		if err != nil {
			return fmt.Errorf("%s: acquiring %q: %w", s.name, name, err)
		}
		if by == holder && name == heldName {
			s.held = granted
		}
		return nil
	})
}

// acquireAll lets the subjects acquire a lock concurrently, and gives up after the timeout.
func (t *trial) acquireAll(subjects []*subject, by side, name string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return wait.All(len(subjects), func(i int) error { return subjects[i].acquireWithRetry(ctx, by, name) })
}

// acquire waits until every subject has the lock, which it then keeps renewing.
func (t *trial) acquire(by side, name string) {
	t.Helper()
	t.must(t.acquireAll(t.subjects, by, name, stepTimeout))
}

// acquireUnreplicated lets the holder try to acquire lateName on a primary whose writes reach no replica. Subjects that use
// a replicated group are expected to refuse the lock, which takes until the timeout. They are tried first, so that the
// leases of the other subjects are still fresh when the scenario continues.
func (t *trial) acquireUnreplicated() {
	for _, groups := range []bool{true, false} {
		subjects := slices.DeleteFunc(slices.Clone(t.subjects), func(s *subject) bool { return s.isGroup() != groups })
		t.outage(func() { _ = t.acquireAll(subjects, holder, lateName, t.ttl/8) })
	}
}

// poll makes every subject try to acquire the lock in the background, until it succeeds or the trial ends.
func (t *trial) poll(by side, name string) {
	if t.polled[polledName{by, name}] {
		return
	}
	t.polled[polledName{by, name}] = true
	for _, s := range t.subjects {
		t.pollers.Go(func() { _ = s.acquireWithRetry(t.Context(), by, name) })
	}
}

// pauseLimit is the longest acceptable time without new locks after a change of the primary: the quarantine, plus time to
// reconnect and to poll.
func (t *trial) pauseLimit() time.Duration { return t.ttl + max(3*time.Second, t.ttl/2) }

// waitOutQuarantine waits until every quarantine and every unrenewed lease that began before the call has ended.
func (t *trial) waitOutQuarantine() { sleep(t.Context(), t.pauseLimit()) }

// expectRefusal checks that a group grants the given side nothing for longer than a quarantine.
func (t *trial) expectRefusal(by side) {
	ctx, cancel := context.WithTimeout(t.Context(), t.pauseLimit())
	defer cancel()
	t.allowedPause += t.pauseLimit()
	for _, s := range t.subjects {
		if s.name == groupSubject && s.acquireWithRetry(ctx, by, "refused") == nil {
			t.Errorf("%s granted a lock that no declared majority could confirm", s.name)
		}
	}
}

// observeRecovery ends a scenario. The given side polls lateName and a free name for longer than a quarantine.
func (t *trial) observeRecovery(by side) {
	t.recoveredAt = now()
	for m := range t.meters {
		m.side.Store(int32(by))
	}
	t.poll(by, lateName)
	t.poll(by, freeName)
	t.waitOutQuarantine()
}

// An outcome is what one subject did in one trial.
type outcome struct {
	twoHolders, misordered, keptLease bool
	// granted is true if the free name was granted; pause is then the time from the recovery to that grant.
	granted bool
	pause   time.Duration
	// price is zero unless the subject is a group.
	price price
}

// judge fails the trial if a group was unsafe, records other deviations as misses, and returns the outcome of each subject.
func (t *trial) judge() map[string]outcome {
	prices := make(map[*subject]price)
	for _, s := range t.subjects {
		if s.meter != nil {
			prices[s] = s.price()
		}
	}
	outcomes := make(map[string]outcome)
	for _, s := range t.subjects {
		overlaps, misordered := s.violations()
		grantedAt, granted := s.firstGrant(freeName)
		o := outcome{len(overlaps) > 0, len(misordered) > 0, s.held.Remaining() > 0, granted, grantedAt - t.recoveredAt, prices[s]}
		outcomes[s.name] = o
		if !s.isGroup() {
			if t.want.twoHolders[s.name] && !o.twoHolders {
				t.miss("%s had no second holder, so the fault did not take effect", s.name)
			}
			continue
		}
		for _, v := range slices.Concat(overlaps, misordered) {
			t.Errorf("%s is unsafe (the fault began at %v): %s", s.name, t.faultAt, v.Text)
		}
		t.judgeHolder(s, o)
		t.judgePause(s, o)
		t.judgePrice(s, o.price)
	}
	return outcomes
}

func (t *trial) judgeHolder(s *subject, o outcome) {
	switch {
	case t.want.lease == kept && !o.keptLease:
		t.miss("%s: the holder lost its lease: %v", s.name, context.Cause(s.held.(*redlock.Lease).Context()))
	case t.want.lease == lost && o.keptLease:
		t.miss("%s: the holder kept a lease that it should have been unable to renew", s.name)
	}
}

// resumptionOf returns when a group is expected to grant new locks again.
func (t *trial) resumptionOf(s *subject) resumption {
	if s.name == threeTagsSubject && !t.twoShardsFail {
		return immediately
	}
	return t.want.newLocks
}

func (t *trial) judgePause(s *subject, o outcome) {
	want := t.resumptionOf(s)
	lastErr, _ := s.lastErr.Load(freeName)
	switch sinceFault := t.recoveredAt + o.pause - t.faultAt; {
	case want == never:
		if o.granted {
			t.Errorf("%s granted a lock that no declared majority could confirm", s.name)
		}
	case !o.granted:
		t.miss("%s granted no new lock within %v: %v", s.name, t.pauseLimit(), lastErr)
	case want == immediately && o.pause > t.ttl/2:
		t.miss("%s granted the first new lock after %v, want no quarantine: %v", s.name, o.pause, lastErr)
	case want == afterQuarantine && sinceFault < t.ttl:
		t.Errorf("%s granted a new lock %v after the fault began, want a quarantine of %v", s.name, sinceFault, t.ttl)
	}
}
