package lock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Check verifies that every subject's lock provides mutual exclusion, on each number of nodes. The speed of a lock that
// does not is irrelevant.
func (s *Suite) Check(ctx context.Context, nodes []int) error {
	for _, n := range nodes {
		names, err := with(ctx, n, s.TTL, s.fitting(n), func(opened []openSubject) ([]string, error) {
			return measure.Each([]int{n}, "on %d nodes", opened, func(_ int, e openSubject) (string, error) {
				if strings.HasPrefix(e.About(), "not a lock") { // a baseline must do the work of a lock, but is none
					return "", e.check(ctx)
				}
				return e.Name(), e.check(ctx)
			})
		})
		if err != nil {
			return err
		}
		if names = measure.Where(names, func(name string) bool { return name != "" }); len(names) > 0 {
			s.Tell("on %d %s, two clients in one process exclude each other with %s", n, measure.Plural("node", n), strings.Join(names, ", "))
		}
	}
	return nil
}

// check verifies mutual exclusion between the subject's client and a second one.
func (e openSubject) check(ctx context.Context) error {
	second, err := e.Open(ctx, e.site)
	if err != nil {
		return err
	}
	return errors.Join(checkExclusion(ctx, e.client, second), second.Close())
}

const (
	refusedFor     = 100 * time.Millisecond // how long a held lock must be refused to another client
	acquireTimeout = 10 * time.Second       // how long acquiring a free lock may take
)

// checkExclusion verifies that the second client cannot acquire the lock while the first one holds it, and can do so
// afterwards.
func checkExclusion(ctx context.Context, first, second Client) error {
	const name = "benchmark:check"
	hold, err := acquireWithin(ctx, acquireTimeout, first, name)
	if err != nil {
		return fmt.Errorf("cannot acquire a free lock: %w", err)
	}
	if _, err := acquireWithin(ctx, refusedFor, second, name); err == nil {
		return errors.New("two clients hold the same lock")
	}
	if err := hold.Extend(ctx); err != nil {
		return fmt.Errorf("cannot extend a held lock: %w", err)
	}
	if err := hold.Release(ctx); err != nil {
		return fmt.Errorf("cannot release a held lock: %w", err)
	}
	hold, err = acquireWithin(ctx, acquireTimeout, second, name)
	if err != nil {
		return fmt.Errorf("cannot acquire a released lock: %w", err)
	}
	return hold.Release(ctx)
}

func acquireWithin(ctx context.Context, limit time.Duration, client Client, name string) (Hold, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return client.Acquire(ctx, name)
}
