package atomic_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

const (
	clients      = 8 // each with connections of its own
	callers      = 8 // per client
	totalCallers = clients * callers
)

// runConcurrently starts a server, and runs the Redis commands in given on it. It then calls caller concurrently from many
// goroutines, which are spread over several clients. It returns a separate client of that server, for checking the
// results.
func runConcurrently(t *testing.T, given []string, caller func(ctx context.Context, r *atomic.Recipes, number int) error) *redis.Client {
	t.Helper()
	addr := quorumtest.RedisServer(t).Addr()
	plain := client(t, &redis.Options{Addr: addr})
	for _, line := range given {
		testkit.Must(t, plain.Do(t.Context(), command(line)...).Err())
	}
	var (
		start = make(chan struct{})
		work  sync.WaitGroup
		errs  = make([]error, totalCallers)
	)
	for c := range clients {
		r := recipes(t, client(t, &redis.Options{Addr: addr, PoolSize: callers}))
		for i := range callers {
			number := c*callers + i
			work.Go(func() {
				<-start
				errs[number] = caller(t.Context(), r, number)
			})
		}
	}
	close(start)
	work.Wait()
	testkit.Must(t, errors.Join(errs...))
	return plain
}

// A tally collects the results of the callers.
type tally[T any] struct {
	mu  sync.Mutex
	all []T
}

func (c *tally[T]) add(item T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, item)
}

// Many callers call Hit concurrently, over many short rate limit windows. Within one window, the allowed hits get the
// counts 1, 2, 3 and so on, each at most once. Over all windows, a count n can therefore not occur more often than n-1,
// and no count may exceed the limit.
func TestHit_NeverExceedsLimitUnderConcurrency(t *testing.T) {
	t.Parallel()
	const limit = 20
	var allowed tally[int64]
	runConcurrently(t, nil, func(ctx context.Context, r *atomic.Recipes, _ int) error {
		for range 200 {
			window, err := r.Hit(ctx, "h", limit, 10*time.Millisecond)
			if err == nil {
				allowed.add(window.Count)
			} else if !errors.Is(err, atomic.ErrLimit) {
				return err
			}
		}
		return nil
	})
	times := make([]int, limit+2)
	for _, count := range allowed.all {
		times[min(count, limit+1)]++
	}
	if times[limit+1] > 0 {
		t.Errorf("%d hits were allowed over the limit", times[limit+1])
	}
	for count := 2; count <= limit; count++ {
		if times[count] > times[count-1] {
			t.Errorf("count %d was given out %d times, and %d only %d times", count, times[count], count-1, times[count-1])
		}
	}
	if times[1] < 2 {
		t.Errorf("only %d windows began, want several", times[1])
	}
}

// Two callers race to reserve each order, and exactly one of them takes stock for it. At the end, the stock, the order log
// and the hash of reserved orders must match what the callers were told.
func TestReserve_KeepsStockAndLogConsistentUnderConcurrency(t *testing.T) {
	t.Parallel()
	const stock, rounds = 400, 20
	var reserved tally[atomic.Order]
	plain := runConcurrently(t, []string{fmt.Sprint("SET {shoe}:stock ", stock)}, func(ctx context.Context, r *atomic.Recipes, number int) error {
		for round := range rounds {
			order := shoes(fmt.Sprintf("order %d of %d", round, number/2), int64(1+(number/2+round)%3))
			done, err := r.Reserve(ctx, order)
			switch {
			case errors.Is(err, atomic.ErrShort):
			case err != nil:
				return err
			case done.Left < 0:
				return fmt.Errorf("%d left after %q", done.Left, order.ID)
			case !done.Already:
				reserved.add(order)
			}
		}
		return nil
	})
	var ids []string
	left := int64(stock)
	for _, order := range reserved.all {
		ids = append(ids, order.ID)
		left -= order.Quantity
		if got := plain.HGet(t.Context(), "{shoe}:stock:reserved", order.ID).Val(); got != fmt.Sprint(order.Quantity) {
			t.Errorf("order %q has %s among the reserved, want %d", order.ID, got, order.Quantity)
		}
	}
	if got := plain.Get(t.Context(), "{shoe}:stock").Val(); left < 0 || got != fmt.Sprint(left) {
		t.Errorf("stock is %s; by the orders that callers reserved it is %d", got, left)
	}
	log := plain.LRange(t.Context(), "{shoe}:orders", 0, -1).Val()
	slices.Sort(log)
	slices.Sort(ids)
	if !slices.Equal(log, ids) || len(slices.Compact(ids)) != len(log) {
		t.Errorf("the log has %q, and callers reserved %q", log, ids)
	}
	if left > 2 {
		t.Errorf("%d left: the stock never ran out, so the test did not reach its scenario", left)
	}
}
