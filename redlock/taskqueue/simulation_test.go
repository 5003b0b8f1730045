package taskqueue_test

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A simulation is a miniredis server behind a simulated network, in virtual time. Tests of a consumer's timing use it, because no stall
// of the machine can affect them there. Tests of the scripts use real servers.
type simulation struct {
	t       *testing.T
	mini    *miniredis.Miniredis
	network *fakeredis.Server
	clients int
}

// simulate runs test in parallel with other tests, in a bubble of its own. c is a client of the simulation's server.
func simulate(t *testing.T, test func(t *testing.T, s *simulation, c *redis.Client)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(26 * 365 * 24 * time.Hour) // a bubble starts in 2000, but the queue needs times with 16 digits
		s := &simulation{t: t, mini: miniredis.NewMiniRedis()}
		conn, err := s.mini.Dial() // starts the server without a listener
		testkit.Must(t, err)
		testkit.Must(t, conn.Close())
		s.network = fakeredis.New(0, clock.Process(), fakeredis.Config{Serve: func(c net.Conn) { s.mini.Server().ServeConn(c) }})
		alive, stop := context.WithCancel(context.Background())
		go func() { // the keys of miniredis do not expire by themselves
			for clock.Sleep(alive, 10*time.Millisecond) == nil {
				s.mini.FastForward(10 * time.Millisecond)
			}
		}()
		t.Cleanup(func() {
			stop()
			testkit.Must(t, s.network.Close())
			s.mini.Close()
			time.Sleep(time.Minute) // go-redis retries its connections in the background
		})
		c, _ := s.connect()
		test(t, s, c)
	})
}

// connect returns a client with a network link of its own.
func (s *simulation) connect() (*redis.Client, *fakeredis.Link) {
	s.clients++
	link := s.network.Link(s.clients)
	link.SetWeather(network.Weather{Least: 100 * time.Microsecond, Most: 500 * time.Microsecond})
	return client(s.t, link.Options()), link
}

// start runs a consumer with the default settings, until crash is called or the test ends.
func (s *simulation) start(h taskqueue.Handler[string], opts ...taskqueue.ConsumerOption) (crash func()) {
	s.t.Helper()
	c, link := s.connect()
	consumer, err := taskqueue.NewConsumer(c, queue, h, append(opts, taskqueue.WithGrace(0))...)
	testkit.Must(s.t, err)
	ctx, stop := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = consumer.Run(ctx) })
	s.t.Cleanup(running.Wait)
	return func() {
		link.Hold(faultproxy.Both)
		link.Reset()
		stop()
	}
}

// hang is a handler that returns only when its context is canceled.
func hang(ctx context.Context, _ taskqueue.Task[string]) error {
	<-ctx.Done()
	return ctx.Err()
}

// publishMany publishes n tasks with the same payload.
func publishMany(t *testing.T, c redis.UniversalClient, n int, payload string, opts ...taskqueue.PublishOption) {
	t.Helper()
	for ; n > 0; n -= taskqueue.MaxCount {
		_, err := producer(t, c).PublishMany(t.Context(), slices.Repeat([]string{payload}, min(n, taskqueue.MaxCount)), opts...)
		testkit.Must(t, err)
	}
}

// A timeline records when handlers start.
type timeline struct {
	mu     sync.Mutex
	starts map[string][]time.Time
}

// handler returns a handler that records its start, and then works for the duration that takes returns.
func (l *timeline) handler(takes func() time.Duration) taskqueue.Handler[string] {
	return func(ctx context.Context, task taskqueue.Task[string]) error {
		l.mu.Lock()
		if l.starts == nil {
			l.starts = make(map[string][]time.Time)
		}
		l.starts[task.Payload] = append(l.starts[task.Payload], time.Now())
		l.mu.Unlock()
		return clock.Sleep(ctx, takes())
	}
}

// of returns when the tasks with this payload have started, in order.
func (l *timeline) of(payload string) []time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.starts[payload])
}

// await waits until n tasks with this payload have started, and returns when they did.
func (l *timeline) await(t *testing.T, payload string, n int) []time.Time {
	t.Helper()
	for end := time.Now().Add(3 * time.Minute); len(l.of(payload)) < n; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d tasks %q have started after three minutes, want %d", len(l.of(payload)), payload, n)
		}
	}
	return l.of(payload)
}

// between returns a function that returns random durations in [least, most].
func between(least, most time.Duration) func() time.Duration {
	return func() time.Duration { return least + rand.N(most-least+1) }
}
