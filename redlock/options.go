package redlock

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
)

const (
	// DefaultTTL is the default of [WithTTL].
	DefaultTTL = 10 * time.Second
	// DefaultMaxTTL is the default of [WithMaxTTL].
	DefaultMaxTTL = 30 * time.Second
	// MinTTL is the shortest TTL allowed. With a shorter one, drift and round trips would leave no usable time.
	MinTTL = 10 * time.Millisecond
	// MaxNameBytes is the maximum length of a lock's key: its name, including the namespace.
	MaxNameBytes = 512
	// MaxHolderBytes is the maximum length of a holder's label.
	MaxHolderBytes = 128

	// limitMaxTTL is the longest MaxTTL allowed. Durations computed from MaxTTL, such as the length of a quarantine, must
	// not overflow.
	limitMaxTTL = 365 * 24 * time.Hour

	// reservedPrefix is the prefix of the keys that this library uses for its own records on the nodes.
	reservedPrefix = "redlock:"
	// invalidNamePrefix starts the placeholder that PermitName returns for an invalid slot. The rest of the placeholder is
	// the error text, which validateName reports.
	invalidNamePrefix = reservedPrefix + "no-name: "
)

// An Option configures a [Locker]. All options are validated together, when the Locker is made.
type Option interface{ applyLocker(*config) }

// An AcquireOption configures a single lease, and overrides the Locker's setting.
type AcquireOption interface{ applyAcquire(*leaseConfig) }

// A LeaseOption can be given to a Locker, as the default of all its leases, and to a single call. The packages that
// share the Locker, such as stampede and leader, override some of these defaults; see docs/reference/locks.md.
type LeaseOption interface {
	Option
	AcquireOption
}

// config holds the settings of a Locker.
type config struct {
	lease     leaseConfig
	maxTTL    time.Duration
	votes     int
	drift     clock.Drift
	even      bool
	namespace string
	hooks     Hooks
	clock     clock.Clock
	guard     guardConfig
	// singleNode is true if the Locker has exactly one node.
	singleNode bool
}

// leaseConfig holds the settings of a lease.
type leaseConfig struct {
	ttl, grace time.Duration
	// minValidity is 0 if it was not set; effectiveMinValidity applies the default.
	minValidity      time.Duration
	minHold, maxHold time.Duration
	// firstLifetime is the least time for which the acquisition asks the nodes to keep the lock, to cover WithMinHold.
	firstLifetime time.Duration
	// renewsHold is true if minHold comes from WithRenewedHold, and so may exceed MaxTTL.
	renewsHold          bool
	maxWait, outageWait time.Duration
	// limitsWait is true if WithMaxWait was given. Otherwise maxWait is ignored.
	limitsWait bool
	holder     string
	// labelled is true if WithHolder was given, so that holder is not the default label.
	labelled         bool
	renew, homeFirst bool
	token, probes    bool
	// stillHeld and anySlot are true if WithStillHeld and WithAnySlot were given.
	stillHeld, anySlot bool
	// backgroundHooks is true if the lease is acquired or released on a goroutine of the library; see callHook.
	backgroundHooks bool
	kindSettings
	// kind is the kind of lock that kindSettings ask for. kindErr is not nil if they ask for several.
	kind    kind
	kindErr error
	parent  context.Context // becomes the parent of the lease's context
	// params caches the result of baseParams.
	params quorum.Terms
}

func newConfig(opts []Option) config {
	c := config{
		lease: leaseConfig{
			ttl: DefaultTTL, holder: defaultHolder(), renew: true, token: true, probes: true,
			kindSettings: exclusiveSettings, kind: exclusive{},
		},
		maxTTL: DefaultMaxTTL,
		drift:  clock.Drift{Rate: clock.DefaultRate},
	}
	for _, opt := range opts {
		if opt != nil {
			opt.applyLocker(&c)
		}
	}
	if c.clock == nil {
		c.clock = clock.System()
	}
	return c
}

func defaultHolder() string {
	host, err := os.Hostname()
	if err != nil || host == "" || len(host) > MaxHolderBytes/2 {
		host = "unknown"
	}
	return fmt.Sprintf("%s:%d", host, os.Getpid())
}

// violations collects an error for each rule that settings break.
type violations []error

func (v *violations) addIf(broken bool, format string, args ...any) {
	if broken {
		*v = append(*v, fmt.Errorf(format, args...))
	}
}

