package progress

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// A workload starts the calls of one client.
type workload struct {
	name string
	// unit is the time that the product may need to get over a crash.
	unit time.Duration
	// contends is true if all clients want the same names.
	contends bool
	// data is true if the workload uses the data server, and streams if it needs streams there.
	data, streams bool
	start         func(c *client)
}

var lockWorkloads = []workload{
	contended("lock", 1, func(c *client, name string, w work) error { return c.locker.Do(c.ctx, name, w) }),
	contended("handover", 3, func(c *client, name string, w work) error { return c.locker.Do(c.ctx, name, w) }),
	contended("try", 1, func(c *client, name string, w work) error {
		return c.tryAfter(c.between(50*ms, 250*ms), name, w)
	}),
	contended("ticks", 1, func(c *client, name string, w work) error { // all clients try at the same moments, like scheduled jobs
		const interval = 300 * ms
		return c.tryAfter(interval-c.now()%interval, name, w)
	}),
	contended("permits", 1, func(c *client, name string, w work) error {
		return c.locker.Do(c.ctx, name, w, redlock.WithPermits(2))
	}),
	contended("shared", 1, func(c *client, name string, w work) error {
		if c.between(0, 1) == 0 {
			return c.locker.Do(c.ctx, name, w, redlock.WithShared())
		}
		return c.locker.Do(c.ctx, name, w)
	}),
	contended("several", 1, func(c *client, name string, w work) error {
		names := []string{name, fmt.Sprint(name, "+", c.seat%2)}
		return c.locker.DoAll(c.ctx, names, func(ctx context.Context, _ *redlock.Leases) error { return w(ctx, nil) })
	}),
	contended("leader", 1, leadBriefly),
	{name: "term", unit: ttl, start: leadForever},
	{name: "full-semaphore", unit: ttl, start: tryFullSemaphore},
	{name: "private", unit: ttl, start: func(c *client) {
		c.eachLane(func(lane string, home int) {
			name := c.homed(fmt.Sprint(lane, c.id, "-"), home)
			c.loop(lane, 100*ms, 700*ms, func() error { return c.neverHeld(c.locker.TryDo(c.ctx, name, idle)) })
		})
	}},
	inTurns("private-kinds", 150*ms, 350*ms),
	inTurns("sparse", 2*time.Second, 2500*ms),
	inTurns("sparse-short-ttl", 2*time.Second, 2500*ms, redlock.WithTTL(time.Second)),
	{name: "arrivals", unit: ttl, start: arrive},
}

// work is what a caller does while it holds a lock.
type work = func(context.Context, *redlock.Lease) error

func idle(context.Context, *redlock.Lease) error { return nil }

// workFor returns work that takes about d.
func (c *client) workFor(d time.Duration) work {
	return func(ctx context.Context, _ *redlock.Lease) error { return clock.Sleep(ctx, c.between(d*3/4, d*5/4)) }
}

// eachLane calls f for two lanes. The names of "home" prefer the first node, which most faults impair, and those of "away" the last.
func (c *client) eachLane(f func(lane string, home int)) {
	f("home", 0)
	f("away", c.nodes-1)
}

// contended lets some callers in every client compete for the name of each lane. A crowd wants only the first name.
func contended(name string, callers int, use func(c *client, name string, w work) error) workload {
	holds := map[string]time.Duration{"home": 200 * ms, "away": 500 * ms} // shorter holds would make the table slow
	return workload{name: name, unit: ttl, contends: true, start: func(c *client) {
		c.eachLane(func(lane string, home int) {
			if c.seat >= seats && lane != "home" {
				return
			}
			name := c.homed(lane, home)
			for range callers {
				c.loop(lane, ms, 100*ms, func() error {
					err := use(c, name, c.workFor(holds[lane]))
					if err != nil && !errors.Is(err, errNotJudged) {
						_ = clock.Sleep(c.ctx, time.Duration(callers)*time.Second)
					}
					return err
				})
			}
		})
	}}
}

// tryAfter makes one attempt after a pause. Who wins is a matter of chance, so a refusal is not judged.
func (c *client) tryAfter(pause time.Duration, name string, w work) error {
	if err := clock.Sleep(c.ctx, pause); err != nil {
		return err
	}
	if err := c.locker.TryDo(c.ctx, name, w); !errors.Is(err, redlock.ErrHeld) {
		return err
	}
	return errNotJudged
}

