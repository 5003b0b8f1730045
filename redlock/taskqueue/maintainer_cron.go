package taskqueue

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// A cronTask is a schedule from WithCron, together with the task that it adds at each tick.
type cronTask struct {
	name     string
	queue    string
	schedule Schedule
	encode   func(tick time.Time) (string, error)
	// kind holds the name and value of the entry's kind field, or nil if the task has no kind.
	kind []any
	// bind creates encode once all options are known.
	bind func(cfg config) (func(time.Time) (string, error), error)
	err  error
	// late rate-limits the warning that missed ticks were added.
	late *notice.Notice
	// restarted rate-limits the warning that an existing schedule starts again from now.
	restarted *notice.Notice
}

// WithCron adds a task at each tick of a schedule, exactly once, even if the leader changes. The argument task is a function
// that returns the task to add.
//
// The name identifies the schedule: a new leader continues after the last tick stored under this name, and adds those that
// were missed. If one late run is enough however many ticks were missed, as for most tasks, set [WithCatchUp] to 1. A
// schedule that is new, has changed, or was absent under the previous leader starts now, without catching up. Dropped ticks are
// logged, and so is a schedule that the leader lacks. If the server loses its data, the leader restores the last ticks from memory.
//
// If the server goes back to older data, as in a failover, a tick can be added again. Its [Task.ID] is then the same, because it
// depends only on the queue, its prefix, the name and the tick.
//
// Each task has two headers: cron, the name, and tick, the time in RFC 3339 format. Ticks follow the server's clock.
// Default: no schedules.
func WithCron[T any](name string, schedule Schedule, task func(tick time.Time) T) MaintainerOption {
	name = strings.Clone(name)
	return option(func(c *config) {
		c.maintainer.crons = append(c.maintainer.crons, cronTask{name: name, schedule: schedule, bind: func(cfg config) (func(time.Time) (string, error), error) {
			codec := withWarnings(codecOf[T](cfg.codecs), "schedule", name)
			if task == nil {
				return nil, errors.New("the task function of a schedule is nil")
			}
			return func(tick time.Time) (string, error) {
				var data []byte
				payload := task(tick)
				err := userCodec.Call(func() (err error) {
					data, err = codec.Marshal(payload)
					return err
				})
				return string(data), err
			}, nil
		}})
	})
}

// WithCronKind sets the kind of the tasks that one schedule adds. Default: the kind from [WithKind], which applies to all
// schedules.
func WithCronKind(schedule, kind string) MaintainerOption {
	schedule, kind = strings.Clone(schedule), strings.Clone(kind)
	return option(func(c *config) { c.cronKinds[schedule] = kind })
}

// prepare sets the fields of c that depend on other options, such as the codec and the kind. It stores any error in c.err.
func (c *cronTask) prepare(cfg config, queue string) {
	c.encode, c.err = c.bind(cfg)
	kind, own := cfg.cronKinds[c.name]
	if !own {
		kind = cfg.taskKind()
	}
	c.queue, c.kind, c.late, c.restarted = queue, kindFields(kind), new(notice.Notice), new(notice.Notice)
	c.err = errors.Join(c.err, checkKind(kind))
}

// validateCronKinds returns an error for each kind that is set for a schedule that does not exist.
func (c config) validateCronKinds() error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(c.cronKinds)) {
		if !slices.ContainsFunc(c.maintainer.crons, func(each cronTask) bool { return each.name == name }) {
			errs = append(errs, fmt.Errorf("kind %.64q is for schedule %.64q, which does not exist", c.cronKinds[name], name))
		}
	}
	return errors.Join(errs...)
}

func (c *cronTask) validate() error {
	errs := []error{checkKey("name of the schedule", c.name), c.err}
	if c.schedule == nil {
		errs = append(errs, errors.New("the schedule is nil"))
	}
	if every, is := c.schedule.(interval); is {
		errs = append(errs, every.validate())
	}
	return errors.Join(errs...)
}

// An activeSchedule is a cronTask together with its progress, as known to the current leader.
type activeSchedule struct {
	cronTask
	// last is the last tick that was added, by the server's clock.
	last time.Time
	// notBefore limits catching up: missed ticks that are earlier than notBefore are skipped.
	notBefore time.Time
	dropped   droppedTicks
}

// setLast sets c.last to the last tick that the server has recorded, or to c.notBefore if that is later.
func (c *activeSchedule) setLast(last time.Time) {
	if c.last = last; last.Before(c.notBefore) {
		c.last = c.notBefore
	}
}

