package taskqueue

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A Consumer runs a Handler on the tasks of a queue, several at a time, and takes over the tasks of dead consumers.
//
// [NewConsumer] makes one; its zero value is not usable. [Consumer.Run] may be called only once. All methods may be called
// from several goroutines. The caller closes the client, after Run has returned.
//
// # Outcomes
//
// One outcome: an attempt is one delivery of a task to a consumer, and the server accepts the outcome of at most one
// attempt. Each script that ends or extends an attempt first compares its consumer and its delivery count with the server's
// list of pending entries. So if a process stalled and its task was taken over, its own outcome is rejected, however late it
// arrives. Retrying, delaying, dead-lettering and acknowledging are each atomic: no task is ever in two places, or in none.
//
// Lost replies do no harm: the outcome is sent again, and the task's visibility timeout is extended in the meantime, so the
// task does not run again as long as the server can be reached within the visibility timeout. A publish is never retried
// implicitly; see [ErrUnknown] and [Dedupe].
//
// # Timing
//
// With visibility timeout V ([WithVisibility], 30 s), reclaim interval R ([WithReclaim], 5 s), MaxDeliveries D (5),
// MaxRetries M (25) and concurrency C:
//
//	a dead consumer's task runs again after      at most V + 1.2 R, if a worker is free (36 s), and otherwise before any new
//	                                             task; after an orderly stop, it joins the end of the queue at once
//	a task that kills its process runs           at most D times for each of its M + 1 tries
//	a crash repeats                              the tasks that the process was working on, at most C, and those whose
//	                                             outcomes were in flight
//	a crash delays by V + 1.2 R                  the tasks it had prefetched: 10 ms of work, at most 256
//	a cut-off worker's context is canceled       after at most 0.99 V, before another consumer can get its task
//	a delayed task is late by                    about a second at most; up to 1.2 R + 7 s if the consumer that moves such
//	                                             tasks has died, and no leader moves them
//	after the server has lost its data           consumers create their groups again, and resume within about 6 s
//	a pause takes effect within                  1.2 R, for R of at least a second: blocking reads return up to 100 ms late
//	commands per second while idle               at most 1 for each consumer, and 4 for the queue with a leader
//
// # Clocks
//
// Clocks of clients do not matter. The server's clock should be correct, because it determines when tasks are due. A wrong
// server clock neither loses a task nor gives it two outcomes. Its effects are:
//
//	set back       a dead consumer's task is taken over after V + 2.4 R, counted from the change; a delayed task that would wait
//	               for longer than its delay restarts the delay; a pause takes effect within 1.2 R + 1 s; a key of Dedupe
//	               lives longer
//	               (TestProveServerClock_StepBackDelaysNoTask)
//	set forward    delayed tasks are due, and keys of Dedupe expire, earlier by as much; live consumers keep their tasks,
//	               unless another consumer starts, or searches for tasks of dead consumers, just then; tasks of dead
//	               consumers wait for up to V + 1.2 R more
//	               (TestProveServerClock_StepForwardRedeliversNoRunningTask)
//	slow or fast   all these times are longer or shorter by as much; the clock must gain less than 1 % (TestProveServerClock_SlowClockRunsNoTaskTwice)
//	was ahead      a schedule whose last run is more than a minute ahead restarts from now, with a warning; the runs that
//	               were added too early are added again (TestCron_RestartsIfLastRunIsFarInFuture)
//
// # Goroutines
//
// [Consumer.Run] uses as many goroutines as its concurrency, and up to seven more. [Maintainer.Run] uses those of its
// Elector, and one more. Both wait for their goroutines before they return.
//
// # Connections
//
// A Consumer waits for tasks on a connection of its own, beside the client's pool: with the options of the client, but
// without its hooks. With a Sentinel client it waits on a connection of the pool instead, because only pooled connections
// follow a failover at once. It also uses the pool if its own connection cannot be opened, for example because the client
// connects through a DialHook. Consumers wait on at most half of a pool; further Consumers poll every 50 ms while their
// queue is empty.
//
// When a server of a Cluster does not reply, this package makes the client reload its slot map, so work continues within
// seconds of the failover.
type Consumer[T any] struct {
	engine *engine
	ran    atomic.Bool
}

// NewConsumer returns a Consumer of a queue. It does no I/O. If settings are invalid, it returns a [*ConfigError] that
// lists all of them.
func NewConsumer[T any](client redis.UniversalClient, queue string, handler Handler[T], opts ...ConsumerOption) (*Consumer[T], error) {
	queue = strings.Clone(queue)
	cfg := configOf(opts, ConsumerOption.applyConsumer)
	if !cfg.hasName {
		cfg.name = uniqueName()
	}
	if cfg.limit > 0 {
		cfg.prefetch = 0 // a prefetched task would use up the group's limit without running
	}
	handlers, handlersErr := newDispatcher(cfg, queue, handler)
	if err := configError(redisscript.CheckClient(client), cfg.validate(queue), handlersErr); err != nil {
		return nil, err
	}
	return &Consumer[T]{engine: newEngine(client, queue, cfg, handlers.handle)}, nil
}

// Name returns the name by which the server knows this consumer; see [WithName].
func (c *Consumer[T]) Name() string { return c.engine.cfg.name }

// Run works on tasks until ctx is canceled. Then it stops fetching, releases the tasks that have not started, waits for the
// handlers, and reports every outcome to the server. The handlers' contexts are canceled after the grace period
// ([WithGrace]), but Run still waits for a handler that does not return. Server errors do not stop Run: it passes them to
// [Hooks.Error], or logs them if that hook is nil, and retries.
//
// Errors: the error of ctx with its cause, joined with an error that counts the outcomes that could not be reported, if any;
// [ErrRunning] for a second call. If the client is closed, Run stops as if ctx were canceled with the cause [redis.ErrClosed].
func (c *Consumer[T]) Run(ctx context.Context) error {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return err
	}
	if c.ran.Swap(true) {
		return ErrRunning
	}
	return c.engine.run(ctx)
}
