package stampede

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

const (
	// DefaultTTL is how long a value is fresh unless [WithTTL] is given.
	DefaultTTL = 5 * time.Minute
	// DefaultLockTTL is the TTL of the lock and the claim unless [WithLockTTL] is given.
	DefaultLockTTL = 5 * time.Second
	// DefaultLoadTimeout limits a load unless [WithLoadTimeout] is given.
	DefaultLoadTimeout = 30 * time.Second
	// DefaultPollFallback is the longest sleep of a waiter unless [WithPollFallback] is given.
	DefaultPollFallback = 250 * time.Millisecond
	// DefaultPrefix begins the names of all keys and locks unless [WithPrefix] is given.
	DefaultPrefix = "rl:"
	// MaxTTL is the longest duration that an option accepts. A longer TTL of a single value is shortened to it.
	MaxTTL = 10 * 365 * 24 * time.Hour
	// MaxKeyBytes is the length of the longest key allowed.
	MaxKeyBytes = 448
	// MaxPrefixBytes is the length of the longest prefix allowed.
	MaxPrefixBytes = 32
)

// Unavailable is the policy for when the lock nodes have no quorum, or the data server does not reply or refuses a claim. A
// server that the Cache skips after repeated failures counts as unavailable.
type Unavailable uint8

const (
	// LoadLocally means that callers still get their value. Without a quorum of lock nodes, the claim on the data server
	// alone decides who loads. Without the data server, each process loads for itself, one load at a time per key, and stores
	// nothing. So does a process that has waited for a value which it cannot decode.
	LoadLocally Unavailable = iota
	// FailClosed means that a load needs both its lock and its claim. Otherwise callers get [ErrUnavailable], or a stale
	// value if there is one. This is for loaders that need a fencing token. Nothing is loaded during a quarantine, which
	// follows the restart or failover of a single lock node, and lasts about the Locker's [redlock.WithMaxTTL].
	FailClosed
	// RequireClaim means that a load needs its claim, but not its lock. Without a quorum of lock nodes, as during a
	// quarantine, it is like LoadLocally. Without the data server, it is like FailClosed. This is for sources that could
	// not bear one load from each process.
	RequireClaim
)

// OnFenced is the policy for a load that loses its claim, as when the key is put or invalidated. The value of such a load is
// never stored.
type OnFenced uint8

const (
	// ReturnUncached means that the load goes on, and that calls that began before the load get its value. Calls that began
	// later wait until the load has ended, and read the key again. The load is canceled only if no earlier call of its process
	// is still waiting.
	ReturnUncached OnFenced = iota
	// Reread means that the load is canceled, its value is discarded, and all callers read the key again. A key that is
	// invalidated faster than it loads cannot be read.
	Reread
)

// An Option configures a Cache. It only records a value; [New] checks all of them.
type Option interface{ applyCache(*config) }

// A CallOption configures one call. It overrides the option of the Cache.
//
// Durations are rounded down to whole milliseconds, here and everywhere in this package.
type CallOption interface{ applyCall(*settings) }

// A LoadOption is both an [Option] and a [CallOption]. On a Cache it sets the default for its calls.
type LoadOption interface {
	Option
	CallOption
}

// settings is the part of the configuration that a call can override.
type settings struct {
	fresh, stale, staleIfError time.Duration
	lockTTL, loadTimeout       time.Duration
	negative, errorTTL         time.Duration
	fallback                   time.Duration
	beta, eagerAt, jitter      float64
	betaSet                    bool
	unavailable                Unavailable
	onFenced                   OnFenced
	noStore                    bool // set by Load.NoStore: keep the stored value, and only announce the new value
}

// config is the configuration of a Cache.
type config struct {
	settings
	prefix string
	hooks  Hooks
	codec  any
	clock  clock.Clock
	log    *slog.Logger
	local  *localLimits // nil without WithLocal
}

// localLimits has the arguments of WithLocal.
type localLimits struct {
	entries int
	maxAge  time.Duration
}

