// Package queue measures task queues. A [Subject] is a queue implementation under test.
package queue

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A Subject is a kind of task queue that can be measured.
type Subject interface {
	// Name is short and unique among queues. It labels table rows and chart lines.
	Name() string
	// About describes the version and the settings.
	About() string
	// OpenQueue opens a client, as one process would. ctx only limits the opening.
	OpenQueue(ctx context.Context, site Site) (Client, error)
}

// A Site contains the addresses of the servers, and the number of tasks that a process handles concurrently.
type Site struct {
	Data        string   // host:port of the server that stores the queue
	Locks       []string // addresses of the lock nodes, for queues that elect a maintainer
	Concurrency int
}

// A Recovering is a Subject that handles failures. Its methods let the benchmark inject those failures. Other queues are
// not measured with failures.
type Recovering interface {
	Subject
	// Acknowledges reports whether a command from a client tells the server that a single task is done.
	Acknowledges(command faultproxy.Command) bool
	// PublishMalformed adds an entry that no client of the queue would write, and that none can decode.
	PublishMalformed(ctx context.Context, data *redis.Client) error
}

// A Client is a queue as one process uses it.
type Client interface {
	// Publish adds a task. It is called from several goroutines.
	Publish(ctx context.Context, payload string) error
	// Consume handles tasks until ctx ends, and returns once all handlers have returned. It is called once.
	Consume(ctx context.Context, handle func(ctx context.Context, payload string) error) error
	// Left returns the number of tasks whose outcome the server does not know. It may not include tasks that were never
	// delivered.
	Left(ctx context.Context) (int64, error)
	Close() error
}

// A Suite measures queues.
type Suite struct {
	Subjects []Subject
	Plan     Plan
	Rounds   int // rounds of the drain scenario
	Tell     func(format string, args ...any)
}

// A Plan configures the measurements of queues.
type Plan struct {
	Nodes       int             `json:"nodes"`       // lock nodes
	Tasks       int             `json:"tasks"`       // tasks in a drain whose handlers do nothing
	Handlers    []time.Duration `json:"handlers_ns"` // durations of the handlers in drains
	Busy        time.Duration   `json:"busy_ns"`     // for handlers that take time: how long a drain keeps each worker busy
	Concurrency []int           `json:"concurrency"` // worker counts for drains; all other measurements use the first count
	Distant     DistantPlan     `json:"distant"`
	Publishers  int             `json:"publishers"`
	Rates       []int           `json:"rates"` // published tasks per second
	For         time.Duration   `json:"for_ns"`
	Idle        time.Duration   `json:"idle_ns"`
	Killed      KilledPlan      `json:"killed"`
	Lost        time.Duration   `json:"lost_ns"` // maximum wait for the outcome of a task whose acknowledgement was lost
	Malformed   MalformedPlan   `json:"malformed"`
}

// tasksOf returns the number of tasks in a drain. If handlers take time, it is at most a fifth of Tasks.
func (p Plan) tasksOf(handler time.Duration, concurrency int) int {
	if handler == 0 {
		return p.Tasks
	}
	return max(min(concurrency*int(p.Busy/handler), p.Tasks/5), 1)
}

// A DistantPlan configures one more drain, whose consumer has a round-trip time of Distance to the queue's server. It has
// Tasks that take Handler each. Without Tasks, it is not measured.
type DistantPlan struct {
	Distance time.Duration `json:"distance_ns"`
	Handler  time.Duration `json:"handler_ns"`
	Tasks    int           `json:"tasks"`
}

// A KilledPlan configures the measurement of a process that is killed while it has Tasks. Limit is how long to wait
// until other processes have done them.
type KilledPlan struct {
	Tasks int           `json:"tasks"`
	Limit time.Duration `json:"limit_ns"`
}

// A MalformedPlan configures the measurement of a malformed entry in the middle of Tasks. Limit is how long a process
// with one worker may take for them.
type MalformedPlan struct {
	Tasks int           `json:"tasks"`
	Limit time.Duration `json:"limit_ns"`
}

// Results are the measurements of queues.
type Results struct {
	Subjects   []measure.Entry `json:"subjects"`
	Drains     []DrainRun      `json:"drains"`
	Paced      []PacedRun      `json:"paced"`
	Recoveries []RecoveryRun   `json:"recoveries"`
	Lost       []LostRun       `json:"lost_acknowledgements"`
	Malformed  []MalformedRun  `json:"malformed"`
}
