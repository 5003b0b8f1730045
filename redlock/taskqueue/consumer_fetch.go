package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

const (
	// maxReadBlock is the longest blocking read. With the default settings, one such read covers the whole time between two
	// searches for tasks of dead consumers.
	maxReadBlock = 6 * time.Second
	// minErrorBackoff and maxErrorBackoff bound the backoff after a failed command.
	minErrorBackoff = 20 * time.Millisecond
	maxErrorBackoff = time.Second
	// suspectDeliveries is the delivery count from which a task is a suspect: two consumers have died while they had the
	// task, so it may be what crashes them.
	suspectDeliveries = 3
)

// A fetcher is the state of fetchLoop.
type fetcher struct {
	*engine
	// base is the context for commands. It is canceled stopTimeout after the context of Run.
	base context.Context
	// nextCheck is when to call checkQueue next.
	nextCheck time.Time
	// needsRecovery is true at startup and after an error, when the server may have delivered entries that this consumer
	// never received.
	needsRecovery bool
	// ownRecovered is true once the pending entries of an earlier process with the same consumer name have been taken over.
	ownRecovered bool
	paused       bool
	duplicates   duplicateConsumerWatch
	serverClock  clockWatch
	// ttlsChecked is false if the next queueState must check for keys whose TTL is too long because the server's clock was
	// set back.
	ttlsChecked bool
	trimmed     bool
	// reclaimAfter is when reclaiming may resume after the server's clock was set forward. Until then, the server reports
	// idle times that are too long, and live consumers seem dead.
	reclaimAfter clock.Instant
	// backoff computes the sleep after a failed command.
	backoff backoff
	// failures counts consecutive failed commands.
	failures int
	// errorsSinceRead counts failed commands since new entries were last read, and determines the backoff. Unlike failures,
	// it is not reset when other commands succeed, because a server that rejects reads, such as a replica, may still accept
	// those commands.
	errorsSinceRead int
	// unreachable is true if the last failed command got no reply from the server.
	unreachable bool
}

// fetchLoop fetches entries until ctx is canceled, and reports whether the server was reachable at the end. base is the
// context for its Redis commands.
func (e *engine) fetchLoop(ctx, base context.Context) (reachable bool) {
	defer e.reader.close()
	defer e.reader.interruptOn(ctx, base)()
	f := &fetcher{engine: e, base: base, nextCheck: time.Now(), needsRecovery: true, backoff: backoff{minErrorBackoff, maxErrorBackoff}}
	for ctx.Err() == nil {
		f.step(ctx)
	}
	f.returnPermit()
	return f.failures == 0 || !f.unreachable
}

// step runs one iteration of fetchLoop: it releases stalled jobs, waits, checks the queue, or fetches entries.
func (f *fetcher) step(ctx context.Context) {
	room := f.jobs.capacity()
	if room > 1 { // halve the batch for each failure: a reply may have been too large to arrive in time
		room = max(1, room>>min(f.failures, 16))
	}
	now := time.Now()
	switch {
	case f.jobs.stalled(now):
		f.drainReady()
	case room == 0, f.hooks.Len() > maxQueuedHooks:
		f.waitForRoom(ctx)
	case !now.Before(f.nextCheck):
		f.nextCheck = now.Add(f.checkQueue(ctx, room))
		f.checkDuplicateConsumer(now)
	case f.paused:
		_ = clock.Sleep(ctx, f.nextCheck.Sub(now))
	case f.needsRecovery:
		f.needsRecovery = !f.reclaimPending(ctx, room, f.member.consumer)
		if !f.needsRecovery && !f.ownRecovered {
			f.ownRecovered, f.nextCheck = true, now
			f.join()
		}
	default:
		// The consumer counts a task's visibility timeout from the start of the read, so the read must block for much less
		// than that timeout.
		block := min(maxReadBlock, f.cfg.visibility/4, f.nextCheck.Sub(now))
		if f.cfg.limit > 0 {
			f.take(ctx, room, block)
		} else {
			f.read(ctx, room, block, clock.Forever)
		}
	}
}

// join adds this consumer to its group, so that an idle consumer is visible. Before Redis 7.2, the server adds a consumer
// only when it delivers a task. Errors are ignored: the first delivery adds the consumer, and if the error persists, the
// next command reports it.
func (f *fetcher) join() {
	m := f.member
	if makeGroup(f.base, f.client, m) == nil {
		f.client.XGroupCreateConsumer(f.base, m.stream, m.group, m.consumer)
	}
}