func newConfig(opts []Option) config {
	c := config{
		settings: settings{
			fresh:       DefaultTTL,
			lockTTL:     DefaultLockTTL,
			loadTimeout: DefaultLoadTimeout,
			fallback:    DefaultPollFallback,
			jitter:      0.1,
		},
		prefix: DefaultPrefix,
		clock:  clock.System(),
	}
	for _, opt := range opts {
		if opt != nil {
			opt.applyCache(&c)
		}
	}
	return c
}

// with applies the options of a call, and checks the result. The value's TTL is never rejected, even if negative; see
// withTTL.
func (s settings) with(opts []CallOption) (settings, error) {
	for _, opt := range opts {
		if opt != nil {
			opt.applyCall(&s)
		}
	}
	err := s.validate()
	s = s.withTTL(s.fresh).inMilliseconds()
	if !s.betaSet && s.stale > 0 {
		s.beta = 1
	}
	return s, err
}

// withTTL sets how long one value is fresh. Applications compute such TTLs at run time, for example from the expiry of an
// access token, so every duration is accepted. A value without any time left is not stored; see settings.expired.
func (s settings) withTTL(fresh time.Duration) settings {
	s.fresh = min(fresh, MaxTTL).Truncate(time.Millisecond)
	return s
}

// expired reports whether the value has no time left in which it could be served.
func (s settings) expired() bool { return s.fresh < time.Millisecond }

// inMilliseconds rounds all durations down to the unit of TTLs in Redis. Computed durations, such as time.Until(expiry),
// nearly always have a fraction.
func (s settings) inMilliseconds() settings {
	for _, d := range []*time.Duration{
		&s.fresh, &s.stale, &s.staleIfError, &s.lockTTL, &s.loadTimeout, &s.negative, &s.errorTTL, &s.fallback,
	} {
		*d = d.Truncate(time.Millisecond)
	}
	return s
}

// validate returns an error that names every rule that the settings break. It skips s.fresh, which only [New] checks.
func (s settings) validate() error {
	return errors.Join(
		atLeast(0, "stale time", s.stale),
		atLeast(0, "stale-if-error time", s.staleIfError),
		atLeast(10*redlock.MinTTL, "lock TTL", s.lockTTL),
		atLeast(time.Millisecond, "load timeout", s.loadTimeout),
		atLeast(0, "negative TTL", s.negative),
		atLeast(0, "error TTL", s.errorTTL),
		atLeast(time.Millisecond, "poll fallback", s.fallback),
		inRange("jitter", s.jitter, 0, 0.9),
		inRange("fraction of WithEagerAt", s.eagerAt, 0, 1),
		inRange("beta of WithEarlyRefresh", s.beta, 0, 1000),
		knownPolicy("WithUnavailable", uint8(s.unavailable), uint8(RequireClaim)),
		knownPolicy("WithOnFenced", uint8(s.onFenced), uint8(Reread)),
	)
}

func (c config) validate() error {
	var errs []error
	if len(c.prefix) > MaxPrefixBytes {
		errs = append(errs, fmt.Errorf("prefix %.32q... of %d bytes is over %d", c.prefix, len(c.prefix), MaxPrefixBytes))
	}
	if strings.ContainsAny(c.prefix, "{}") {
		errs = append(errs, fmt.Errorf("prefix %q has a brace, which would change the Redis Cluster hash tag", c.prefix))
	}
	if c.clock == nil {
		errs = append(errs, errors.New("the clock is nil"))
	}
	if c.local != nil {
		if c.local.entries < 1 {
			errs = append(errs, fmt.Errorf("maxEntries %d of WithLocal is under 1", c.local.entries))
		}
		errs = append(errs, atLeast(time.Millisecond, "WithLocal's maxAge", c.local.maxAge))
	}
	return errors.Join(append(errs, atLeast(time.Millisecond, "TTL", c.fresh), c.settings.validate())...)
}

// atLeast checks a duration that becomes a TTL in Redis, or that is compared with such a TTL.
func atLeast(least time.Duration, what string, d time.Duration) error {
	switch {
	case d < least:
		return fmt.Errorf("%s %v is under %v", what, d, least)
	case d > MaxTTL:
		return fmt.Errorf("%s %v is over %v", what, d, MaxTTL)
	}
	return nil
}