// untilNext returns the time until the next tick, and false if there is none.
func (c *activeSchedule) untilNext(now time.Time) (wait time.Duration, ok bool) {
	next := nextTick(c.schedule, c.last)
	return next.Sub(now), !next.IsZero()
}

// A serverClock derives the server's time from its last reply and the time elapsed since. So the wall clock of this
// machine does not matter, and a change of the server's clock is noticed with the next reply.
type serverClock struct{ time, received time.Time }

func (c serverClock) now() time.Time { return c.at(time.Now()) }

// at converts a time of this machine to the server's clock.
func (c serverClock) at(local time.Time) time.Time { return c.time.Add(local.Sub(c.received)) }

// setClock sets t.clock from the time in a reply, in Unix milliseconds. That time is slightly old when the reply arrives. So t.clock
// lags behind the server, and never requests a tick early.
func (t *maintainerTerm) setClock(now int64) {
	t.clock = serverClock{time: time.UnixMilli(min(now, lastSecond*1000)), received: time.Now()}
}

// clockRefreshTicks is the number of WithTick intervals after which a Maintainer reads the server's time again.
const clockRefreshTicks = 10

// addTicks adds the tasks of all schedules that are due.
func (t *maintainerTerm) addTicks(ctx context.Context) error {
	if t.recorded && len(t.schedules) > 0 && time.Since(t.clock.received) > clockRefreshTicks*t.cfg.tick {
		if err := t.readLastTick(ctx, t.schedules[0]); err != nil {
			return err
		}
	}
	if !t.recorded {
		if err := t.syncSchedules(ctx); err != nil {
			return err
		}
	}
	var codecErrs []error // tasks that cannot be encoded do not stop the other schedules
	for _, c := range t.schedules {
		err := t.catchUp(ctx, c)
		if err != nil && !isCodecError(err) {
			return errors.Join(append(codecErrs, err)...)
		}
		codecErrs = append(codecErrs, err)
	}
	return errors.Join(codecErrs...)
}

// syncSchedules records the schedules on the server, and reads their last ticks. It runs at the start of a term, and again after the
// server has lost its data, so that the next leader also finds the schedules whose next tick is far away.
func (t *maintainerTerm) syncSchedules(ctx context.Context) error {
	var args []any
	for _, c := range t.schedules {
		args = append(args, c.name, digest(c.schedule))
		t.watchdog.progress()
	}
	reply, err := t.run(ctx, 1+len(t.schedules), script.Schedules, []string{t.names.cron, t.names.schedules}, args...)
	if err != nil {
		return err
	}
	t.setClock(reply[0])
	for i, c := range t.schedules {
		switch discarded := reply[1+i]; {
		case discarded < 0:
			c.restarted.Warn(fmt.Sprintf("taskqueue: schedule %s of queue %s has changed since the last leader, so it restarts from now: if nobody has "+
				"changed it, the leaders' machines have different time zones", c.name, c.queue))
		case discarded > 0:
			c.drop(time.UnixMilli(discarded), time.UnixMilli(reply[0]), droppedAbsent)
		}
	}
	for _, c := range t.schedules {
		starts := c.last.IsZero()
		if err := t.readLastTick(ctx, c); err != nil {
			return err
		}
		if starts && t.cfg.catchUp == 0 {
			c.skipUntil(t.clock.now().Add(-t.cfg.tick)) // keep a tick that fell due during the change of leaders
		}
	}
	t.recorded = true
	return nil
}

// readLastTick updates c.last from the server. If the server has no last tick, the schedule continues after the one that this process
// knows for certain. If another leader may have added later ticks, it continues at the start of this term. A schedule that this process
// has never seen on the server starts now.
func (t *maintainerTerm) readLastTick(ctx context.Context, c *activeSchedule) error {
	seen, known := t.memory.get(c.name), any("")
	switch {
	case seen.certain:
		known = seen.time.UnixMilli()
	case !seen.time.IsZero():
		known = max(seen.time.UnixMilli(), t.clock.at(t.started).UnixMilli())
	}
	missing, err := t.runCron(ctx, c, "", "", known)
	if missing && !seen.certain && !seen.time.IsZero() {
		c.drop(seen.time, c.last, droppedLost)
	}
	return err
}

