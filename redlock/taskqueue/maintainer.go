package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

const (
	// DefaultTick is the default of WithTick.
	DefaultTick = time.Second
	// MinTick is the minimum of WithTick.
	MinTick = 10 * time.Millisecond
	// DefaultHousekeeping is the default of WithHousekeeping.
	DefaultHousekeeping = time.Minute
	// DefaultCatchUp is the default of WithCatchUp.
	DefaultCatchUp = 100
	// idleConsumerAge is how long a consumer without tasks may be idle before it is removed from its group. If the consumer
	// reads again, the server adds it again.
	idleConsumerAge = time.Hour
)

// A MaintainerOption configures a Maintainer. [NewMaintainer] validates all options at once.
type MaintainerOption interface{ applyMaintainer(*config) }

// maintainerConfig holds the values set by options of a Maintainer.
type maintainerConfig struct {
	tick         time.Duration
	housekeeping time.Duration
	catchUp      int
	crons        []cronTask
	retainFor    time.Duration
	retainMax    int
	onError      func(error)
}

// WithTick sets how often the leader polls for new delayed tasks. A task is late by at most this interval plus a few
// milliseconds. The minimum is [MinTick]. Default [DefaultTick].
func WithTick(d time.Duration) MaintainerOption {
	return option(func(c *config) { c.maintainer.tick = d })
}

// WithHousekeeping sets how often the leader deletes entries that all groups have finished, idle consumers, and dead letters
// beyond [WithRetention]. Default [DefaultHousekeeping].
func WithHousekeeping(every time.Duration) MaintainerOption {
	return option(func(c *config) { c.maintainer.housekeeping = every })
}

// WithRetention sets how long dead letters are kept, and how many at most; 0 means no limit. Default: all dead letters are
// kept.
func WithRetention(age time.Duration, most int) MaintainerOption {
	return option(func(c *config) { c.maintainer.retainFor, c.maintainer.retainMax = age, most })
}

// WithCatchUp sets how many missed ticks of a schedule are added later if there was no leader when they were due. The
// latest ticks are added, from the last 24 hours at most. With 1 there is one late run, which is right for most tasks:
// newsletters, reports, cleanup. Higher values suit schedules in which each task processes the data of its own period.
// Adding more than one tick logs a warning, and so does dropping one. 0 adds none. Default [DefaultCatchUp].
func WithCatchUp(most int) MaintainerOption {
	return option(func(c *config) { c.maintainer.catchUp = most })
}

// WithMaintainerError sets a function that a Maintainer calls when a command failed. The command is retried for up to
// 10 seconds, and then the leader steps down. [ErrStale] ends the term at once. If ErrStale occurs in every term, the queue was once
// maintained under another role, which had greater fencing tokens; see [Maintainer]. Default: a warning in the default logger of
// package slog, at most one a minute.
func WithMaintainerError(report func(error)) MaintainerOption {
	return option(func(c *config) { c.maintainer.onError = report })
}

func (c maintainerConfig) validate() error {
	errs := []error{
		checkDuration("tick", c.tick, MinTick), checkDuration("housekeeping interval", c.housekeeping, MinTick),
		checkNotNegative("ticks to catch up", c.catchUp),
		checkDuration("retention", c.retainFor, 0), checkNotNegative("retained dead letters", c.retainMax),
	}
	seen := make(map[string]bool)
	for _, s := range c.crons {
		errs = append(errs, s.validate())
		if seen[s.name] {
			errs = append(errs, fmt.Errorf("two schedules have the name %q", s.name))
		}
		seen[s.name] = true
	}
	return errors.Join(errs...)
}

// A Maintainer does the work of a queue that exactly one process has to do: it moves delayed tasks when they are due, adds
// scheduled tasks, and deletes finished entries. It works while its Elector leads. Its scripts carry the fencing token of
// the leader's term, and are rejected once a newer leader has acted.
//
// All Maintainers of a queue must use the same role, always, because the tokens of different roles cannot be compared.
// To change the role, stop all Maintainers and delete the key of the newest token, tq:{Q}:fence.
//
// [NewMaintainer] makes one; its zero value is not usable. All methods may be called from several goroutines. The
// caller closes the client and the Elector, after Run has returned.
//
// Only repairing the index of ordering and uniqueness keys needs no token. Each tick of a schedule adds exactly one task,
// even when the leader changes. A queue without schedules and with few dead letters needs no Maintainer, because one
// Consumer at a time also moves delayed tasks and retries when they are due, and cleans up.
type Maintainer struct {
	client  redis.UniversalClient
	queue   string
	names   names
	elector *leader.Elector
	cfg     maintainerConfig
	memory  *tickMemory
}

