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
	Subject     string        `json:"subject"`
	Concurrency int           `json:"concurrency"`
	Handler     float64       `json:"handler_ms"`            // duration of a task; 0 if it does nothing
	Distance    time.Duration `json:"distance_ns,omitempty"` // round-trip time that a proxy adds for the consumer
	Rounds      []DrainRound  `json:"rounds"`
}

// A DrainRound is the result of one round.
type DrainRound struct {
	Tasks     int     `json:"tasks"`
	Seconds   float64 `json:"seconds"`           // time until the server has recorded all tasks as done
	Published float64 `json:"published_per_sec"` // tasks per second of all publishers together
	// Commands counts the commands on the queue's server, including those in scripts, from the first task until the
	// consumer has stopped.
	Commands float64 `json:"commands_per_task"`
	// ServerCPU is the CPU time of the queue's server in the same period as Commands.
	ServerCPU measure.Micros `json:"server_cpu_us_per_task"`
	// Allocs counts the allocations in the consuming process until the last task has run.
	Allocs float64 `json:"allocs_per_task"`
	Twice  int     `json:"ran_more_than_once"` // repeated runs of tasks
}

// PerSecond returns the number of tasks per second.
func (r DrainRound) PerSecond() float64 { return measure.Ratio(float64(r.Tasks), r.Seconds) }

// Median returns the median of a figure over all rounds.
func (r DrainRun) Median(of func(DrainRound) float64) float64 { return measure.Median(r.Rounds, of) }

// A backlog is the workload of a drain.
type backlog struct {
	tasks, concurrency int
	handler, distance  time.Duration
}

func (b backlog) String() string {
	text := fmt.Sprintf("%d at a time that %s", b.concurrency, doing(b.handler))
	if b.distance > 0 {
		text += fmt.Sprintf(", %v away", b.distance)
	}
	return text
}

func (p Plan) backlogs() (all []backlog) {
	for _, handler := range p.Handlers {
		for _, concurrency := range p.Concurrency {
			all = append(all, backlog{tasks: p.tasksOf(handler, concurrency), concurrency: concurrency, handler: handler})
		}
	}
	if d := p.Distant; d.Tasks > 0 {
		all = append(all, backlog{tasks: d.Tasks, concurrency: measure.First(p.Concurrency), handler: d.Handler, distance: d.Distance})
	}
	return all
}

// Drains measures how fast a full queue is processed.
func (s *Suite) Drains(ctx context.Context) ([]DrainRun, error) {
	round := func(b backlog, subject Subject) (DrainRound, error) {
		return with(ctx, s, subject, b.concurrency, func(f *fixture) (DrainRound, error) { return f.drain(ctx, b, subject) })
	}
	return measure.Compare(s.Plan.backlogs(), "drain with %v", s.Subjects, s.Rounds, round, func(b backlog, subject Subject, rounds []DrainRound) DrainRun {
		run := DrainRun{Subject: subject.Name(), Concurrency: b.concurrency, Handler: measure.Milliseconds(b.handler), Distance: b.distance, Rounds: rounds}
		s.Tell("%s, %v: %.0f tasks/s, published %.0f/s, %.1f commands and %.1f allocations a task", run.Subject, b,
			run.Median(DrainRound.PerSecond), run.Median(func(r DrainRound) float64 { return r.Published }),
			run.Median(func(r DrainRound) float64 { return r.Commands }), run.Median(func(r DrainRound) float64 { return r.Allocs }))
		return run
	})
}

// doing describes what tasks do.
func doing(handler time.Duration) string {
	if handler == 0 {
		return "do nothing"
	}
	return "take " + handler.String()
}

// consumer returns the client that drains a backlog. The harness fills and watches the queue without a delay.
func (f *fixture) consumer(ctx context.Context, b backlog, subject Subject) (Client, error) {
	if b.distance == 0 {
		return f.client, nil
	}
	proxy, err := measure.StartDelay(ctx, b.distance, f.Data.Addrs())
	if err != nil {
		return nil, err
	}
	f.started.Add(proxy.Close)
	site := f.site(b.concurrency)
	site.Data = proxy.Addrs[0]
	client, err := subject.OpenQueue(ctx, site)
	if err != nil {
		return nil, err
	}
	f.started.Add(client.Close)
	return client, nil
}

func (f *fixture) drain(ctx context.Context, b backlog, subject Subject) (round DrainRound, err error) {
	consumer, err := f.consumer(ctx, b, subject)
	if err != nil {
		return round, err
	}
	round.Tasks = b.tasks
	began := time.Now()
	if err := f.fill(ctx, round.Tasks, f.Plan.Publishers); err != nil {
		return round, err
	}
	round.Published = measure.Ratio(float64(round.Tasks), time.Since(began).Seconds())
	t := newRunCounter(round.Tasks, b.handler)
	used, err := measure.During(ctx, f.Data, func() error {
		allocated := allocations()
		began = time.Now()
		stop := f.consume(ctx, consumer, t)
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
	round.ServerCPU = measure.MicrosOf(used.CPU) / measure.Micros(round.Tasks)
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
