package campaign

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/load"
)

// ownPrefix is the prefix of the names of uncontended locks.
const ownPrefix = "own/"

// isOwn reports whether the lock is an uncontended one.
func isOwn(name string) bool { return strings.HasPrefix(name, ownPrefix) }

// ownNames is how many uncontended locks a client uses in turn. It is so many that leftover keys of a fault have
// expired when a name is used again.
const ownNames = 4096

// ownRest is the pause between two uncontended locks.
const ownRest = 20 * time.Millisecond

// work competes for the load's locks, and uses uncontended locks at the same time.
func work(lockUse load.LockUse) func(context.Context, *experiment.Client) {
	compete := load.Contend(lockUse)
	return func(ctx context.Context, c *experiment.Client) {
		var both sync.WaitGroup
		both.Go(func() { compete(ctx, c) })
		both.Go(func() { useOwnLocks(ctx, c) })
		both.Wait()
	}
}

// useOwnLocks acquires and releases one uncontended lock after the other. The names include a random number, so that a
// process that replaces another one uses new names.
func useOwnLocks(ctx context.Context, c *experiment.Client) {
	self := fmt.Sprintf("%s%s/%08x", ownPrefix, c.Name(), rand.Uint32())
	for i := 0; c.Sleep(ctx, ownRest); i++ {
		acquireAndRelease(ctx, c, fmt.Sprintf("%s/%d", self, i%ownNames))
	}
}

// acquireAndRelease waits for the lock for up to a TTL, as most programs do, and releases it.
func acquireAndRelease(ctx context.Context, c *experiment.Client, name string) {
	ttl := c.Load().TTL
	acquireCtx, cancel := context.WithTimeout(ctx, ttl)
	defer cancel()
	held, err := c.Acquire(acquireCtx, name, experiment.Terms{TTL: ttl, Wait: true})
	if err != nil {
		return
	}
	releaseCtx, end := context.WithTimeout(context.WithoutCancel(ctx), ttl)
	defer end()
	_ = held.Release(releaseCtx) // the history has the result
}
