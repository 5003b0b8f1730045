package election

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A FailoverRun contains the measurements of one subject for one event.
type FailoverRun struct {
	Subject string          `json:"subject"`
	Event   string          `json:"event"` // Resigned, Killed, Stopped or MinorityDown
	Rounds  []FailoverRound `json:"rounds"`
}

// A FailoverRound is what followed one event.
//
// An action is stale if the old leader performs it after the first action of the new one. Leaders act on two resources: the
// first accepts every action, and the second rejects tokens that are smaller than the greatest it has seen.
type FailoverRound struct {
	Gap      measure.Micros `json:"gap_us"`         // time without a leader: from the last action, the kill or the stop to the next term
	Overlap  measure.Micros `json:"overlap_us"`     // time in which two running processes considered themselves the leader
	Accepted int            `json:"stale_accepted"` // stale actions that the resource without tokens accepted
	Refused  int            `json:"stale_refused"`  // stale actions that the resource with tokens rejected
	Admitted int            `json:"stale_admitted"` // stale actions that the resource with tokens accepted
	Lost     int            `json:"terms_lost"`     // terms that ended while a minority of the nodes was down
	Fenced   bool           `json:"fenced"`         // the leader had a token
}

// Median returns the median of a figure over all rounds.
func (r FailoverRun) Median(of func(FailoverRound) float64) float64 {
	return measure.Median(r.Rounds, of)
}

// sum returns the sum of a figure over all rounds.
func (r FailoverRun) sum(of func(FailoverRound) int) int { return measure.Sum(r.Rounds, of) }

// Failovers measures how long there is no leader, or two, after something has happened to the leader. Candidates
// run in separate processes, see [Work]. It requires a clock that the processes share, so it only measures on
// Linux.
func (s *Suite) Failovers(ctx context.Context) ([]FailoverRun, error) {
	if runtime.GOOS != "linux" {
		return nil, nil
	}
	rounds, err := measure.Rounds(s.Plan.Rounds, s.Subjects, "fail-over", func(_ int, subject Subject) (map[string][]FailoverRound, error) {
		return s.failover(ctx, subject)
	})
	if err != nil {
		return nil, err
	}
	var runs []FailoverRun
	for i, subject := range s.Subjects {
		for _, event := range events {
			run := FailoverRun{Subject: subject.Name(), Event: event}
			for _, round := range rounds[i] {
				run.Rounds = append(run.Rounds, round[event]...)
			}
			if len(run.Rounds) > 0 {
				runs = append(runs, run)
				s.Tell("%s, %s", run.Subject, run.describe())
			}
		}
	}
	return runs, nil
}

// describe summarizes the measurements.
func (r FailoverRun) describe() string {
	gap := r.Median(func(r FailoverRound) float64 { return float64(r.Gap) / 1000 })
	switch r.Event {
	case MinorityDown:
		lost := r.sum(func(r FailoverRound) int { return r.Lost })
		return fmt.Sprintf("%s %d times: %d %s lost", r.Event, len(r.Rounds), lost, measure.Plural("term", lost))
	case Stopped:
		return fmt.Sprintf("%s: no leader for %.0f ms, two leaders for %.1f ms; stale writes: %d accepted without fencing, %d rejected and %d accepted with fencing", r.Event, gap,
			r.Median(func(r FailoverRound) float64 { return float64(r.Overlap) / 1000 }), r.sum(func(r FailoverRound) int { return r.Accepted }),
			r.sum(func(r FailoverRound) int { return r.Refused }), r.sum(func(r FailoverRound) int { return r.Admitted }))
	}
	return fmt.Sprintf("%s: no leader for %.1f ms", r.Event, gap)
}

// failover runs one round, and returns the results by event.
func (s *Suite) failover(ctx context.Context, subject Subject) (map[string][]FailoverRound, error) {
	rounds := make(map[string][]FailoverRound)
	return rounds, s.with(ctx, subject, func(e *election) error {
		handlers := map[string]func(context.Context, term) (FailoverRound, error){
			Resigned: e.resign, Killed: e.kill, Stopped: e.stop, MinorityDown: e.loseNodes,
		}
		for _, event := range append(slices.Repeat([]string{Resigned}, s.Plan.Resignations), events[1:]...) {
			if measure.Is[Hoster](subject) && event == MinorityDown {
				continue // a subject with its own servers has only one node
			}
			// By then, the others are waiting for the role. The leader may be at any point between two renewals, which are TTL/3 apart.
			tenure := s.Plan.TTL/3 + rand.N(s.Plan.TTL/3)
			if event == MinorityDown {
				tenure = s.Plan.TTL // so that its lock is stored on all nodes
			}
			old, err := e.leader(ctx, tenure)
			if err != nil {
				return fmt.Errorf("%s: %w", event, err)
			}
			round, err := handlers[event](ctx, old)
			if err != nil {
				return fmt.Errorf("%s: %w", event, err)
			}
			rounds[event] = append(rounds[event], round)
		}
		return nil
	})
}