func inRange(what string, x, least, most float64) error {
	if !(x >= least && x <= most) { // negated so that NaN is rejected
		return fmt.Errorf("%s %v is not in [%v, %v]", what, x, least, most)
	}
	return nil
}

func knownPolicy(what string, x, most uint8) error {
	if x > most {
		return fmt.Errorf("%s(%d) is not a known policy", what, x)
	}
	return nil
}

type (
	cacheOption func(*config)
	loadOption  func(*settings)
)

func (o cacheOption) applyCache(c *config) { o(c) }
func (o loadOption) applyCache(c *config)  { o(&c.settings) }
func (o loadOption) applyCall(s *settings) { o(s) }

// WithTTL sets how long a value is fresh, from 1 ms to [MaxTTL]. Default [DefaultTTL]. As an option of a call, a time under
// 1 ms means that the value has already expired: it is loaded and returned but not stored, and any older value is deleted.
//
// The age of a value follows from its TTL on the server, so no client's clock matters. The server's clock does matter:
//
//	server clock   values, errors and claims of crashed loaders     running loads          case of TestProveServerClock_CacheSurvivesStepsAndDrift
//	steps back     expire at once, or late by at most the step      continue               a step back and ...
//	steps ahead    expire at once, or early by the step             may start once more    a step forward
//	runs slow      expire late by the time that the clock loses     continue               a slow clock
//
// No key lives twice as long as intended: a key whose remaining TTL exceeds the TTL that was set is treated as expired.
func WithTTL(fresh time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.fresh = fresh })
}

// WithStale sets for how long an expired value is still served at once, while one process loads a new value in the
// background. Default 0.
func WithStale(extra time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.stale = extra })
}

// WithStaleIfError sets for how long after the time set by [WithStale] a value is still served if loading a new value
// fails or hangs. Callers wait for that load. A caller whose context has a deadline gets the stale value when a tenth of its
// time, but at most 250 ms, is left, and the load goes on. All readers and writers of a key must use the same setting.
// Default 0.
func WithStaleIfError(extra time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.staleIfError = extra })
}

// WithLockTTL sets the TTL of the lock and of the claim: how long the next loader has to wait after a loader has died. The
// TTL does not limit how long a load takes, because the lock and the claim are renewed during the load. The range is 100 ms
// to the Locker's [redlock.WithMaxTTL] minus its [redlock.WithGrace]. Default [DefaultLockTTL], or that limit if it is shorter.
func WithLockTTL(ttl time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.lockTTL = ttl })
}

// defaultLockTTL returns the option that fits DefaultLockTTL to the limits of locker, which may be nil.
func defaultLockTTL(locker *redlock.Locker) Option {
	if locker == nil {
		return nil
	}
	return WithLockTTL(max(min(DefaultLockTTL, layer.LongestTTL(locker)), 10*redlock.MinTTL))
}

// WithLoadTimeout limits how long a load may take. The contexts of the callers do not cancel a load. A loader that ignores
// the cancellation of its own context continues, but its result is discarded. The limit includes encoding the value.
// Default [DefaultLoadTimeout].
func WithLoadTimeout(d time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.loadTimeout = d })
}

// WithNegativeTTL sets for how long the cache remembers that a loader returned [ErrNotFound]. Default 0: not at all.
func WithNegativeTTL(d time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.negative = d })
}

// WithErrorTTL sets for how long a failed load blocks new loads of the key. [Cache.Refresh] is not blocked. Meanwhile
// callers get the text of the load's error. Default 0: only callers that waited for the failed load get its error, and the
// next call loads again.
func WithErrorTTL(d time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.errorTTL = d })
}

// WithPollFallback sets how long a waiter sleeps at most before it reads the key again, since announcements can be
// lost. Default [DefaultPollFallback].
func WithPollFallback(d time.Duration) LoadOption {
	return loadOption(func(s *settings) { s.fallback = d })
}

// WithEarlyRefresh reloads values in the background at a random time before they expire, by the XFetch algorithm: the longer
// a load takes and the greater beta is, the earlier the reload begins. This is the normal way to spread reloads, and
// [WithStale] turns it on by default. beta is in [0, 1000]; 0 turns early refresh off. Default 1 if there is a stale time,
// else 0.
func WithEarlyRefresh(beta float64) LoadOption {
	return loadOption(func(s *settings) { s.beta, s.betaSet = beta, true })
}