// checkQueue polls the state that all consumers share: whether the queue is paused, whether a consumer moves delayed tasks,
// and whether a search for tasks of dead consumers is due. If a search is due, this consumer runs it for the whole group.
// checkQueue returns the time until the next check.
func (f *fetcher) checkQueue(ctx context.Context, room int) time.Duration {
	random := rand.Float64()
	now, err := f.queueState()
	if err != nil {
		f.handleError(ctx, "read", err)
		now = queueState{paused: f.paused, hasMover: true}
	}
	f.paused = now.paused
	if !now.hasMover {
		select {
		case f.noMover <- struct{}{}:
		default:
		}
	}
	switch {
	case f.paused || !f.ownRecovered:
		// Do not reclaim while the queue is paused, or before this consumer has recovered its own entries. Until that
		// recovery is complete, entries from a lost reply could be recovered only by counting an extra delivery.
	case now.nextSearch > 0:
		return now.nextSearch + jitter(f.cfg.reclaim, random) - jitter(f.cfg.reclaim, 0)
	case f.clock.Now().Before(f.reclaimAfter):
	default:
		f.reclaimPending(ctx, room, "")
		if !f.trimmed || random < f.cfg.reclaim.Seconds()/DefaultHousekeeping.Seconds() {
			f.trimmed = true
			f.trim()
		}
	}
	return jitter(f.cfg.reclaim, random)
}

// trim deletes entries that all groups have finished, and removes dead consumers from their groups. A consumer trims after
// its first search for tasks of dead consumers, and after a random fraction of its later searches. Only one consumer
// searches at a time, so the queue is trimmed about once per DefaultHousekeeping. Errors are ignored, because a later trim
// does the same work.
func (f *fetcher) trim() {
	c := fencedClient{client: f.client, names: f.names}
	for more := true; more; {
		n, err := c.run(f.base, 3, script.Trim, []string{f.names.tasks, f.names.dead}, idleConsumerAge.Milliseconds(), "", "")
		more = err == nil && n[0] >= manyTrimmed
	}
}

// manyTrimmed is a threshold: if trim.lua deletes at least this many entries, more may be left for another call.
const manyTrimmed = 5000

// A queueState is the state that all consumers of a queue share.
type queueState struct {
	paused bool
	// hasMover is true if a consumer is moving delayed tasks.
	hasMover bool
	// nextSearch is the time until the next search for tasks of dead consumers is due.
	nextSearch time.Duration
}

// queueState reads the shared state from the server. It also detects whether the server's clock was set forward or back.
func (f *fetcher) queueState() (queueState, error) {
	maybeBack := 0
	if !f.ttlsChecked {
		maybeBack = 1
	}
	sent := f.clock.Now()
	raw, err := run(f.base, f.client, redisscript.Call{
		Script: script.State, Keys: []string{f.names.paused, f.names.mover, f.searchKey()},
		Args: []any{moverTTL.Milliseconds(), f.cfg.reclaim.Milliseconds(), maybeBack},
	})
	if err != nil {
		return queueState{}, err
	}
	n, ok := listOf[int64](raw)
	if !ok || len(n) != 4 {
		return queueState{}, replyError("state", raw)
	}
	f.ttlsChecked = true
	step := f.serverClock.step(time.UnixMilli(n[3]), sent, f.clock.Now())
	if step > f.cfg.visibility/4 {
		f.reclaimAfter = f.clock.Now().Add(f.cfg.visibility)
	} else if step < -time.Second {
		f.clockSetBack.Store(true)
		f.ttlsChecked = false
	}
	return queueState{paused: n[0] != 0, hasMover: n[1] != 0, nextSearch: time.Duration(n[2]) * time.Millisecond}, nil
}

// searchKey returns the key that exists until the next search for tasks of dead consumers is due. Consumers share the key if
// they have the same group, visibility timeout and reclaim interval.
func (e *engine) searchKey() string {
	return fmt.Sprint(e.names.search, e.cfg.group, ":", e.cfg.visibility, ":", e.cfg.reclaim)
}