// newElector limits the backoff after a lost term to one unit. The default is longer than a run.
func (c *client) newElector(name string) *leader.Elector {
	return must(leader.New(c.locker, name, leader.WithBackoff(time.Second, ttl)))
}

// leadBriefly is a candidate that shuts down after a short term.
func leadBriefly(c *client, name string, w work) (err error) {
	e := c.newElector(name)
	defer func() { _ = e.Close() }()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	err = errors.New("the candidate has stopped without a term")
	_ = e.Run(ctx, func(ctx context.Context, _ leader.Term) error {
		defer cancel()
		err = w(ctx, nil)
		return nil
	})
	return err
}

// leadForever is a candidate that wants to stay the leader. A call is a quarter of a second of its term.
func leadForever(c *client) {
	e := c.newElector(c.homed("home", 0))
	c.owned = append(c.owned, e)
	c.running.Go(func() {
		_ = e.Run(c.ctx, func(ctx context.Context, _ leader.Term) error {
			for ctx.Err() == nil {
				c.record("home"+oneClient, func() error { return clock.Sleep(ctx, 250*ms) })
			}
			return nil
		})
	})
}

// tryFullSemaphore keeps the client's share of all permits, and keeps asking for another one. A refusal is the right answer.
func tryFullSemaphore(c *client) {
	const share = 2
	name, permits := c.homed("home", 0), redlock.WithPermits(share*seats)
	for range share {
		c.repeat(0, 100*ms, func() {
			_ = c.locker.Do(c.ctx, name, func(ctx context.Context, _ *redlock.Lease) error { <-ctx.Done(); return nil }, permits)
			_ = clock.Sleep(c.ctx, time.Second) // the call has failed
		})
	}
	c.loop("home", 500*ms, 1500*ms, func() error {
		if err := c.locker.TryDo(c.ctx, name, idle, permits); !errors.Is(err, redlock.ErrHeld) {
			return err
		}
		return nil
	})
}

// neverHeld returns the result of a call on a name that nobody else uses, and records ErrHeld as a false answer.
func (c *client) neverHeld(err error) error {
	if errors.Is(err, redlock.ErrHeld) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.falseAnswers = append(c.falseAnswers, fmt.Sprintf("at %.1fs: %v", c.now().Seconds(), err))
	}
	return err
}

// inTurns gives each client one name that nobody else uses. The client calls one entry point after the other, with a pause in
// between, so that each finds what another has left behind.
func inTurns(name string, least, most time.Duration, opts ...redlock.AcquireOption) workload {
	return workload{name: name, unit: ttl, start: func(c *client) {
		l, name := c.locker, c.homed(fmt.Sprint("home", c.id, "-"), 0)
		try := func(option redlock.AcquireOption) func() error {
			return func() error { return l.TryDo(c.ctx, name, idle, append(opts[:len(opts):len(opts)], option)...) }
		}
		var held *redlock.Lease
		calls := []func() error{
			func() error { return l.TryDo(c.ctx, name, idle, opts...) },
			try(redlock.WithShared()),
			try(redlock.WithHomeFirst()),
			try(redlock.WithPermits(1)),
			func() error {
				return l.Do(c.ctx, name, idle, append(opts[:len(opts):len(opts)], redlock.WithMaxWait(100*ms))...)
			},
			func() error {
				all, err := l.TryAcquireAll(c.ctx, []string{name, name + "+"}, opts...)
				if err != nil {
					return err
				}
				return all.Release(c.ctx)
			},
			func() (err error) { held, err = l.AcquireUnlessHeld(c.ctx, name); return err },
			func() error {
				if held == nil {
					return nil
				}
				return held.Release(c.ctx)
			},
			func() error { _, err := l.Status(c.ctx, name); return err },
			func() error { return l.Ready(c.ctx) },
		}
		turn := c.seat * 2 // never the turn that releases held
		c.loop("home", least, most, func() error {
			turn++
			return c.neverHeld(calls[(turn-1)%len(calls)]())
		})
	}}
}

// arrive starts calls with deadlines on new names, whether or not the earlier calls are done.
func arrive(c *client) {
	n := 0
	c.repeat(0, 600*ms, func() {
		n++
		c.eachLane(func(lane string, _ int) { // at the same moment, so that the calls can share a batch
			name := fmt.Sprint(lane, c.id, "-", n)
			c.running.Go(func() {
				ctx, cancel := context.WithTimeout(c.ctx, 300*ms)
				defer cancel()
				c.record(lane, func() error { return c.locker.Do(ctx, name, idle) })
			})
		})
	})
}