// validate checks the settings of a Locker with n nodes. It returns all violations in one *ConfigError, or nil.
func (c config) validate(n int) error {
	var errs violations
	q, drift, g := quorum.Majority(n), c.drift.Validate(), c.guard
	errs.addIf(n == 0, "no nodes: pass the address of at least one Redis server")
	errs.addIf(n > 0 && n%2 == 0 && !c.even, "%d nodes: an even number tolerates no more failures than %d would; "+
		"use an odd number, or allow it with WithEvenNodes", n, n-1)
	errs.addIf(c.votes != 0 && (c.votes < q || c.votes > n),
		"%d votes: the quorum must be at least a majority (%d) and at most all %d nodes", c.votes, q, n)
	errs.addIf(c.maxTTL < MinTTL, "MaxTTL %v is under %v", c.maxTTL, MinTTL)
	errs.addIf(c.maxTTL > limitMaxTTL, "MaxTTL %v is over a year, %v", c.maxTTL, limitMaxTTL)
	errs.addIf(drift != nil, "%w", drift)
	errs.addIf(g.policy > GuardOff, "guard policy %d is not GuardDefault, GuardStrict, GuardTrustPersistence or GuardOff", g.policy)
	errs.addIf(g.policy == GuardOff && (g.eachVote || g.strictTokens),
		"WithRunCheck and WithStrictTokens need the restart guard, so they cannot be combined with GuardOff")
	errs.addIf(len(c.namespace) > MaxNameBytes/2, "namespace of %d bytes is over %d", len(c.namespace), MaxNameBytes/2)
	errs.addIf(c.namespace != "" && strings.HasPrefix(c.namespace+":", reservedPrefix),
		"namespace %q makes keys that begin with %q, which is reserved", c.namespace, reservedPrefix)
	return configError(append(errs, c.lease.validationErrors(c)...)...)
}

// with returns a copy of the settings with opts applied.
func (c leaseConfig) with(opts []AcquireOption) leaseConfig {
	for _, opt := range opts {
		if _, is := opt.(callbacks.InBackground); is {
			c.backgroundHooks = true
		} else if opt != nil {
			opt.applyAcquire(&c)
		}
	}
	c.chooseKind()
	return c
}

// validationErrors returns one error for each rule that the lease settings violate. locker supplies the MaxTTL and the
// drift.
func (c leaseConfig) validationErrors(locker config) []error {
	var errs violations
	errs.addIf(c.ttl < MinTTL, "TTL %v is under %v", c.ttl, MinTTL)
	errs.addIf(c.grace < 0, "grace %v is negative", c.grace)
	const overMaxTTL = " is over MaxTTL %v: use a shorter TTL (leases are renewed automatically), " +
		"or raise WithMaxTTL in all clients, which also lengthens the pause after a Redis restart"
	tooLong := c.ttl > locker.maxTTL || c.grace > locker.maxTTL-c.ttl
	errs.addIf(tooLong && c.grace == 0, "TTL %v"+overMaxTTL, c.ttl, locker.maxTTL)
	errs.addIf(tooLong && c.grace != 0, "TTL %v plus grace %v"+overMaxTTL, c.ttl, c.grace, locker.maxTTL)
	errs.addIf(c.minValidity < 0, "MinValidity %v is negative", c.minValidity)
	if valid := locker.drift.Validity(c.ttl); c.ttl >= MinTTL {
		errs.addIf(c.effectiveMinValidity() > valid, "MinValidity %v is over the %v that TTL %v leaves after drift",
			c.effectiveMinValidity(), valid, c.ttl)
	}
	errs.addIf(c.minHold < 0, "MinHold %v is negative", c.minHold)
	errs.addIf(!c.renewsHold && c.minHold > locker.maxTTL, "MinHold %v is over MaxTTL %v: use WithRenewedHold", c.minHold, locker.maxTTL)
	errs.addIf(c.renewsHold && c.minHold > limitMaxTTL, "RenewedHold %v is over a year, %v", c.minHold, limitMaxTTL)
	errs.addIf(c.outageWait < 0, "OutageWait %v is negative", c.outageWait)
	errs.addIf(c.maxHold < 0, "MaxHold %v is negative", c.maxHold)
	errs.addIf(c.maxHold > 0 && c.maxHold < MinTTL, "MaxHold %v is under %v", c.maxHold, MinTTL)
	errs.addIf(c.maxHold >= MinTTL && c.maxHold < c.effectiveMinValidity(), "MaxHold %v is under MinValidity %v",
		c.maxHold, c.effectiveMinValidity())
	errs.addIf(c.maxHold > 0 && c.maxHold < c.minHold, "MaxHold %v is under MinHold %v", c.maxHold, c.minHold)
	errs.addIf(len(c.holder) > MaxHolderBytes, "holder label of %d bytes is over %d", len(c.holder), MaxHolderBytes)
	errs.addIf(strings.ContainsFunc(c.holder, unicode.IsControl), "holder label %q has a control character", c.holder)
	errs.addIf(c.permits < 1 || c.permits > MaxPermits, "%d permits are not in [1, %d]", c.permits, MaxPermits)
	errs.addIf(c.kindErr != nil, "%w", c.kindErr)
	return errs
}

