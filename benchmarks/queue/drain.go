package queue

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A DrainRun contains the measurements of one subject that processes a full queue.
type DrainRun struct {
	Subject     string       `json:"subject"`
	Concurrency int          `json:"concurrency"`
	Handler     float64      `json:"handler_ms"` // duration of a task; 0 if it does nothing
	Rounds      []DrainRound `json:"rounds"`
}

// A DrainRound is the result of one round.
type DrainRound struct {
	Tasks     int     `json:"tasks"`
	Seconds   float64 `json:"seconds"`           // time until the server has recorded all tasks as done
	Published float64 `json:"published_per_sec"` // tasks per second of all publishers together
	// Commands counts the commands on the queue's server, including those in scripts, from the first task until the
	// consumer has stopped.
	Commands float64 `json:"commands_per_task"`
	// Allocs counts the allocations in the consuming process until the last task has run.
	Allocs float64 `json:"allocs_per_task"`
	Twice  int     `json:"ran_more_than_once"` // repeated runs of tasks
}

// PerSecond returns the number of tasks per second.
func (r DrainRound) PerSecond() float64 { return measure.Ratio(float64(r.Tasks), r.Seconds) }

// Median returns the median of a figure over all rounds.
func (r DrainRun) Median(of func(DrainRound) float64) float64 { return measure.Median(r.Rounds, of) }

// Drains measures how fast a full queue is processed.
func (s *Suite) Drains(ctx context.Context) ([]DrainRun, error) {
	return measure.All(s.Plan.Handlers, func(handler time.Duration) ([]DrainRun, error) {
		round := func(concurrency int, subject Subject) (DrainRound, error) {
			return with(ctx, s, subject, concurrency, func(f *fixture) (DrainRound, error) { return f.drain(ctx, handler, concurrency) })
		}
		return measure.Compare(s.Plan.Concurrency, "drain with %d", s.Subjects, s.Rounds, round, func(concurrency int, subject Subject, rounds []DrainRound) DrainRun {
			run := DrainRun{Subject: subject.Name(), Concurrency: concurrency, Handler: measure.Milliseconds(handler), Rounds: rounds}
			s.Tell("%s, %d at a time that %s: %.0f tasks/s, published %.0f/s, %.1f commands and %.1f allocations a task", run.Subject,
				concurrency, doing(handler), run.Median(DrainRound.PerSecond), run.Median(func(r DrainRound) float64 { return r.Published }),
				run.Median(func(r DrainRound) float64 { return r.Commands }), run.Median(func(r DrainRound) float64 { return r.Allocs }))
			return run
		})
	})
}

// doing describes what tasks do.
func doing(handler time.Duration) string {
	if handler == 0 {
		return "do nothing"
	}
	return "take " + handler.String()
}

func (f *fixture) drain(ctx context.Context, handler time.Duration, concurrency int) (round DrainRound, err error) {
	round.Tasks = f.Plan.tasksOf(handler, concurrency)
	began := time.Now()
	if err := f.fill(ctx, round.Tasks, f.Plan.Publishers); err != nil {
		return round, err
	}
	round.Published = measure.Ratio(float64(round.Tasks), time.Since(began).Seconds())
	t := newRunCounter(round.Tasks, handler)
	used, err := measure.During(ctx, f.Data, func() error {
		allocated := allocations()
		began = time.Now()
		stop := f.consume(ctx, f.client, t)
		if err := measure.Until(ctx, waitLimit, t.complete); err != nil {
			return fmt.Errorf("%d of %d tasks ran: %w", t.distinct.Load(), round.Tasks, err)
		}
		round.Allocs = measure.Ratio(float64(allocations()-allocated), float64(round.Tasks))
		if err := f.awaitSettled(ctx, waitLimit); err != nil {
			return err
		}
		round.Seconds = time.Since(began).Seconds()
		return stop()
	})
	round.Commands, round.Twice = measure.Ratio(float64(used.Commands), float64(round.Tasks)), t.twice()
	return round, err
}

// allocations returns the number of allocations in this process so far.
func allocations() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Mallocs
}

// A runCounter counts how often each published task has run.
type runCounter struct {
	takes         time.Duration // duration of each run
	runs          []atomic.Int32
	first         []time.Time // when each task first ran; read it only after complete returns true
	all, distinct atomic.Int64
}

func newRunCounter(tasks int, takes time.Duration) *runCounter {
	return &runCounter{takes: takes, runs: make([]atomic.Int32, tasks), first: make([]time.Time, tasks)}
}

// handle runs a task.
func (t *runCounter) handle(_ context.Context, payload string) error {
	time.Sleep(t.takes)
	n, err := strconv.Atoi(payload)
	if err != nil {
		return err
	}
	if n < 1 || n > len(t.runs) {
		return fmt.Errorf("task %d was never published", n)
	}
	t.all.Add(1)
	if t.runs[n-1].Add(1) == 1 {
		t.first[n-1] = time.Now()
		t.distinct.Add(1)
	}
	return nil
}

// complete reports whether each task has run.
func (t *runCounter) complete() bool { return t.distinct.Load() == int64(len(t.runs)) }

// twice returns the number of repeated runs of all tasks.
func (t *runCounter) twice() int { return int(t.all.Load() - t.distinct.Load()) }
