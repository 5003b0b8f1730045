package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// DefaultBackoff and DefaultMaxBackoff are the initial and the longest backoff after a term, unless [WithBackoff] is
	// given.
	DefaultBackoff    = time.Second
	DefaultMaxBackoff = 30 * time.Second
	// DefaultPoll is how often the nodes are polled unless [WithPoll] is given.
	DefaultPoll = time.Second
	// MinPoll is the shortest interval that [WithPoll] accepts.
	MinPoll = 10 * time.Millisecond
	// MaxRoleBytes is the maximum length of a role, including the Locker's namespace. It is the maximum length of a lock
	// name minus the length of the ":resign" suffix.
	MaxRoleBytes = redlock.MaxNameBytes - len(requestSuffix)
)

// An Option configures an Elector. An Option only records a value; [New] validates all options together.
type Option func(*config)

// config is the configuration of an Elector.
type config struct {
	lease   []redlock.AcquireOption
	backoff backoff
	poll    time.Duration
	check   func(context.Context) error
	// checkEvery is the interval and the timeout of check, or 0 without a health check.
	checkEvery time.Duration
	// hasCheck is true if WithHealthCheck was given, even with a nil function.
	hasCheck bool
	onEnded  func(Ended)
}

func newConfig(opts []Option) config {
	c := config{backoff: backoff{initial: DefaultBackoff, limit: DefaultMaxBackoff}, poll: DefaultPoll}
	for _, opt := range opts {
		if opt != nil {
			opt(&c)
		}
	}
	return c
}

// validate returns an error that names every rule that the configuration and the role break.
func (c config) validate(role string) error {
	var errs []error
	rule := func(broken bool, format string, args ...any) {
		if broken {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	rule(role == "", "the role is empty")
	rule(len(role) > MaxRoleBytes, "role %.32q... of %d bytes is over %d", role, len(role), MaxRoleBytes)
	rule(strings.HasSuffix(role, requestSuffix), "role %q ends in %q, which is reserved for requests to resign",
		role, requestSuffix)
	rule(strings.HasPrefix(role, "redlock:"), `role %q begins with "redlock:", which is reserved`, role)
	rule(slices.Contains(c.lease, redlock.WithShared()), "WithLease must not include redlock.WithShared: every candidate would be the leader")
	rule(c.backoff.initial <= 0, "backoff %v is not positive", c.backoff.initial)
	rule(c.backoff.limit < c.backoff.initial, "maximum backoff %v is under the initial backoff %v", c.backoff.limit, c.backoff.initial)
	rule(c.poll < MinPoll, "poll interval %v is under %v", c.poll, MinPoll)
	if c.hasCheck {
		rule(c.check == nil, "the health check is nil")
		rule(c.checkEvery <= 0, "health check interval %v is not positive", c.checkEvery)
	}
	return configError(errs...)
}

// WithLease sets options for the lease with which the leader holds the role. redlock.WithTTL sets how long other candidates
// wait after a leader has died, redlock.WithHolder sets the label that observers see, and redlock.WithMaxHold limits the
// length of a term. Repeated calls of WithLease accumulate. Default: the options of the Locker, except for WithMinHold,
// WithRenewedHold, WithMaxHold, WithMinValidity and WithoutRenewal, which apply to a term only if they are given here.
//
// redlock.WithParent has no effect here, because a term's context is always a child of Run's context. With
// redlock.WithoutToken, Term.Token is 0. With redlock.WithoutRenewal, each term expires after one TTL.
//
// [New] refuses redlock.WithShared. If another of opts is invalid, Run returns the error.
func WithLease(opts ...redlock.AcquireOption) Option {
	opts = slices.Clone(opts)
	return func(c *config) { c.lease = append(c.lease, opts...) }
}

// WithBackoff sets how long the Elector waits after a term before it campaigns again, which lets other candidates win. The
// backoff equals the argument initial if the leader resigned or became unhealthy, or if the work returned nil or [ErrUnhealthy]
// on its own. If the work fails several times in a row, the backoff doubles each time, up to limit. A term that lasts longer
// than limit resets the backoff to initial. After a lost lease there is no backoff.
//
// Random jitter shortens each backoff by up to half. With a backoff under 300 ms, a leader that has resigned may win again
// before the other candidates. Both arguments must be positive. Defaults: [DefaultBackoff] and [DefaultMaxBackoff].
func WithBackoff(initial, limit time.Duration) Option {
	return func(c *config) { c.backoff = backoff{initial: initial, limit: limit} }
}

// WithHealthCheck lets a process lead only while check returns nil. check is called before each campaign, again between the
// election and the start of the work, and then at the given interval. If check fails or takes longer than the interval, the
// term's context is canceled with the cause [ErrUnhealthy], and the Elector does not campaign until check passes again.
// Calls of check never overlap. check must return when its context is done. Default: no health check.
func WithHealthCheck(check func(ctx context.Context) error, every time.Duration) Option {
	return func(c *config) { c.check, c.checkEvery, c.hasCheck = check, every, true }
}

// WithPoll sets how often the nodes are polled. A leader polls for requests to resign, Observe polls for the current
// leader, and RequestResign polls for the end of the term. The interval must be at least [MinPoll]. Default [DefaultPoll].
func WithPoll(every time.Duration) Option {
	return func(c *config) { c.poll = every }
}

// WithEnded sets a function that is called after each term, once the role has been given up and before the next campaign.
// The function runs in the goroutine of Run, so it delays the next campaign. It must not call Close or Resign. Default:
// none; errors of the work are logged.
func WithEnded(ended func(Ended)) Option {
	return func(c *config) { c.onEnded = ended }
}

var errNilLocker = errors.New("the locker is nil")
