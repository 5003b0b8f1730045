package taskqueue

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
)

// A Consumer reads through its client's pool in two cases, in which a private connection would not behave like the client:
//
//   - A Sentinel client closes the connections of its pool at a failover, and notifies no other client. A private connection
//     would keep taking tasks from the old primary, and those tasks would run again on the new one.
//   - A client may need its hooks to connect, and hooks cannot be copied.

const (
	// sharedBlock is the longest blocking read on a pooled connection. It is short because such a read cannot be
	// interrupted.
	sharedBlock = 250 * time.Millisecond
	// sharedPollInterval is the time between two reads of a Consumer that polls because too many pooled connections are
	// blocked.
	sharedPollInterval = 50 * time.Millisecond
	// privateRetryInterval is how long a reader uses the pool after a private connection has failed to open.
	privateRetryInterval = time.Minute
)

// isSentinelClient reports whether a client comes from [redis.NewFailoverClient].
func isSentinelClient(c *redis.Client) bool { return c.Options().Addr == "FailoverClient" }

// readShared reads new entries through the client's pool. If other consumers already wait on half of the pool's connections,
// it polls instead of waiting, so that outcomes, extensions and the application's own commands get through.
func (r *reader) readShared(ctx context.Context, node *redis.Client, count int64, block time.Duration) ([]redis.XMessage, error) {
	r.deadlines.run(ctx, r.client, r.member)
	if node == nil || block <= 0 { // the size of the pool is unknown, or does not matter
		return r.readOn(ctx, r.client, count, min(block, sharedBlock))
	}
	if poolWaiters.enter(node) {
		defer poolWaiters.leave(node)
		return r.readOn(ctx, r.client, count, min(block, sharedBlock))
	}
	messages, err := r.readOn(ctx, r.client, count, 0)
	if err == nil && len(messages) == 0 {
		_ = clock.Sleep(ctx, min(block, sharedPollInterval)) // if ctx is canceled, the next read reports it
	}
	return messages, err
}

// poolWaiters counts the consumers that wait on a connection of each client's pool. It is global because consumers that
// share a client have no other state in common.
var poolWaiters = waiterCounts{byClient: make(map[*redis.Client]int)}

type waiterCounts struct {
	mu       sync.Mutex
	byClient map[*redis.Client]int
}

// enter counts one more waiter and returns true, unless that would take more than half of the client's pool.
func (w *waiterCounts) enter(c *redis.Client) bool {
	size := c.Options().PoolSize
	if limit := c.Options().MaxActiveConns; limit > 0 {
		size = min(size, limit)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byClient[c] >= size/2 {
		return false
	}
	w.byClient[c]++
	return true
}

func (w *waiterCounts) leave(c *redis.Client) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byClient[c]--; w.byClient[c] == 0 {
		delete(w.byClient, c)
	}
}
