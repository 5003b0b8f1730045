package queue

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A PacedRun contains the measurements of one subject to which tasks are published at a constant rate.
type PacedRun struct {
	Subject string               `json:"subject"`
	Rate    int                  `json:"rate"`
	Latency measure.Distribution `json:"latency"` // from before the publish to the start of the handler
	// Idle and Locks are the commands per second on the queue's server and on all lock nodes while nothing is
	// published.
	Idle  float64 `json:"idle_commands_per_sec"`
	Locks float64 `json:"idle_lock_commands_per_sec"`
}

// Paced measures how long a task waits in an idle queue, and the load of the queue on its server while there are
// no tasks.
func (s *Suite) Paced(ctx context.Context) ([]PacedRun, error) {
	return each(ctx, s, s.Plan.Rates, "%d tasks a second", s.Subjects, measure.First(s.Plan.Concurrency), (*fixture).paced)
}

func (f *fixture) paced(ctx context.Context, rate int, subject Subject) (run PacedRun, err error) {
	plan := f.Plan
	published := make([]time.Time, max(int(plan.For.Seconds()*float64(rate)), 1))
	warmUp := len(published) // one more task
	t := newRunCounter(warmUp+1, 0)
	f.consume(ctx, f.client, t)
	if err := f.publishAndWait(ctx, t, warmUp); err != nil {
		return run, err
	}
	pace := time.NewTicker(time.Second / time.Duration(rate))
	defer pace.Stop()
	for task := range published {
		<-pace.C
		published[task] = time.Now()
		if err := f.publish(ctx, task); err != nil {
			return run, err
		}
	}
	if err := measure.Until(ctx, waitLimit, t.complete); err != nil {
		return run, err
	}
	waits := measure.NewHistogram()
	for task, at := range published {
		waits.Note(t.first[task].Sub(at))
	}
	// Nothing is published any more.
	data, locks, err := f.During(ctx, func() error { return measure.Sleep(ctx, plan.Idle) })
	if err != nil {
		return run, err
	}
	run = PacedRun{
		Subject: subject.Name(), Rate: rate, Latency: waits.Distribution(),
		Idle: measure.Ratio(float64(data.Commands), plan.Idle.Seconds()), Locks: measure.Ratio(float64(locks.Commands), plan.Idle.Seconds()),
	}
	f.Tell("%s, %d tasks a second: p50 %.2f ms, p99 %.2f ms; idle %.1f commands a second", run.Subject, rate,
		float64(run.Latency.P50)/1000, float64(run.Latency.P99)/1000, run.Idle)
	return run, nil
}