// isCodecError reports whether err is a codec's failure to encode a task, as opposed to a failure of the server.
func isCodecError(err error) bool {
	codec := (*CodecError)(nil)
	return errors.As(err, &codec) && !errors.Is(err, ErrStale)
}

// lateTickThreshold is how late missed ticks must be before a warning is logged. Shorter delays are normal on a busy
// machine.
const lateTickThreshold = 5 * time.Second

// clockAheadThreshold is how far in the future the last recorded tick must be to prove that the server's clock was set back.
// After a smaller correction the schedule waits for the clock, so that no tick is added twice.
const clockAheadThreshold = time.Minute

// wasAhead reports whether the schedule would skip ticks because c.last was recorded while the server's clock was ahead. If
// c.last is the next tick after now anyway, no tick is skipped.
func (c *activeSchedule) wasAhead(now time.Time) bool {
	return c.last.Sub(now) > clockAheadThreshold && nextTick(c.schedule, now).Before(c.last)
}

// restartSchedule discards the last recorded tick, which lies in the future, and restarts the schedule from now.
func (t *maintainerTerm) restartSchedule(ctx context.Context, c *activeSchedule) error {
	wrong := c.last
	c.notBefore = time.Time{}
	if _, err := t.runCron(ctx, c, "", wrong.UnixMilli()); err != nil {
		return err
	}
	c.restarted.Warn(fmt.Sprintf("taskqueue: schedule %s of queue %s restarts from now: its last run, at %s, is in the future, so the "+
		"clock of the Redis server was ahead", c.name, c.queue, wrong.UTC().Format(time.DateTime)))
	return nil
}

// catchUp adds the ticks of one schedule that no leader has added yet.
func (t *maintainerTerm) catchUp(ctx context.Context, c *activeSchedule) error {
	if c.wasAhead(t.clock.now()) {
		if err := t.restartSchedule(ctx, c); err != nil {
			return err
		}
	}
	now := t.clock.now()
	ticks := missedTicks(c.schedule, c.last, now, max(t.cfg.catchUp, 1))
	shouldWarn := len(ticks) > 1 && now.Sub(nextTick(c.schedule, c.last)) > lateTickThreshold
	if len(ticks) > 0 {
		c.skipUntil(ticks[0].Add(-time.Millisecond))
	} else {
		c.skipUntil(now) // all missed ticks, if any, are too old
	}
	c.logDropped(false)
	for _, tick := range ticks {
		payload, err := c.encode(tick)
		if err != nil {
			return &CodecError{err}
		}
		id := []any{fieldTask, tickID(t.names.tasks, c.name, tick)}
		headers := []any{headerPrefix + "cron", c.name, headerPrefix + "tick", tick.UTC().Format(time.RFC3339Nano)}
		if _, err := t.runCron(ctx, c, slices.Concat([]any{tick.UnixMilli()}, newFields(payload, 0), id, c.kind, headers)...); err != nil {
			return err
		}
	}
	if shouldWarn {
		c.late.Warn(fmt.Sprintf("taskqueue: schedule %s of queue %s has added %d late runs, because the queue had no working leader when they were due: "+
			"set WithCatchUp(1) if one is enough", c.name, c.queue, len(ticks)))
	}
	return nil
}

// tickID returns the [Task.ID] of a tick. Every leader must compute the same ID, in every version, because a tick is added again if the
// server forgets it. The stream is part of the hash because an application may use the IDs of several queues as idempotency keys.
func tickID(stream, schedule string, tick time.Time) string {
	sum := sha256.Sum256([]byte(pack(stream, schedule)))
	return fmt.Sprintf("c-%s-%d", base32.StdEncoding.EncodeToString(sum[:])[:12], tick.UnixMilli())
}

// runCron calls cron.lua for one schedule, and updates c.last and t.clock from the reply. missing is true if the server had no last
// tick of the schedule.
func (t *maintainerTerm) runCron(ctx context.Context, c *activeSchedule, args ...any) (missing bool, err error) {
	n, err := t.run(ctx, 3, script.Cron, []string{t.names.cron, t.names.tasks}, append([]any{c.name}, args...)...)
	if err != nil {
		return false, err
	}
	t.watchdog.progress()
	t.setClock(n[2])
	c.setLast(time.UnixMilli(n[1]))
	t.memory.set(c.name, seenTick{time: c.last, certain: true})
	if missing = n[0] == 1; missing {
		t.recorded = false
	}
	return missing, nil
}
