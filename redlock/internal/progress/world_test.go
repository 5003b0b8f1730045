package progress

import (
	"context"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	ms  = time.Millisecond
	ttl = 10 * time.Second // the node timeout is 500 ms
	// seats is the number of regular clients.
	seats = 4
)

// A world is one run. Its last server is the data server of the cache or the queue.
type world struct {
	topology
	load    workload
	seed    uint64
	traced  bool
	start   time.Time
	servers []*fakeredis.Server
	streams *streamServer // nil unless the workload is a queue
	clients []*client     // by id, including those that have stopped
	running sync.WaitGroup

	mu           sync.Mutex
	rand         *rand.Rand
	calls        []call
	falseAnswers []string
	shared       map[string]any // state of the workload
}

// A client is one process.
type client struct {
	*world
	id, seat int // a client that replaces a crashed one has its seat
	ctx      context.Context
	stop     context.CancelFunc
	locker   *redlock.Locker
	data     *redis.Client
	owned    []any // what the census walks, and shutDown closes
}

// play runs one case in a bubble of its own. The bubble panics if a goroutine outlives its client.
func play(t *testing.T, top topology, load workload, f fault, seed uint64, traced bool) *result {
	r := &result{unit: load.unit, crowd: f.crowd}
	synctest.Test(t, func(*testing.T) {
		w := newWorld(top, load, seed, traced)
		defer w.close()
		for seat := range seats {
			w.addClient(seat)
		}
		time.Sleep(load.unit/5 + w.between(0, time.Second))
		w.trace("the fault begins")
		heal := f.begin(w)
		for i, tenths := range []int{steady: 3, halfway: 10, healed: 10, settled: 15, over: 10} {
			time.Sleep(time.Duration(tenths) * load.unit / 10)
			if r.samples[i] = w.sample(); i == healed {
				w.trace("the fault ends")
				heal()
			}
		}
		r.calls, r.falseAnswers = slices.Clone(w.calls), slices.Clone(w.falseAnswers)
	})
	return r
}

// newWorld starts the servers. The caller is in a bubble.
func newWorld(top topology, load workload, seed uint64, traced bool) *world {
	time.Sleep(26 * 365 * 24 * time.Hour) // a bubble starts in 2000, but the queue needs times with 16 digits
	w := &world{
		topology: top, load: load, seed: seed, traced: traced, start: time.Now(),
		rand: rand.New(rand.NewPCG(seed, 1)), shared: map[string]any{},
	}
	w.addServers()
	return w
}

func (w *world) addServers() {
	for i := range w.nodes + 1 {
		config := fakeredis.Config{Seed: w.seed, Uptime: time.Hour}
		if w.traced {
			config.Audit = func(e fakeredis.Execution) {
				if !strings.HasPrefix(e.Key, "redlock:") {
					w.trace("  node %d, client %d: %s %s: %.28q -> %.28q", i, e.Client, e.Op, e.Key, e.Before.Value, e.After.Value)
				}
			}
		}
		if i < w.nodes {
			config.Replicas = w.replicas
		} else if w.load.streams {
			w.streams = newStreamServer()
			config.Serve = w.streams.serve
		}
		w.servers = append(w.servers, fakeredis.New(i, clock.Process(), config))
	}
}