// NewMaintainer returns a Maintainer of a queue. It does no I/O. If settings are invalid, it returns a [*ConfigError]
// that lists all of them. The elector may be nil if only [Maintainer.Lead] is used.
func NewMaintainer(client redis.UniversalClient, queue string, elector *leader.Elector, opts ...MaintainerOption) (*Maintainer, error) {
	queue = strings.Clone(queue)
	cfg := configOf(opts, MaintainerOption.applyMaintainer)
	for i := range cfg.maintainer.crons {
		cfg.maintainer.crons[i].prepare(cfg, queue)
	}
	err := configError(redisscript.CheckClient(client), checkQueueName(queue), checkPrefix(cfg.prefix), cfg.codecs.validate(),
		cfg.validateCronKinds(), cfg.maintainer.validate())
	if err != nil {
		return nil, err
	}
	if cfg.maintainer.onError == nil {
		log := &errorLog{queue: queue}
		cfg.maintainer.onError = log.maintainerFailed
	}
	return &Maintainer{
		client: client, queue: queue, names: namesOf(cfg.prefix, queue), elector: elector, cfg: cfg.maintainer,
		memory: &tickMemory{last: make(map[string]seenTick)},
	}, nil
}

// Run campaigns for the Elector's role, and maintains the queue while it leads, until ctx is canceled or the Elector is
// closed. If it cannot do its work for 10 seconds, it steps down, and campaigns again after the Elector's initial backoff.
//
// The terms have fencing tokens even if the Locker's default is redlock.WithoutToken. Errors are those of [leader.Elector.Run], and a
// [*ConfigError] if that option was passed to [leader.WithLease]. A leader whose client is closed stops as if ctx were canceled with the
// cause [redis.ErrClosed]. If a [Schedule] or the function of [WithCron] panics on the leader, Run panics with that value.
func (m *Maintainer) Run(ctx context.Context) error {
	if m.elector == nil {
		return configError(errors.New("the elector is nil"))
	}
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	var background sync.WaitGroup
	background.Go(func() { m.watchLeader(ctx) })
	background.Go(func() { m.watchSchedules(ctx) })
	defer background.Wait()
	defer stop(nil)
	err := m.elector.Run(layer.RequireToken(ctx), func(term context.Context, t leader.Term) error {
		err := m.lead(term, t, &background)
		if _, permanent := errors.AsType[*ConfigError](err); permanent || errors.Is(err, errClientClosed) {
			stop(err) // stop campaigning: the next term would fail as well
		}
		return err
	})
	if config, permanent := errors.AsType[*ConfigError](context.Cause(ctx)); permanent {
		return config
	}
	return err
}

// Lead maintains the queue until ctx, the context of the term, is canceled. Pass Lead to [leader.Elector.Run], or call it
// from a leader function that also does other work, and that returns when Lead does.
//
// If the work has failed or hung for 10 seconds, Lead returns so that a healthy process can take over. It does not wait for a
// command that hangs. Such a command ends with the client's timeout, and is rejected once a newer leader has acted. Unlike
// [Maintainer.Run], Lead does nothing while another process leads, so it cannot warn about a schedule that the leader lacks.
//
// The Schedule and the task function of [WithCron] are a part of the leader function, so their panics reach the caller of Lead.
//
// Errors: the error of ctx; [ErrStale] if a newer leader has acted; [leader.ErrUnhealthy], with the last error of the work;
// [*ConfigError] if the term has no token; [redis.ErrClosed] if the client is closed.
func (m *Maintainer) Lead(ctx context.Context, term leader.Term) error {
	return m.lead(ctx, term, new(sync.WaitGroup))
}

// lead implements Lead. It runs the work in a goroutine of workers, because go-redis does not return from a read when its context is
// canceled.
func (m *Maintainer) lead(ctx context.Context, term leader.Term, workers *sync.WaitGroup) error {
	if err := configError(layer.CheckContext(ctx), checkToken(term)); err != nil {
		return err
	}
	t := m.newTerm(term.Token)
	defer t.watchdog.timer.Stop()
	work, stop := context.WithCancel(ctx)
	defer stop()
	result := goForwardingPanic(workers, func() error { return t.work(work) })
	select {
	case finish := <-result:
		return finish()
	case <-t.watchdog.timer.C:
	}
	stop()
	select {
	case finish := <-result:
		_ = finish() // only says that the work was stopped
	case <-time.After(abandonAfter):
	}
	if ctx.Err() != nil {
		return layer.ContextError(ctx, "taskqueue")
	}
	m.memory.stepDown()
	return fmt.Errorf("%w: the maintainer of queue %s has not been able to work for %v: %w",
		leader.ErrUnhealthy, m.queue, stepDownAfter, t.watchdog.reason())
}

func checkToken(term leader.Term) error {
	if term.Token == 0 {
		return errors.New("the term has no fencing token: remove redlock.WithoutToken from the options of the Elector and its Locker")
	}
	return nil
}
