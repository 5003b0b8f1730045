package userspec_test

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A freezer stops a client's connections as soon as they receive a marker, which then stays in the socket as in a frozen process.
type freezer struct {
	marker         string
	frozen, thawed chan struct{}
	once           sync.Once
}

func freezeAt(marker string, opts *redis.Options) *freezer {
	f, dial := &freezer{marker: marker, frozen: make(chan struct{}), thawed: make(chan struct{})}, opts.Dialer
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	opts.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return freezingConn{conn, f}, nil
	}
	return f
}

type freezingConn struct {
	net.Conn
	*freezer
}

func (c freezingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if bytes.Contains(p[:n], []byte(c.marker)) {
		c.once.Do(func() { close(c.frozen) })
		<-c.thawed
	}
	return n, err
}

func TestFreeze_CacheWaiterReturnsNoExpiredValue(t *testing.T) {
	const ttl, freeze = 2 * time.Second, 10 * time.Second
	tests := map[string]struct {
		ttl time.Duration
		// polls is true if the announcement is lost, so that the waiter reads the value.
		polls bool
		// timersFirst is true if the waiter polls after the thaw before it sees the announcement.
		timersFirst bool
	}{
		"announcement in the socket":           {ttl: ttl},
		"announcement of a value without TTL":  {ttl: -1},
		"announcement after a poll":            {ttl: ttl, timersFirst: true},
		"reply to a poll in the socket":        {ttl: ttl, polls: true},
		"announcement of a value that is good": {ttl: time.Hour},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, host := virtualServer(t), machine.New()
				opts := server.Link(1).Options()
				f, a := freezeAt("first value", opts), newApp(t, opts)
				loader := newApp(t, server.Link(0).Options()).cache()
				_, claim, err := loader.Lock(a.ctx, "key", 0)
				testkit.Must(t, err)
				c, values := a.cache(stampede.WithClock(host)), make(chan string, 2)
				get := func() {
					entry, _ := c.GetOrLoad(a.ctx, "key", loadKey)
					values <- entry.Value
				}
				go get()
				time.Sleep(time.Second)
				if tc.polls {
					server.Link(1).CutSubscribers()
				}
				testkit.Must(t, claim.Set(a.ctx, "first value", tc.ttl))
				<-f.frozen
				resume := sync.OnceFunc(host.Halt(false))
				time.Sleep(freeze)
				if tc.timersFirst {
					a.locker.HoldElsewhere("rl:{key}")
					time.AfterFunc(time.Second, func() { _ = loader.Put(a.ctx, "key", "value of key", 0) })
					resume()
				}
				go get()
				time.Sleep(time.Millisecond)
				close(f.thawed)
				time.Sleep(time.Millisecond)
				resume()
				for range 2 {
					if got := await(t, "the call returns", values); got == "" || (got == "first value") != (tc.ttl > freeze) {
						t.Errorf("a call got %q, %v after a value was stored for %v", got, freeze, tc.ttl)
					}
				}
			})
		})
	}
}

func TestFreeze_ConsumerStartsNoTaskThatItHasLost(t *testing.T) {
	server := realServer(t)
	other := newApp(t, &redis.Options{Addr: server.Addr})
	f := freezeAt("the payload", server)
	frozen, visibility := newApp(t, server), taskqueue.WithVisibility(400*time.Millisecond)
	thaw := sync.OnceFunc(func() { close(f.thawed) })
	defer thaw()
	var starts atomic.Int64
	over := make(chan struct{}, 1)
	frozen.consume(func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "the payload" {
			starts.Add(1)
		} else if len(over) == 0 { // the task may be delivered again
			over <- struct{}{}
		}
		return nil
	}, visibility, taskqueue.WithConcurrency(1))
	must(other.producer().Publish(other.ctx, "the payload"))
	await(t, "the consumer is frozen", f.frozen)

	q := other.queue()
	testkit.Eventually(t, "another consumer has finished the task", func() bool {
		taken := must(q.Reclaim(other.ctx, taskqueue.ReclaimArgs{
			Stream: stream, Group: taskqueue.DefaultGroup, Consumer: "other", DeadStream: "tq:{q}:dead",
			Visibility: 400 * time.Millisecond, Count: 1, MaxDeliveries: 5,
		}))
		return len(taken.Entries) > 0 && q.Finish(other.ctx, taken.Entries[0].Attempt) == nil
	})
	thaw()
	must(other.producer().Publish(other.ctx, "next"))
	if await(t, "the next task runs", over); starts.Load() > 0 {
		t.Error("the consumer has started a task that another consumer had finished")
	}
}
