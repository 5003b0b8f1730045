package peers

import (
	"context"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Rueidislock returns the lock of the client library rueidis. It uses one server, renews its locks automatically, and
// wakes waiters through client-side caching.
func Rueidislock() lock.Subject {
	return rueidisSubject{described{
		"rueidislock", "rueidislock on one node, with the settings that its README gives for that: KeyMajority 1 and NoLoopTracking; " +
			"TryNextAfter is raised to the TTL",
	}}
}

type rueidisSubject struct{ described }

func (rueidisSubject) Fits(nodes int) bool { return nodes == 1 }

func (rueidisSubject) Open(_ context.Context, site measure.Site) (lock.Client, error) {
	locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{InitAddress: site.Addrs[:1]},
		KeyValidity:  site.TTL, KeyMajority: 1, NoLoopTracking: true,
		// After an attempt has timed out, which takes 20 ms by default, rueidislock waits for a notification that may never come.
		TryNextAfter: site.TTL,
	})
	if err != nil {
		return nil, err
	}
	return rueidisClient{locker}, nil
}

type rueidisClient struct{ locker rueidislock.Locker }

// Acquire lets ctx bound only the wait, as the other subjects do. rueidislock would also release the lock when ctx is done.
func (c rueidisClient) Acquire(ctx context.Context, name string) (lock.Hold, error) {
	parent, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	held, release, err := c.locker.WithContext(parent, name)
	if !stop() && err == nil { // ctx ended just as the lock was acquired, so rueidislock is releasing it
		release()
		err = ctx.Err()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return rueidisHold{valid: held.Err, release: func() { release(); cancel() }}, nil
}

func (c rueidisClient) Close() error {
	c.locker.Close()
	return nil
}

type rueidisHold struct {
	valid   func() error
	release func() // returns when the server has deleted the key
}

// Extend only reports whether the lock is still held: rueidislock renews it by itself, and has no call for that.
func (h rueidisHold) Extend(context.Context) error { return h.valid() }

func (h rueidisHold) Release(context.Context) error {
	err := h.valid()
	h.release()
	return err
}
