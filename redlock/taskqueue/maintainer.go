package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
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
// Adding more than one tick logs a warning. 0 adds none. Default [DefaultCatchUp].
func WithCatchUp(most int) MaintainerOption {
	return option(func(c *config) { c.maintainer.catchUp = most })
}

// WithMaintainerError sets a function that a Maintainer calls when a command failed. The command is retried, except after
// [ErrStale], which ends the term. If ErrStale occurs in every term, the queue was once maintained under another role, which
// had greater fencing tokens; see [Maintainer]. Default: a warning in the default logger of package slog, at most one a
// minute.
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
}

// NewMaintainer returns a Maintainer of a queue. It does no I/O. If settings are invalid, it returns a [*ConfigError]
// that lists all of them. The elector may be nil if only [Maintainer.Lead] is used.
func NewMaintainer(client redis.UniversalClient, queue string, elector *leader.Elector, opts ...MaintainerOption) (*Maintainer, error) {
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
	return &Maintainer{client: client, queue: queue, names: namesOf(cfg.prefix, queue), elector: elector, cfg: cfg.maintainer}, nil
}

// Run campaigns for the Elector's role, and maintains the queue while it leads, until ctx is canceled or the Elector is
// closed. Errors are those of [leader.Elector.Run], and a [*ConfigError] if the role's lock has no fencing tokens.
func (m *Maintainer) Run(ctx context.Context) error {
	if m.elector == nil {
		return configError(errors.New("the elector is nil"))
	}
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	watch.Go(func() { m.watchLeader(ctx) })
	defer watch.Wait()
	defer stop(nil)
	err := m.elector.Run(ctx, func(term context.Context, t leader.Term) error {
		err := m.Lead(term, t)
		if _, permanent := errors.AsType[*ConfigError](err); permanent {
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
// from a leader function that also does other work.
//
// Errors: the error of ctx; [ErrStale] if a newer leader has acted; [*ConfigError] if the term has no token.
func (m *Maintainer) Lead(ctx context.Context, term leader.Term) error {
	if err := configError(layer.CheckContext(ctx), checkToken(term)); err != nil {
		return err
	}
	w := &maintainerTerm{promoter: promoter{fencedClient: fencedClient{m.client, m.names, term.Token}}, cfg: m.cfg}
	for {
		wait, err := w.runDue(ctx)
		switch {
		case ctx.Err() != nil:
			return layer.ContextError(ctx, "taskqueue")
		case err != nil:
			m.cfg.onError(err)
		}
		if errors.Is(err, ErrStale) {
			return err
		}
		_ = clock.Sleep(ctx, wait)
	}
}

func checkToken(term leader.Term) error {
	if term.Token == 0 {
		return errors.New("the term has no fencing token: remove redlock.WithoutToken from the options of the Elector and its Locker")
	}
	return nil
}

// A maintainerTerm is the state of a Maintainer during one term.
type maintainerTerm struct {
	promoter
	cfg maintainerConfig
	// nextTrim is when the next housekeeping is due.
	nextTrim  time.Time
	schedules []*activeSchedule
	clock     serverClock
}

// runDue does all work that is due, and returns how long to wait until the next call. After an error it waits a full
// tick, to spare the server.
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
		return t.cfg.tick, err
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
	if n[0] < manyTrimmed {
		t.nextTrim = now.Add(t.cfg.housekeeping)
	}
	return nil
}