// WithEagerAt reloads values in the background at the first call after this fraction of their TTL, in [0, 1]. It is for
// keys with few calls, which [WithEarlyRefresh] would seldom reload before they expire. Default 0: off.
func WithEagerAt(fraction float64) LoadOption {
	return loadOption(func(s *settings) { s.eagerAt = fraction })
}

// WithJitter shortens the time that each value is fresh by a random fraction between 0 and most, so that values that were
// stored together do not expire together. most is in [0, 0.9]. Default 0.1.
func WithJitter(most float64) LoadOption {
	return loadOption(func(s *settings) { s.jitter = most })
}

// WithUnavailable sets what happens when the lock nodes or the data server are unavailable. Default [LoadLocally].
func WithUnavailable(policy Unavailable) LoadOption {
	return loadOption(func(s *settings) { s.unavailable = policy })
}

// WithOnFenced sets what callers get if a loaded value was not stored because the load's claim was no longer valid, for
// example after an invalidation. Default [ReturnUncached].
func WithOnFenced(policy OnFenced) LoadOption {
	return loadOption(func(s *settings) { s.onFenced = policy })
}

// WithLocal keeps up to maxEntries decoded values in the memory of this process, and serves each from there for at most maxAge.
// Such a hit needs no round trip. maxEntries is at least 1, and maxAge at least 1 ms. Default: no values are kept in memory.
//
// The Cache subscribes to the channel of each key that it keeps. Every Cache announces its writes there, with or without this
// option.
//
//   - A Cache reads its own Put, Refresh and Invalidate at once, unless the data server loses the write.
//   - After a write by any other Cache, also in this process, the old value is served until the notification arrives. A read
//     that races with the write does not bring it back.
//   - If the notification is lost, the old value is served for at most maxAge after the write, and not beyond its own TTL. Only
//     [WithStale] extends the TTL, and only [WithStaleIfError] extends maxAge.
//   - The Cache reads from the data server while it has no subscription, or has not heard from that server's Pub/Sub connection for
//     3 s, as after a freeze of the process.
//   - A call with the context of a [Loader] or a [Claim] reads from the data server, because what it derives from an old value would
//     be stored as current.
//
// While the data server is unavailable, values in memory are served until maxAge, also to loaders, and values that [LoadLocally]
// loads are kept likewise. After that, WithStaleIfError can serve them for its duration.
//
// All hits of a key get the same decoded value. Treat its maps, slices and pointers as read-only, or copy them.
func WithLocal(maxEntries int, maxAge time.Duration) Option {
	return cacheOption(func(c *config) { c.local = &localLimits{maxEntries, maxAge} })
}

// WithPrefix sets the prefix of all key and lock names: at most [MaxPrefixBytes], without braces. Caches with different
// types of values need different prefixes. Default [DefaultPrefix].
func WithPrefix(prefix string) Option {
	prefix = strings.Clone(prefix)
	return cacheOption(func(c *config) { c.prefix = prefix })
}

// WithHooks sets callbacks for the events of the Cache. Default none.
func WithHooks(hooks Hooks) Option {
	return cacheOption(func(c *config) { c.hooks = hooks })
}

// WithLogger sets the logger for warnings about failures, which is used if [Hooks].Error is nil. Default: the default
// logger of package slog.
func WithLogger(log *slog.Logger) Option {
	return cacheOption(func(c *config) { c.log = log })
}

// WithCodec sets how values are encoded. The codec's value type must match the value type of the Cache. Default [JSON].
func WithCodec[V any](codec Codec[V]) Option {
	return cacheOption(func(c *config) { c.codec = codec })
}

// WithClock replaces the clock that times loads, renewals and waits, for tests. The deadlines of contexts still follow
// package time, and the age of values follows the server's clock. Default [clock.System], which follows the virtual time of a
// synctest bubble.
func WithClock(clk clock.Clock) Option {
	return cacheOption(func(c *config) { c.clock = clk })
}
