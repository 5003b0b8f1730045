package layer

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
)

// The module redlockgocron calls OwnLease and LongestTTL, and may be older than this module. So keep their signatures.

// overrides cancel the Locker's defaults that describe the application's work.
var overrides = []redlock.AcquireOption{
	redlock.WithMinHold(0), // also cancels WithRenewedHold
	redlock.WithMaxHold(0),
	redlock.WithMinValidity(0),
	redlock.WithRenewal(),
}

// OwnLease returns the options for a lease that a package acquires for itself on the application's Locker: the overrides of the
// Locker's defaults, followed by the package's own options.
//
// The defaults that describe the application's work do not apply, because the package decides how long its own work lasts:
// WithMinHold, WithRenewedHold, WithMaxHold, WithMinValidity and WithoutRenewal.
//
// The defaults that describe the process and its servers apply unless own overrides them: WithTTL, WithHolder, WithHomeFirst,
// WithoutClockProbes and WithoutToken. The last one may be set because the Redis user has no access to tokens, so it is overridden
// only for work that is impossible without a token; see [RequireToken].
//
// WithGrace protects mutual exclusion, and must never be overridden. Keep a TTL within [LongestTTL] instead.
func OwnLease(ctx context.Context, own ...redlock.AcquireOption) []redlock.AcquireOption {
	if ctx.Value(tokenKey{}) != nil {
		return slices.Concat(overrides, []redlock.AcquireOption{redlock.WithToken()}, own)
	}
	return slices.Concat(overrides, own)
}

// BackgroundHooks is the option for a lease that a package acquires or releases on a goroutine of its own, where a hook of the Locker
// must neither crash the process nor block the package.
var BackgroundHooks redlock.AcquireOption = struct {
	redlock.AcquireOption
	callbacks.Background
}{}

type tokenKey struct{}

// RequireToken returns a context for which [OwnLease] overrides WithoutToken. It is for a package that needs the fencing token of a
// lease that another package acquires, as the queue does with the election.
func RequireToken(ctx context.Context) context.Context {
	return context.WithValue(ctx, tokenKey{}, true)
}

// LongestTTL returns the longest TTL that leaves room for the Locker's grace within its MaxTTL.
func LongestTTL(locker *redlock.Locker) time.Duration { return locker.MaxTTL() - locker.Grace() }