// waitForRoom waits until a job finishes, ctx is canceled, or it is time to check for stalled jobs.
func (f *fetcher) waitForRoom(ctx context.Context) {
	timer := time.NewTimer(stallAfter)
	defer timer.Stop()
	select {
	case <-f.jobs.changed:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// drainReady releases the jobs that no worker has started, so that other consumers can take them.
func (f *fetcher) drainReady() {
	for {
		select {
		case j := <-f.ready:
			f.release(j)
		default:
			return
		}
	}
}

// read fetches new entries and passes them to the workers. permitted is when the consumer's permit under WithLimit expires:
// entries that arrive later are released instead.
func (f *fetcher) read(ctx context.Context, room int, block time.Duration, permitted clock.Instant) {
	sent := f.clock.Now()
	messages, err := f.reader.read(f.base, int64(room), block)
	if err != nil {
		f.handleError(ctx, "read", err)
		return
	}
	f.failures, f.errorsSinceRead = 0, 0
	jobs := make([]*job, 0, len(messages))
	for _, m := range messages {
		jobs = append(jobs, newJob(f.member.attempt(m.ID, 1), m.Values))
	}
	if f.clock.Now().Before(permitted) {
		f.admit(jobs, sent)
		return
	}
	for _, j := range f.register(jobs, sent) {
		f.release(j)
	}
}

// reclaimPending takes over pending entries that no consumer works on: the entries of the consumer named holder, or of all
// consumers if holder is "". It reports whether it has examined all pending entries.
func (f *fetcher) reclaimPending(ctx context.Context, room int, holder string) bool {
	c := reclaimCall{
		ReclaimArgs: ReclaimArgs{
			Stream: f.member.stream, Group: f.member.group, Consumer: f.member.consumer, DeadStream: f.names.dead,
			Visibility: f.cfg.visibility, Count: int64(room), MaxDeliveries: int64(f.cfg.maxDeliveries),
		},
		suspectDeliveries: suspectDeliveries, maxSuspects: f.jobs.suspectCapacity(), from: holder, exclude: f.jobs.ids(),
	}
	if holder != "" {
		c.Visibility, c.sameDelivery = 0, f.ownRecovered
	} else {
		c.searchKey, c.searchTTL = f.searchKey(), jitter(f.cfg.reclaim, 0)
	}
	for {
		sent := f.clock.Now()
		reply, err := c.run(f.base, f.client)
		if err != nil {
			f.handleError(ctx, "reclaim", err)
			return false
		}
		f.failures = 0
		f.reportReclaimed(reply)
		for _, j := range reply.jobs {
			c.exclude = append(c.exclude, j.attempt.ID)
		}
		f.admit(reply.jobs, sent)
		c.Count -= int64(len(reply.jobs))
		c.maxSuspects = f.jobs.suspectCapacity()
		if c.Cursor = reply.Cursor; c.Cursor == "" || c.Count <= 0 || ctx.Err() != nil {
			return c.Cursor == "" && c.Count > 0
		}
	}
}

// reportReclaimed calls the hooks for the dead letters, deleted entries and reclaimed tasks in a reply of reclaim.lua.
func (f *fetcher) reportReclaimed(reply reclaimReply) {
	for i, a := range reply.DeadLettered {
		task := reply.deadTasks[i]
		if f.cfg.hooks.Poisoned == nil {
			f.log.deadLetter(errors.New("the maximum number of deliveries was reached: each consumer crashed or stalled while it had the task"),
				"task", task, "entry", a.ID)
		}
		layer.CallHook(f.cfg.hooks.Poisoned, PoisonedEvent{Task: task, Attempt: a})
	}
	for _, id := range reply.Deleted {
		layer.CallHook(f.cfg.hooks.Deleted, DeletedEvent{Stream: f.member.stream, ID: id})
	}
	for _, j := range reply.jobs {
		layer.CallHook(f.cfg.hooks.Reclaimed, ReclaimedEvent{Task: j.taskID(), Attempt: j.attempt})
	}
	if len(reply.jobs) > 0 && f.cfg.hooks.Reclaimed != nil {
		f.hooks.Flush(min(callbacks.Patience, f.cfg.visibility/10)) // so that a quick hook runs before the handlers
	}
}

// admit registers jobs and passes them to the workers. sent is the time just before the command that fetched them, from
// which their visibility timeout counts.
func (f *fetcher) admit(jobs []*job, sent clock.Instant) {
	for _, j := range f.register(jobs, sent) {
		switch {
		case j.forOtherGroup():
			f.release(j)
		case f.jobs.hasOtherSuspect(j):
			f.jobs.skip(j)
			f.outcomes <- outcome{job: j, action: released, delay: min(f.cfg.reclaim, DefaultReclaim)}
		default:
			f.ready <- j
		}
	}
}

// register adds jobs to the job table, and returns the jobs that were not in the table before.
func (f *fetcher) register(jobs []*job, sent clock.Instant) []*job {
	until := f.exclusiveUntil(sent)
	for _, j := range jobs {
		j.until = until
	}
	return f.jobs.add(jobs)
}

// handleError reports a failed command and sleeps for the backoff.
func (f *fetcher) handleError(ctx context.Context, op string, err error) {
	if isClientClosed(ctx, f.client, err) {
		f.stop(errClientClosed)
	}
	// Without Hooks.Error, a lost reply is logged only if the previous command failed too. A single lost reply may only mean
	// that a server or a proxy closed an idle connection.
	if f.cfg.hooks.Error != nil || f.failures > 0 || !errors.Is(err, ErrUnknown) {
		f.reportError(op, err)
	}
	f.needsRecovery, f.unreachable = true, !isServerError(err)
	f.failures++
	f.errorsSinceRead++
	_ = clock.Sleep(ctx, f.backoff.delay(f.errorsSinceRead, 1))
}
