package lock

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// WithWaiter returns subject on Redis servers where another client waits, all the time, for a name that is never released.
// Compared with subject itself, it shows what contention for one name costs the callers of all other names. subject's
// lock must renew itself automatically.
func WithWaiter(subject Subject) Subject { return withWaiter{subject} }

type withWaiter struct{ Subject }

func (s withWaiter) Name() string { return s.Subject.Name() + " beside a waiter" }

func (s withWaiter) About() string {
	return s.Subject.Name() + " on servers of its own, where another client waits for another name all the time"
}

// LoadOnly implements [LoadOnly]: the other scenarios have waiters of their own.
func (withWaiter) LoadOnly() {}

// Host implements [Hoster], so that the waiter does not affect other subjects.
func (withWaiter) Host(ctx context.Context, nodes int) (measure.Servers, error) {
	return measure.StartFleet(ctx, nodes)
}

func (s withWaiter) Open(ctx context.Context, site measure.Site) (Client, error) {
	holder, err := s.Subject.Open(ctx, site)
	if err != nil {
		return nil, err
	}
	name := "benchmark:contended:" + rand.Text()
	hold, err := acquireWithin(ctx, acquireTimeout, holder, name)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("acquiring the contended name: %w", err), holder.Close())
	}
	waiter, err := s.Subject.Open(ctx, site)
	if err != nil {
		return nil, errors.Join(err, holder.Close())
	}
	waitCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	c := &besideWaiter{Client: holder, hold: hold, waiter: waiter, stop: stop}
	c.waiting.Go(func() {
		if _, err := waiter.Acquire(waitCtx, name); waitCtx.Err() == nil {
			c.err = errors.Join(errors.New("the waiter stopped waiting before the measurement was over"), err)
		}
	})
	return c, nil
}

// A besideWaiter is a client that holds a name for which a second client waits.
type besideWaiter struct {
	Client
	hold    Hold
	waiter  Client
	stop    context.CancelFunc
	waiting sync.WaitGroup
	// err is set if the waiter's call returned before Close, which invalidates the measurement.
	err error
}

func (c *besideWaiter) Close() error {
	c.stop()
	c.waiting.Wait()
	return errors.Join(c.err, c.hold.Release(context.Background()), c.waiter.Close(), c.Client.Close())
}