type (
	lockerOption  func(*config)
	acquireOption func(*leaseConfig)
	leaseOption   func(*leaseConfig)
)

func (o lockerOption) applyLocker(c *config)        { o(c) }
func (o acquireOption) applyAcquire(c *leaseConfig) { o(c) }
func (o leaseOption) applyLocker(c *config)         { o(&c.lease) }
func (o leaseOption) applyAcquire(c *leaseConfig)   { o(c) }

// WithTTL sets how long the nodes keep the lock if it is not renewed. The TTL is the longest time that other clients wait
// after a holder has died. A lease is renewed after a third of its TTL, so it can be lost if renewals fail for two thirds
// of the TTL, as in a failover. The range is [MinTTL] to [WithMaxTTL]. Default [DefaultTTL].
//
// Each node has TTL/20 to reply, or TTL/4 if it is the Locker's only node, but at least 50 ms and at most 1 s. So with a TTL
// under 50 ms, the lease can expire before a reply times out.
func WithTTL(ttl time.Duration) LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.ttl = ttl })
}

// WithGrace makes the nodes keep the lock for longer than the holder considers it valid. Mutual exclusion then holds even
// if a holder stalls for up to grace between checking its lease and acting on it. Other clients wait that much longer after
// a holder has died. TTL plus grace must not exceed MaxTTL. Default 0.
func WithGrace(grace time.Duration) LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.grace = grace })
}

// WithMinValidity sets how much of the TTL must be left when a lease is returned. d must not exceed MaxHold, nor the TTL
// minus the allowance for clock drift. Default: half of the TTL, or MaxHold if that is shorter.
func WithMinValidity(d time.Duration) LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.minValidity = d })
}

// WithMaxHold ends the lease with [ErrLost] once it has been held for d, even if renewal works, so that a job that hangs
// does not keep the lock forever. The lock is not released at that moment, since the work may still be running: the lock
// expires within the TTL, and the work must stop by then. d must be at least [MinTTL]. Default 0: no limit.
func WithMaxHold(d time.Duration) LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.maxHold = d })
}

// WithMinHold keeps the lock for at least d after its acquisition, even if it is released earlier. So a job that takes one
// second does not run again on a machine whose clock is two seconds behind. Release returns at once, and the nodes keep the
// lock for the rest of d. The acquisition already asks them to keep it that long, so the hold also lasts if the release is lost
// or the holder dies. d must not exceed MaxTTL; for a longer hold, use [WithRenewedHold]. Default 0.
func WithMinHold(d time.Duration) LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.minHold, c.firstLifetime, c.renewsHold = d, d, false })
}

// WithHolder sets the label that shows other clients who holds the lock, for example "billing-7:4711". Everyone who can
// read the nodes can read the label. It has at most [MaxHolderBytes] bytes and no control characters. Default: host name
// and process ID. [Locker.Recover] finds a lock by its label.
func WithHolder(label string) LeaseOption {
	label = strings.Clone(label)
	return leaseOption(func(c *leaseConfig) { c.holder, c.labelled = label, true })
}

// WithoutRenewal turns off automatic renewal. The lease expires after its TTL unless you call [Lease.Extend]. Default:
// leases are renewed in the background.
func WithoutRenewal() LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.renew = false })
}

// WithRenewal cancels an earlier [WithoutRenewal], such as a default of the Locker. Default: leases are renewed in the background.
func WithRenewal() AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.renew = true })
}

// WithToken cancels an earlier [WithoutToken], such as a default of the Locker. Default: every exclusive lease has a token.
func WithToken() AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.token = true })
}

// WithoutToken gives the lease no fencing token. This saves the nodes some work, and the server's user needs no rights to
// keys under "redlock:". Use it for locks that only prevent duplicate work, and for resources that check no tokens.
// Default: every exclusive lease has a token.
func WithoutToken() LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.token = false })
}

// WithHomeFirst sends the request to the lock's home node first, and to the other nodes only if the home node grants the
// lock. The home node is the preferred node for a name, on which clients normally agree. The option prevents split votes
// when many callers try at the same moment, for example when a cache entry has expired. The winner needs one more round
// trip. If the home node refuses a call that does not wait, such as TryAcquire, the call checks on further nodes whether
// the lock is really held, and tries to acquire it if not. Under contention, waiting calls normally query the home node
// first even without this option. Default: off.
func WithHomeFirst() LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.homeFirst = true })
}

