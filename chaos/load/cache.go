package load

import (
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// A CacheUse describes how the clients of [Ask] use a cache.
type CacheUse struct {
	_ struct{}

	// Callers is the number of concurrent callers of each client. Default: one.
	Callers int
	// Every makes all callers of all clients request the same new key at the same time, once per period, for Rounds
	// periods. Default: each caller requests one of the load's Locks at random, and pauses for up to Rest between
	// requests.
	Every  time.Duration
	Rounds int
	Rest   time.Duration
	// Changes is the share of calls, from 0 to 1, that change the source and invalidate the key instead of requesting it.
	// Hurry is the share of requests with a random timeout of up to Patience.
	Changes, Hurry float64
	Patience       time.Duration
}

// Ask returns a function for [experiment.Load].Work that requests keys from a cache.
func Ask(how CacheUse) func(ctx context.Context, c *experiment.Client) {
	return func(ctx context.Context, c *experiment.Client) {
		runConcurrentCalls(ctx, c, how.Callers, func(ctx context.Context, caller int, apart time.Duration) {
			a := cacheCaller{CacheUse: how, Client: c, rand: rng.New(c.Seed(), askDraws, uint64(caller))}
			a.work(ctx, apart)
		})
	}
}

// askDraws separates the random numbers of callers from those of loads.
const askDraws = 1

// A cacheCaller is one caller of a client.
type cacheCaller struct {
	CacheUse
	*experiment.Client
	rand rng.Rand
}

// work requests keys until ctx ends. apart separates callers by a few nanoseconds, so that their order is always the
// same.
func (a *cacheCaller) work(ctx context.Context, apart time.Duration) {
	for round := 1; a.Every > 0; round++ {
		wait := time.Duration(round)*a.Every + apart - a.Now()
		if wait > 0 && !a.Sleep(ctx, wait) || a.Rounds > 0 && round > a.Rounds {
			return
		}
		if wait > 0 { // a round that the client slept through is skipped
			a.ask(ctx, fmt.Sprint("key", round))
		}
	}
	for a.Sleep(ctx, a.rand.UpTo(a.Rest)) {
		key := a.Load().Locks[a.rand.Pick(len(a.Load().Locks))]
		if a.rand.Share(a.Changes) {
			a.Change(context.WithoutCancel(ctx), key)
			continue
		}
		a.ask(ctx, key)
	}
}

func (a *cacheCaller) ask(ctx context.Context, key string) {
	if a.rand.Share(a.Hurry) {
		hurried, cancel := context.WithTimeout(ctx, a.rand.UpTo(a.Patience))
		defer cancel()
		ctx = hurried
	}
	a.Get(ctx, key)
}