// addClient starts a client and its workload. The first client bootstraps the nodes.
func (w *world) addClient(seat int) *client {
	c := &client{world: w, id: len(w.clients), seat: seat}
	c.ctx, c.stop = context.WithCancel(context.Background())
	w.clients = append(w.clients, c)
	var nodes []redlock.Client
	for i, s := range w.servers {
		weather := network.Weather{Least: 100 * time.Microsecond, Most: 500 * time.Microsecond}
		if i < w.nodes && i != seat%w.nodes {
			weather.Least, weather.Most = weather.Least+w.distance/2, weather.Most+w.distance/2
		}
		s.Link(c.id).SetWeather(weather)
		o := s.Link(c.id).Options()
		if i == w.nodes && !w.load.streams { // as docs/cache.md advises
			o.ReadTimeout, o.DialTimeout, o.MaxRetries, o.DialerRetries, o.PipelinePoolSize, o.ContextTimeoutEnabled = 500*ms, 500*ms, -1, 1, -1, true
		}
		rdb := redis.NewClient(o)
		if c.owned = append(c.owned, rdb); i < w.nodes {
			nodes = append(nodes, redlock.Client{Redis: rdb, Replicas: w.replicas})
		} else {
			c.data = rdb
		}
	}
	if w.nodes > 0 {
		c.locker = must(redlock.NewWithClients(nodes, redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl), redlock.WithHolder(fmt.Sprint("c", c.id))))
		c.owned = append(c.owned, c.locker)
		if c.id == 0 {
			must(0, c.locker.Bootstrap(c.ctx, redlock.Forced()))
		}
	}
	w.load.start(c)
	return c
}

// shutDown stops a client, and closes what it owns in the background.
func (c *client) shutDown() {
	if c.ctx.Err() != nil {
		return
	}
	c.stop()
	c.running.Go(func() {
		for _, owned := range slices.Backward(c.owned) {
			if closer, is := owned.(io.Closer); is {
				_ = closer.Close() // the servers may be unreachable
			}
		}
	})
}

func (w *world) close() {
	w.trace("the run ends")
	for _, c := range w.clients {
		c.shutDown()
		for _, s := range w.servers {
			s.Link(c.id).Reset()
			s.Link(c.id).Release(faultproxy.Both)
		}
	}
	w.running.Wait()
	for _, s := range w.servers {
		must(0, s.Close())
	}
	if w.streams != nil {
		w.streams.close()
	}
	time.Sleep(time.Minute) // go-redis retries its connections in the background
}

// must panics with an error that only a mistake in this package can cause.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (w *world) now() time.Duration { return time.Since(w.start) }

// between returns a random duration.
func (w *world) between(least, most time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return least + time.Duration(w.rand.Int64N(int64(most-least)+1))
}

func (w *world) trace(format string, args ...any) {
	if w.traced {
		fmt.Printf("%9.4f %s\n", w.now().Seconds(), fmt.Sprintf(format, args...))
	}
}

// homed returns a name that begins with prefix, and whose preferred node has the index home.
func (w *world) homed(prefix string, home int) string { return nameWithHome(prefix, home, w.nodes) }

// nameWithHome returns a name that begins with prefix. home is the position of its preferred node among the sorted node names.
func nameWithHome(prefix string, home, nodes int) string {
	for i := 0; ; i++ {
		name, h := fmt.Sprint(prefix, i), fnv.New32a()
		_, _ = h.Write([]byte(name))
		if int(h.Sum32()%uint32(nodes)) == home {
			return name
		}
	}
}

// sharedValue returns the value that all clients share under a name. The first caller's fresh becomes that value.
func sharedValue[T any](w *world, name string, fresh T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	value, found := w.shared[name].(T)
	if !found {
		value, w.shared[name] = fresh, fresh
	}
	return value
}

// record runs f as one call of the lane.
func (c *client) record(lane string, f func() error) {
	begin := c.now()
	c.mu.Lock()
	i := len(c.calls)
	c.calls = append(c.calls, call{lane: lane, seat: c.seat, begin: begin, end: unfinished})
	c.mu.Unlock()
	err := f()
	c.trace("client %d, %s: took %v: %v", c.id, lane, c.now()-begin, err)
	if c.ctx.Err() != nil {
		err = errNotJudged
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls[i].end, c.calls[i].err = c.now(), err
}

// repeat calls f until the client stops, with a random pause before each call.
func (c *client) repeat(least, most time.Duration, f func()) {
	c.running.Go(func() {
		for clock.Sleep(c.ctx, c.between(least, most)) == nil {
			f()
		}
	})
}

// loop repeats a call of the lane.
func (c *client) loop(lane string, least, most time.Duration, f func() error) {
	c.repeat(least, most, func() { c.record(lane, f) })
}
