package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// A maintainerTerm is the state of a Maintainer during one term.
type maintainerTerm struct {
	promoter
	cfg      maintainerConfig
	memory   *tickMemory
	watchdog *watchdog
	// started is when the work of this term began, by the clock of this machine.
	started time.Time
	// nextTrim is when the next housekeeping is due.
	nextTrim  time.Time
	schedules []*activeSchedule
	// recorded is true while the server has the record of all schedules: from syncSchedules until the server loses its data.
	recorded bool
	clock    serverClock
}

func (m *Maintainer) newTerm(token uint64) *maintainerTerm {
	m.memory.beginTerm()
	t := &maintainerTerm{cfg: m.cfg, memory: m.memory, watchdog: newWatchdog(), started: time.Now()}
	t.promoter = promoter{fencedClient: fencedClient{m.client, m.names, token}, progress: t.watchdog.progress}
	t.repairer.onLost = (&errorLog{queue: m.queue}).indexLost
	for _, c := range m.cfg.crons {
		t.schedules = append(t.schedules, &activeSchedule{cronTask: c})
	}
	return t
}

// work maintains the queue until ctx is canceled or a newer leader has acted.
func (t *maintainerTerm) work(ctx context.Context) error {
	defer func() {
		for _, c := range t.schedules {
			c.logDropped(true)
		}
	}()
	for {
		t.watchdog.progress()
		wait, err := t.runDue(ctx)
		if ctx.Err() != nil {
			return layer.ContextError(ctx, "taskqueue")
		}
		if err != nil {
			usercode.Func{Name: "taskqueue: the function of WithMaintainerError"}.Notify(func() { t.cfg.onError(err) })
		}
		if errors.Is(err, ErrStale) {
			return err
		}
		if isClientClosed(ctx, t.client, err) {
			return errClientClosed
		}
		t.watchdog.endRound(err)
		_ = clock.Sleep(ctx, wait)
	}
}

// runDue does all work that is due, and returns how long to wait until the next call. After an error it waits a full
// tick, to spare the server, but no longer than allows several retries before the leader steps down.
func (t *maintainerTerm) runDue(ctx context.Context) (time.Duration, error) {
	_, err := t.promote(ctx, ctx)
	if err == nil {
		err = t.addTicks(ctx)
	}
	// Trim even if the server refused to add tasks: the server may be out of memory, and trimming frees some.
	if err == nil || isCodecError(err) || isServerError(err) {
		err = errors.Join(err, t.trim(ctx))
	}
	if err != nil {
		return min(t.cfg.tick, stepDownAfter/10), err
	}
	return max(time.Until(t.nextDue()), 0), nil
}

// nextDue returns when runDue has work again: at the next poll, delayed task or scheduled tick, whichever comes first.
func (t *maintainerTerm) nextDue() time.Time {
	next := time.Now().Add(t.cfg.tick)
	if due := t.firstDue; !due.IsZero() && due.Before(next) {
		next = due
	}
	for _, c := range t.schedules {
		if wait, ok := c.untilNext(t.clock.now()); ok && wait < time.Until(next) {
			next = time.Now().Add(wait)
		}
	}
	return next
}

// trim runs the housekeeping when it is due.
func (t *maintainerTerm) trim(ctx context.Context) error {
	now := time.Now()
	if now.Before(t.nextTrim) {
		return nil
	}
	oldestDead, mostDead := "", ""
	if t.cfg.retainFor > 0 {
		server, err := t.client.Time(ctx).Result()
		if err != nil {
			return commandError("read the server time for", t.names.dead, err)
		}
		oldestDead = fmt.Sprint(server.Add(-t.cfg.retainFor).UnixMilli())
	}
	if t.cfg.retainMax > 0 {
		mostDead = fmt.Sprint(t.cfg.retainMax)
	}
	n, err := t.run(ctx, 3, script.Trim, []string{t.names.tasks, t.names.dead}, idleConsumerAge.Milliseconds(), oldestDead, mostDead)
	if err != nil {
		return err
	}
	if max(n[0], n[2]) < manyTrimmed {
		t.nextTrim = now.Add(t.cfg.housekeeping)
	}
	return nil
}
