package redlock

import (
	"context"
	"fmt"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// A kind is a kind of lock: exclusive (below), shared (shared.go) or a semaphore (permits.go). It has all the behavior in
// which the kinds differ, and no state.
//
// To add a kind, write a type that embeds exclusive and overrides what differs. Then add the setting of its option to
// kindSettings, and the type to optionalKinds.
type kind interface {
	// requested reports whether the options of a call ask for this kind.
	requested(s kindSettings) bool
	// describe names the kind in error messages, in terms of the option that asks for it.
	describe(s kindSettings) string
	// traits says what the kind's leases exclude, and how they can change their owner.
	traits() traits
	// validate returns one error for each reason why the lock called name cannot have this kind.
	validate(l *Locker, name string, s kindSettings) []error
	// prepare chooses the wait queue of a new call (c.Key and c.Policy), and may change its Redis key (c.lock and c.List). All
	// four are preset for an exclusive lock.
	prepare(l *Locker, c *call)
	// attempt makes one attempt to acquire the lock. A claim is the engine's handle for a lock that the nodes have granted.
	attempt(ctx context.Context, l *Locker, c *call) (*quorum.Claim, error)
	// waitsForItself returns an error if failure shows that c would wait for a lease that its own caller holds.
	waitsForItself(ctx context.Context, l *Locker, c *call, failure *quorum.MissError) error
	// pin restricts c to the single lock called name, for Resume and Recover.
	pin(l *Locker, c *call, name string)
	// started is called when a lease has begun, before any of its hooks.
	started(c *call, lease *Lease)
}

// traits are the facts about a kind that the rest of this package asks for.
type traits struct {
	// excludesAll is true if a lease excludes every other lease on its name. AcquireAll accepts only such kinds.
	excludesAll bool
	// shared is true if the nodes store the lease as one of the key's readers; see [quorum.Terms.Shared]. Such a lease has no
	// fencing token, and can be neither handed over nor transferred.
	shared bool
	// canHandOver is true if a release passes the lock directly to a waiting call of the same Locker.
	canHandOver bool
	// canTransfer is true if a lease can move to another process, with a ticket or by Recover.
	canTransfer bool
}

// kindSettings holds the options that ask for a kind.
type kindSettings struct {
	// shared is true if WithShared was given.
	shared bool
	// permits is the number from WithPermits. It is 1 for an ordinary lock.
	permits int
}

// exclusiveSettings ask for none of the optionalKinds.
var exclusiveSettings = kindSettings{permits: 1}

// optionalKinds lists the kinds that an option can ask for.
var optionalKinds = []kind{shared{}, semaphore{}}

// WithExclusive cancels all earlier options that ask for another kind of lock, such as [WithShared] and [WithPermits]. Append
// it to options that come from other code if your work needs mutual exclusion. Default: a lease is exclusive.
func WithExclusive() AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.kindSettings = exclusiveSettings })
}

// chooseKind sets c.kind to the kind that the options ask for, if any. If they ask for several, it sets c.kindErr.
func (c *leaseConfig) chooseKind() {
	var chosen kind
	for _, k := range optionalKinds {
		switch {
		case !k.requested(c.kindSettings):
		case chosen == nil:
			chosen, c.kind = k, k
		default:
			c.kindErr = fmt.Errorf("%s and %s: a lease cannot be of both kinds", chosen.describe(c.kindSettings), k.describe(c.kindSettings))
		}
	}
	if c.kind.traits().shared { // readers have no tokens, and cannot split the votes
		c.token, c.homeFirst = false, false
	}
}

// checkTransfer returns a [*ConfigError] if a lease with these settings cannot move to another process.
func (c *leaseConfig) checkTransfer() error {
	if c.kind.traits().canTransfer {
		return nil
	}
	return transferError(c.kind.describe(c.kindSettings))
}

// transferError rejects Detach, Resume and Recover for a lease of the described kind.
func transferError(kind string) error {
	return configError(fmt.Errorf("%s: such a lease cannot change its owner, so acquire a new one", kind))
}

// exclusive is the default kind: a mutex.
type exclusive struct{}

// requested returns false, because a lock is exclusive if the options ask for nothing else.
func (exclusive) requested(kindSettings) bool { return false }

func (exclusive) describe(kindSettings) string { return "WithExclusive" }

func (exclusive) traits() traits {
	return traits{excludesAll: true, canHandOver: true, canTransfer: true}
}

func (exclusive) validate(*Locker, string, kindSettings) []error { return nil }

func (exclusive) prepare(_ *Locker, c *call) { c.Policy = waiting.OneAtATime }

func (exclusive) attempt(ctx context.Context, l *Locker, c *call) (*quorum.Claim, error) {
	return l.claim(ctx, c)
}

func (exclusive) waitsForItself(ctx context.Context, l *Locker, c *call, failure *quorum.MissError) error {
	return l.waitsForOwnLease(ctx, c, failure, "which cannot be upgraded")
}

func (exclusive) pin(l *Locker, c *call, name string) {
	c.lock = l.keyOf(name)
	c.Key = c.lock
}

func (exclusive) started(*call, *Lease) {}
