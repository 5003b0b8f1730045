package election

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
)

// An election consists of candidates in separate processes, the nodes on which they compete, and a server on which
// leaders perform actions.
type election struct {
	plan    Plan
	subject string
	job     job
	servers measure.Servers
	client  *redis.Client // of the server on which leaders act
	clock   clock.Clock

	candidates measure.Workers
	listening  sync.WaitGroup

	mu    sync.Mutex
	terms map[string]term // by ID
}

// A term is the latest report about one term, with the candidate's number.
type term struct {
	termReport
	candidate int
}

// with starts the servers and the candidates of a subject, calls do, and stops them all.
func (s *Suite) with(ctx context.Context, subject Subject, do func(*election) error) (err error) {
	servers, err := measure.Serve(ctx, subject, s.Plan.Nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, servers.Close()) }()
	data, err := measure.StartFleet(ctx, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	e := &election{
		plan: s.Plan, subject: subject.Name(), servers: servers, clock: clock.System(), terms: make(map[string]term),
		job:    job{Site: measure.Site{Addrs: servers.Addrs(), TTL: s.Plan.TTL}, Data: data.Addrs()[0]},
		client: redis.NewClient(&redis.Options{Addr: data.Addrs()[0]}),
	}
	defer e.client.Close() //nolint:errcheck // it has only read
	defer e.listening.Wait()
	defer func() { e.candidates.Kill() }()
	for range s.Plan.Candidates {
		if err := e.addCandidate(ctx); err != nil {
			return err
		}
	}
	return do(e)
}

// addCandidate starts the process of one more candidate.
func (e *election) addCandidate(ctx context.Context) error {
	started, err := measure.StartWorkers(ctx, 1, e.subject, e.job)
	if err != nil {
		return err
	}
	candidate := len(e.candidates)
	e.candidates = append(e.candidates, started...)
	e.listening.Go(func() {
		for { // until the process ends
			reports, err := measure.Reports[termReport](started)
			if err != nil {
				return
			}
			e.note(term{reports[0], candidate})
		}
	})
	return nil
}

// note stores the latest report about a term.
func (e *election) note(t term) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.terms[t.ID] = t
}

// known returns the latest reports about all terms, the earliest first.
func (e *election) known() []term {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.SortedFunc(maps.Values(e.terms), func(a, b term) int { return cmp.Compare(a.From, b.From) })
}

// failoverLimit is how long to wait for anything that must happen.
const failoverLimit = time.Minute

// await waits for a term for which wanted returns true.
func (e *election) await(ctx context.Context, what string, wanted func(term) bool) (t term, err error) {
	err = measure.Until(ctx, failoverLimit, func() bool {
		t = measure.First(measure.Where(e.known(), wanted))
		return t.ID != ""
	})
	if err != nil {
		return t, fmt.Errorf("waiting for %s: %w", what, err)
	}
	return t, nil
}

// leader waits until a single candidate has led for the given time, so that the others are waiting for the role.
func (e *election) leader(ctx context.Context, while time.Duration) (term, error) {
	return e.await(ctx, "a leader that stays", func(t term) bool {
		another := func(other term) bool { return other.leads() && other.ID != t.ID }
		return t.leads() && e.clock.Now().Sub(t.From) >= while && !slices.ContainsFunc(e.known(), another)
	})
}

// successor waits for the next term. If the election has fencing tokens, that term must have a greater one.
func (e *election) successor(ctx context.Context, old term) (term, error) {
	next, err := e.await(ctx, "the next leader", func(t term) bool { return old.From.Before(t.From) })
	if err == nil && old.Token > 0 && next.Token <= old.Token {
		err = fmt.Errorf("the term with token %d is followed by one with token %d", old.Token, next.Token)
	}
	return next, err
}

// awaitEnd waits until a leader has noticed that its term is over.
func (e *election) awaitEnd(ctx context.Context, old term) (term, error) {
	return e.await(ctx, "the end of a term", func(t term) bool { return t.ID == old.ID && !t.leads() })
}

// between returns the gap or the overlap between the end of one term and the beginning of the next.
func between(end, begin clock.Instant) FailoverRound {
	gap := begin.Sub(end)
	return FailoverRound{Gap: measure.MicrosOf(max(gap, 0)), Overlap: measure.MicrosOf(max(-gap, 0))}
}

// resign makes the leader resign, and measures the time until the next term.
func (e *election) resign(ctx context.Context, old term) (FailoverRound, error) {
	if err := e.candidates[old.candidate : old.candidate+1].Order("resign"); err != nil {
		return FailoverRound{}, err
	}
	old, err1 := e.awaitEnd(ctx, old)
	next, err2 := e.successor(ctx, old)
	return between(old.To, next.From), errors.Join(err1, err2)
}

// kill kills the leader, and measures the time until the next term. A new process replaces the killed candidate.
func (e *election) kill(ctx context.Context, old term) (FailoverRound, error) {
	old.To = e.clock.Now()
	if err := e.candidates[old.candidate].Kill(); err != nil {
		return FailoverRound{}, err
	}
	e.note(old)
	next, err := e.successor(ctx, old)
	return between(old.To, next.From), errors.Join(err, e.addCandidate(ctx))
}

// stop suspends the leader until another one has performed an action, and then lets it continue.
func (e *election) stop(ctx context.Context, old term) (FailoverRound, error) {
	process, stopped := e.candidates[old.candidate], e.clock.Now()
	if err := process.Suspend(); err != nil {
		return FailoverRound{}, err
	}
	next, err := e.successor(ctx, old)
	if err == nil {
		err = measure.Until(ctx, failoverLimit, func() bool { return e.acted(ctx, next) })
	}
	resumed := e.clock.Now()
	if err := errors.Join(err, process.Resume()); err != nil {
		return FailoverRound{}, err
	}
	if old, err = e.awaitEnd(ctx, old); err != nil {
		return FailoverRound{}, err
	}
	round := between(stopped, next.From)
	round.Overlap, round.Refused, round.Fenced = measure.MicrosOf(old.To.Sub(resumed)), old.Refused, old.Token > 0
	var err1, err2 error
	round.Accepted, err1 = e.stale(ctx, openKey, old, next)
	round.Admitted, err2 = e.stale(ctx, fencedKey, old, next)
	return round, errors.Join(err1, err2)
}

// acted reports whether a leader has performed an action on every resource that it uses.
func (e *election) acted(ctx context.Context, t term) bool {
	last := openKey
	if t.Token > 0 {
		last = fencedKey
	}
	return e.client.LPos(ctx, last, t.ID, redis.LPosArgs{}).Err() == nil
}

// stale counts the actions of the old leader that came after the first action of the next one.
func (e *election) stale(ctx context.Context, resource string, old, next term) (int, error) {
	actions, err := e.client.LRange(ctx, resource, 0, -1).Result()
	if err != nil {
		return 0, err
	}
	after := actions[max(slices.Index(actions, next.ID), 0):]
	return len(slices.DeleteFunc(after, func(by string) bool { return by != old.ID })), nil
}

// loseNodes kills a minority of the nodes, and counts the terms that end within twice the TTL.
func (e *election) loseNodes(context.Context, term) (FailoverRound, error) {
	ended := func() int { return len(slices.DeleteFunc(e.known(), term.leads)) }
	before := ended()
	for i := range (e.plan.Nodes - 1) / 2 {
		if err := e.servers.(*measure.Fleet).Server(i).Kill(); err != nil {
			return FailoverRound{}, err
		}
	}
	time.Sleep(2 * e.plan.TTL)
	return FailoverRound{Lost: ended() - before}, nil
}
