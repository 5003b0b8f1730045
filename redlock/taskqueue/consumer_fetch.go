package taskqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorumlock/clock"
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
	leftovers    leftovers
	// backlogged is true if the last fetch suggests that more entries are waiting.
	backlogged bool
	// groupSeen is when the consumer's group was last known to exist, or zero if it never was.
	groupSeen   time.Time
	paused      bool
	duplicates  duplicateConsumerWatch
	serverClock clockWatch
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
	if f.hooks.Len() > maxQueuedHooks {
		room = 0
	}
	now := time.Now()
	switch {
	case f.jobs.stalled(now):
		f.drainReady()
	case !now.Before(f.nextCheck), room > 0 && f.canContinueSearch():
		f.nextCheck = now.Add(f.checkQueue(ctx, room))
		f.checkDuplicateConsumer(now)
	case room == 0:
		f.waitForRoom(ctx, f.checkGroup(ctx, now))
	case f.paused:
		_ = clock.Sleep(ctx, f.nextCheck.Sub(now))
	case f.needsRecovery:
		f.recoverOwn(ctx, room)
	case f.leftovers.suspects || f.leftovers.ownSuspects:
		f.fetchBesideSuspects(ctx, room, now)
	default:
		// The consumer counts a task's visibility timeout from the start of the read, so the read must block for much less
		// than that timeout.
		f.fetch(ctx, room, min(maxReadBlock, f.cfg.visibility/4, f.nextCheck.Sub(now)))
	}
}

// fetch fetches up to room new entries, and waits up to block for the first.
func (f *fetcher) fetch(ctx context.Context, room int, block time.Duration) {
	if f.cfg.limit > 0 {
		f.take(ctx, room, block)
	} else {
		f.read(ctx, room, block, clock.Forever)
	}
}

// checkQueue polls the state that all consumers share: whether the queue is paused, whether a consumer moves delayed tasks,
// and whether a search for tasks of dead consumers is due. If a search is due, this consumer runs it for the whole group, as soon
// as it has room. checkQueue returns the time until the next check.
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
	f.leftovers.entries, f.leftovers.suspects = false, false
	wait := jitter(f.cfg.reclaim, 0)
	switch {
	case f.paused || !f.ownRecovered:
		// Do not reclaim while the queue is paused, or before this consumer has recovered its own entries. Until that
		// recovery is complete, entries from a lost reply could be recovered only by counting an extra delivery.
	case now.nextSearch > 0:
		wait = now.nextSearch
	case f.clock.Now().Before(f.reclaimAfter):
	case room == 0:
		f.leftovers.entries = true
	default:
		wait = cmp.Or(f.search(ctx, room), wait)
		if !f.leftovers.entries && (!f.trimmed || random < f.cfg.reclaim.Seconds()/DefaultHousekeeping.Seconds()) {
			f.trimmed = true
			f.trim()
		}
	}
	if f.backlogged { // if this consumer came late to a search, it would start new tasks before those of a dead consumer
		return wait
	}
	return wait + jitter(f.cfg.reclaim, random) - jitter(f.cfg.reclaim, 0)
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
	f.ttlsChecked, f.unreachable = true, false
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

// waitForRoom waits until a job finishes, ctx is canceled, or the next check of the queue is due, but no longer than most.
func (f *fetcher) waitForRoom(ctx context.Context, most time.Duration) {
	timer := time.NewTimer(min(most, time.Until(f.nextCheck)))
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
	f.failures, f.errorsSinceRead, f.backlogged, f.groupSeen = 0, 0, len(messages) == room, time.Now()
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

// admit registers jobs and passes them to the workers. sent is the time just before the command that fetched them, from
// which their visibility timeout counts.
func (f *fetcher) admit(jobs []*job, sent clock.Instant) {
	for _, j := range f.register(jobs, sent) {
		switch {
		case j.forOtherGroup():
			f.release(j)
		case f.jobs.hasOtherSuspect(j):
			f.jobs.skip(j)
			f.outcomes <- outcome{job: j, action: released, delay: min(f.cfg.reclaim, moveInterval)}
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

// handleError reports a failed command and sleeps for the backoff. If only the consumer's group was missing, it restores the
// group instead.
func (f *fetcher) handleError(ctx context.Context, op string, err error) {
	if isNoGroup(err) {
		if err = f.restoreGroup(ctx); err == nil {
			return
		}
	}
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