// WithoutClockProbes checks the nodes' clocks at renewals only. Without this option, each node's clock is sampled every
// tenth of the TTL, and at least once a second, so that a lease expires in time if a node's clock jumps ahead and the node
// drops the lock early. Use this option for locks that only prevent duplicate work, and for resources that check fencing
// tokens. Default: clocks are sampled.
func WithoutClockProbes() LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.probes = false })
}

// WithParent makes the lease's context a child of parent: it has parent's values, and is canceled with parent. Canceling
// parent does not release the lock, which is renewed until [Lease.Release]. Default: the lease's context has the values of
// the ctx passed to the call, but is not canceled with that ctx.
func WithParent(parent context.Context) AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.parent = parent })
}

// WithMaxWait limits how long [Locker.Acquire] and [Locker.Do] wait for the lock, and how long [Locker.AcquireUnlessHeld] and
// [Locker.TryDo] retry split votes. It does not limit the work under the lock. A deadline of ctx limits both the wait and the
// work; the wait stops after d or at that deadline, whichever is earlier. If d is 0 or less, for example because a time budget
// is used up, the call makes one attempt without waiting. Default: only ctx limits the wait.
//
// When d has elapsed, a call that waits for a holder makes a last attempt, which takes one round trip, so that the error
// describes the current state of the lock. The error is a [context.DeadlineExceeded], joined either with a [*HeldError], which
// says who holds the lock and for how long at most, or with [ErrNoQuorum].
func WithMaxWait(d time.Duration) AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.maxWait, c.limitsWait = d, true })
}

// WithMaxTTL sets MaxTTL: the longest time (TTL plus grace) for which any client of these nodes may hold a lock without
// renewing it. A node that may have lost its locks, for example in a restart, grants no locks for about that long. That
// period is its quarantine; see [GuardPolicy].
//
// Use the same value for all clients. The nodes remember the largest value that any client has used: once a single client
// has used one hour, every later quarantine lasts an hour, until the command redlock lower-ttl lowers the value. A Locker
// that raises the value logs a warning. One with [GuardOff] raises it too, with its first fencing token. The range is
// [MinTTL] to a year. Default [DefaultMaxTTL].
func WithMaxTTL(d time.Duration) Option {
	return lockerOption(func(c *config) { c.maxTTL = d })
}

// WithVotes sets how many nodes must hold a lease for it to be valid. With N nodes and a majority of q = N/2+1, a lease
// with v votes stays exclusive even if up to v-q of its nodes forget it or have a clock jump. The lease is lost if N-v+1
// nodes do not reply. The range is q to N. Default: a majority of the nodes.
func WithVotes(votes int) Option {
	return lockerOption(func(c *config) { c.votes = votes })
}

// WithDrift sets the clock errors that leases allow for: rate is the relative difference in speed between this machine's
// clock and a node's, in [0, 1), and step is the largest forward step of a node's clock within one TTL. Default: rate
// [clock.DefaultRate], step 0. If the machines run chrony, either set chrony's maxslewrate to 500, or pass a rate of 0.16.
//
// Nodes expire locks by their own clocks. Every reply includes the node's time, and while leases are held, each node's
// clock is sampled every tenth of the shortest TTL, and at least once a second. Suppose a node's clock showed n when it
// granted the lock, and n' in its reply to a later request, sent at s'. Then the lease relies on that node at most until
//
//	s' + (n + TTL - n')*(1 - rate) - step - 2ms
//
// and either expires by then or is renewed at once. So if one node's clock steps forward, by any amount, no other client
// gets a lock that is held on one node more than a majority; see [WithVotes]. With a bare majority, two clients may hold
// the lock until the next sample.
func WithDrift(rate float64, step time.Duration) Option {
	return lockerOption(func(c *config) { c.drift = clock.Drift{Rate: rate, Step: step} })
}

// WithEvenNodes allows an even number of nodes. An even number N tolerates no more failures than N-1 nodes do. Default: an
// even number is an error.
func WithEvenNodes() Option {
	return lockerOption(func(c *config) { c.even = true })
}

// WithNamespace prefixes the keys of all locks of this Locker with "namespace:". Without a prefix, the key on the nodes is
// the lock name, byte for byte, as in other Redlock clients. Default: no prefix.
func WithNamespace(namespace string) Option {
	namespace = strings.Clone(namespace)
	return lockerOption(func(c *config) { c.namespace = namespace })
}

// WithHooks sets functions that are called when something happens to a lock or a node, for logs and metrics. [LogHooks]
// returns hooks that write to a logger. Default: no hooks.
func WithHooks(hooks Hooks) Option {
	return lockerOption(func(c *config) { c.hooks = hooks })
}

// WithClock sets the clock that measures leases, for tests. Default [clock.System], which follows the virtual time of a
// synctest bubble.
func WithClock(clk clock.Clock) Option {
	return lockerOption(func(c *config) { c.clock = clk })
}
