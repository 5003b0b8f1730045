package taskqueue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// An engine is the part of a Consumer that does not depend on the type of its tasks. Its goroutines are:
//
//   - fetchLoop, the only goroutine that reads and reclaims entries;
//   - one workLoop for each concurrent task;
//   - settleLoop, which sends outcomes to the server in batches;
//   - moveLoop, which moves delayed tasks, unless another consumer does;
//   - extendLoop, which extends every entry of this process until the server has its outcome;
//   - expiryLoop, which cancels the contexts of tasks that could not be extended in time;
//   - one goroutine that calls hooks, while hook calls are queued.
type engine struct {
	client redis.UniversalClient
	queue  string
	names  names
	member member
	cfg    config
	handle func(ctx context.Context, j *job) error
	// id is random, and distinguishes this process from others that use the same consumer name.
	id string
	// clock keeps counting while the machine is suspended, because other consumers can take over tasks during that time.
	clock clock.Clock

	// stop has the effect of canceling the context of run.
	stop   context.CancelCauseFunc
	jobs   *jobTable
	reader *reader
	// noMover wakes moveLoop when no consumer is moving delayed tasks. Its capacity is 1.
	noMover chan struct{}
	// clockSetBack is true if the server's clock may have been set back, which would make delayed tasks wait too long.
	clockSetBack atomic.Bool
	ready        chan *job
	outcomes     chan outcome
	log          errorLog
	hooks        *hookQueue

	consumerCount consumerCount
}

func newEngine(client redis.UniversalClient, queue string, cfg config, handle func(context.Context, *job) error) *engine {
	keys := namesOf(cfg.prefix, queue)
	m := member{keys.tasks, cfg.group, cfg.name}
	hooks := new(hookQueue)
	cfg.hooks = hooks.wrap(cfg.hooks)
	return &engine{
		client: client, queue: queue, names: keys, member: m, cfg: cfg, handle: handle, id: rand.Text(), clock: clock.System(),
		jobs:     newJobTable(cfg.concurrency, cfg.prefetch),
		reader:   &reader{client: client, member: m, private: true, deadlines: new(deadlineProbe)},
		noMover:  make(chan struct{}, 1),
		ready:    make(chan *job, cfg.concurrency+cfg.prefetch),
		outcomes: make(chan outcome, MaxCount),
		log:      errorLog{queue: queue, calls: hooks},
		hooks:    hooks,
	}
}

// run processes tasks until ctx is canceled. Then it stops fetching, releases the jobs that have not started, waits for the
// running jobs, reports every outcome to the server, and leaves the group.
func (e *engine) run(ctx context.Context) error {
	defer e.hooks.group.Wait()
	ctx, e.stop = context.WithCancelCause(ctx)
	defer e.stop(nil)
	base := context.WithoutCancel(ctx)
	tasks, cancelTasks := context.WithCancelCause(base)
	defer cancelTasks(nil)
	var workers, settler, background sync.WaitGroup
	alive, stop := context.WithCancel(base)
	defer stop()
	// cleanup is the context of the commands of fetchLoop and moveLoop. It outlives ctx by stopTimeout, so that both loops
	// can clean up.
	cleanup, stopCleanup := context.WithCancel(base)
	defer stopCleanup()
	context.AfterFunc(ctx, func() {
		time.AfterFunc(stopTimeout, stopCleanup)
		time.AfterFunc(e.cfg.grace, func() { cancelTasks(ErrStopping) })
	})
	reports, stopReports := context.WithCancel(base)
	defer stopReports()
	flushExpired := make(chan struct{})
	for range e.cfg.concurrency {
		workers.Go(func() { e.workLoop(ctx, tasks, &workers) })
	}
	settler.Go(func() { e.settleLoop(reports, flushExpired) })
	background.Go(func() { e.extendLoop(alive, reports) })
	background.Go(func() { e.expiryLoop(alive) })
	background.Go(func() { e.moveLoop(ctx, cleanup) })

	reachable := e.fetchLoop(ctx, cleanup)
	e.closeReady()
	workers.Wait()
	timer := time.AfterFunc(flushTimeout, func() {
		close(flushExpired)
		stopReports() // also abort a dial in progress, which could outlast flushTimeout
	})
	close(e.outcomes)
	settler.Wait()
	timer.Stop()
	stop()
	background.Wait()
	return errors.Join(layer.ContextError(ctx, "taskqueue"), e.leaveGroup(base, reachable))
}

// stopTimeout is how long a stopping Consumer waits for an unresponsive server. After that, it sends only the commands that
// report outcomes.
const stopTimeout = 2 * time.Second

// flushTimeout is how long a stopping Consumer keeps trying to report outcomes to the server.
const flushTimeout = 4 * time.Second

// closeReady closes the channel of ready jobs, and releases all jobs that no worker has started.
func (e *engine) closeReady() {
	close(e.ready)
	for j := range e.ready { // the workers may still receive too; each job goes to one receiver
		e.release(j)
	}
}

// release returns a job to the stream without running it. An entry for another group is only acknowledged, because returning
// it to the stream would give this group a second copy of the task.
func (e *engine) release(j *job) {
	e.jobs.skip(j)
	if j.forOtherGroup() {
		e.outcomes <- outcome{job: j, action: otherGroup}
		return
	}
	e.outcomes <- outcome{job: j, action: released}
}

// leaveGroup removes the consumer from its group. If outcomes are still unreported or the server is unreachable, the
// consumer stays, and trim.lua removes it later.
func (e *engine) leaveGroup(ctx context.Context, reachable bool) error {
	if left := len(e.jobs.ids()); left > 0 {
		return fmt.Errorf("taskqueue: %q: the outcomes of %d tasks could not be reported to Redis before shutdown, so the tasks will be redelivered", e.queue, left)
	}
	if !reachable {
		return nil
	}
	if e.cfg.hasName {
		e.deleteKey(ctx, e.processKey())
	}
	_, err := run(ctx, e.client, e.member.call(script.Drop))
	if err != nil && !isNoGroup(err) {
		e.reportError("drop", err)
	}
	return nil
}

// deleteKey deletes a key that has a TTL. Errors are ignored, because the key expires anyway.
func (e *engine) deleteKey(ctx context.Context, key string) {
	_, _ = redisscript.Do(ctx, e.client, "del", key)
}

// reportError passes the error of a failed command to Hooks.Error, or logs it if that hook is nil.
func (e *engine) reportError(op string, err error) {
	if e.cfg.hooks.Error == nil {
		e.hooks.add(func() { e.log.consumerFailed(op, err) })
		return
	}
	layer.CallHook(e.cfg.hooks.Error, ErrorEvent{Queue: e.queue, Op: op, Err: err})
}
