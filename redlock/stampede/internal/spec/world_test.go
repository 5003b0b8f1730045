package spec_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

const (
	key     = "k"
	channel = "rl:{" + key + "}:n"
	forever = 24 * time.Hour
	// realPatience replaces the timeouts and deadlines on a real server, where no state involves a timeout.
	realPatience = 20 * time.Second
)

// A world has a source, a data server and three lock nodes in memory. Each Cache has its own client and Locker, as if it were
// in another process.
type world struct {
	t     *testing.T
	clock clock.Clock
	// options are given to every Cache.
	options []stampede.Option
	source  source
	log     warningLog
	// timeout is the timeout of the clients, and deadline that of the callers.
	timeout, deadline time.Duration

	fake *fakeredis.Server // nil if the data server is real
	// link carries the commands, and pubsubLink the subscriptions of the caches. mu guards changes of pubsubLink.
	link, pubsubLink *fakeredis.Link
	// pubsubDials counts the connections on pubsubLink.
	pubsubDials atomic.Int64
	addr        string // of a real data server
	locks       []*memnode.Node
	// hasHash makes the lock nodes of each new Locker refuse the key unlockable.
	hasHash bool
	// ownLocks gives each new Locker lock nodes of its own.
	ownLocks bool
	// poolSize is the PoolSize of each new client, or 0 for the default.
	poolSize int
	// spoiled keeps new caches from decoding any value.
	spoiled bool
	// hot is the instance of a row with the field hot, or nil.
	hot *stampede.Cache[string]
	// heal ends the fault of the data server.
	heal func()

	mu      sync.Mutex
	longest time.Duration
}

func newWorld(t *testing.T, timeout, deadline time.Duration) *world {
	w := &world{t: t, clock: clock.Process(), timeout: timeout, deadline: deadline, heal: func() {}}
	w.source.takes = 100 * time.Millisecond
	w.locks = w.newLockNodes()
	return w
}

// simulate runs a test in virtual time, with a simulated data server.
func simulate(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 300*time.Millisecond, 2*time.Second)
		w.fake = fakeredis.New(0, w.clock, fakeredis.Config{})
		w.link, w.pubsubLink = w.fake.Link(0), w.fake.Link(1)
		w.eachLink(func(l *fakeredis.Link) {
			l.SetWeather(network.Weather{Least: 100 * time.Microsecond, Most: 100 * time.Microsecond})
		})
		t.Cleanup(func() {
			testkit.Must(t, w.fake.Close())
			time.Sleep(10 * time.Second) // go-redis dials in the background
		})
		test(w)
	})
}

func newRealWorld(t *testing.T) *world {
	w := newWorld(t, realPatience, realPatience)
	w.addr = quorumtest.RedisServer(t).Addr()
	return w
}

func (w *world) newLockNodes() (nodes []*memnode.Node) {
	for i := range 3 {
		node := memnode.New(fmt.Sprint("node-", i+1), w.clock)
		w.t.Cleanup(func() { testkit.Must(w.t, node.Close()) })
		nodes = append(nodes, node)
	}
	return nodes
}

func (w *world) eachLink(f func(*fakeredis.Link)) {
	f(w.link)
	f(w.pubsubLink)
}

func (w *world) client() *redis.Client {
	if w.fake == nil {
		return w.connect(&redis.Options{Addr: w.addr})
	}
	return w.connect(w.link.Options())
}

// pubsubOptions returns options with which each new connection uses the current pubsubLink.
func (w *world) pubsubOptions() *redis.Options {
	o := w.link.Options()
	o.Dialer = func(ctx context.Context, _, _ string) (net.Conn, error) {
		w.pubsubDials.Add(1)
		w.mu.Lock()
		link := w.pubsubLink
		w.mu.Unlock()
		return link.Dial(ctx)
	}
	return o
}

// connect returns a client with the options that the guide recommends.
func (w *world) connect(o *redis.Options) *redis.Client {
	o.ReadTimeout, o.DialTimeout, o.ContextTimeoutEnabled = w.timeout, w.timeout, true
	o.MaxRetries, o.DialerRetries, o.PipelinePoolSize = -1, 1, -1
	o.PoolSize = cmp.Or(w.poolSize, o.PoolSize)
	client := redis.NewClient(o)
	w.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (w *world) locker() *redlock.Locker {
	locks := w.locks
	if w.ownLocks {
		locks = w.newLockNodes()
	}
	var nodes []quorum.Node
	for _, node := range locks {
		var conn quorum.Node = node.Connect()
		if w.hasHash {
			conn = nodeWithHash{conn}
		}
		nodes = append(nodes, conn)
	}
	l, err := redlock.NewWithNodes(nodes, redlock.WithClock(w.clock), redlock.WithHooks(redlock.Hooks{
		NodeDown: func(redlock.NodeEvent) {}, NodeQuarantined: func(redlock.QuarantinedEvent) {}, Lost: func(redlock.LostEvent) {},
	}))
	testkit.Must(w.t, err)
	w.t.Cleanup(func() { _ = l.Close() })
	return l
}

// cache returns a new instance. By default it stores strings unchanged, as the gateway does.
func (w *world) cache(opts ...stampede.Option) *stampede.Cache[string] {
	if w.fake == nil {
		return w.cacheOn(w.client(), opts...)
	}
	return w.cacheOn(splitClient{w.client(), w.connect(w.pubsubOptions())}, opts...)
}

func (w *world) cacheOn(client redis.UniversalClient, opts ...stampede.Option) *stampede.Cache[string] {
	codec := stampede.Raw[string]()
	if w.spoiled {
		codec = writeOnly{codec}
	}
	own := []stampede.Option{stampede.WithClock(w.clock), stampede.WithLogger(w.log.logger()), stampede.WithCodec(codec)}
	c, err := stampede.New[string](client, w.locker(), slices.Concat(own, w.options, opts)...)
	testkit.Must(w.t, err)
	w.t.Cleanup(func() { _ = c.Close() })
	return c
}

// writeOnly is a codec that cannot decode its own output, as JSON cannot for a field of an interface type.
type writeOnly struct{ stampede.Codec[string] }

func (writeOnly) Unmarshal([]byte) (string, error) { return "", errors.New("wrong type") }

// timed calls call with the callers' deadline, and records how long it takes.
func (w *world) timed(call func(context.Context) string) string {
	ctx, cancel := context.WithTimeout(w.t.Context(), w.deadline)
	defer cancel()
	began := time.Now()
	result := call(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longest = max(w.longest, time.Since(began))
	return result
}

func (w *world) longestWait() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.longest
}

// stored ends the fault of the data server, and returns the value of the key, or "nothing".
func (w *world) stored() string {
	w.heal()
	w.spoiled = false
	entry, found, err := w.cache(stampede.WithLogger(slog.New(slog.DiscardHandler))).Get(w.t.Context(), key)
	switch {
	case err != nil:
		return describe("", err)
	case !found:
		return "nothing"
	}
	return entry.Value
}

func (w *world) killData() {
	w.fake.Kill(true)
	w.heal = w.fake.Restart
}

func (w *world) freezeData() {
	w.fake.Pause()
	w.heal = w.fake.Resume
}

func (w *world) cutData() {
	w.eachLink(func(l *fakeredis.Link) { l.Hold(faultproxy.Both) })
	w.heal = func() { w.eachLink(func(l *fakeredis.Link) { l.Release(faultproxy.Both) }) }
}

// maxDelay is the longest delay of notifications in the tests.
const maxDelay = 200 * time.Millisecond

// delayNotifications delays everything that the server sends on Pub/Sub connections from now on.
func (w *world) delayNotifications(d time.Duration) { w.pubsubLink.Delay(faultproxy.ToClient, d, 0) }

// refuse makes the data server reply with an error to the commands that match.
func (w *world) refuse(reply string, matches func(fakeredis.Command) bool) {
	w.fake.Refuse(func(c fakeredis.Command) string {
		if matches(c) {
			return reply
		}
		return ""
	})
}

func (w *world) denyPublish() {
	w.refuse("NOPERM no permissions to access a channel", func(c fakeredis.Command) bool { return c.Name == "publish" })
}

func (w *world) restartData() {
	w.fake.Kill(false)
	w.fake.Restart()
}

// configure changes a setting of a real data server.
func (w *world) configure(setting, faulty, normal string) {
	admin := w.client()
	testkit.Must(w.t, admin.ConfigSet(w.t.Context(), setting, faulty).Err())
	w.heal = func() { testkit.Must(w.t, admin.ConfigSet(w.t.Context(), setting, normal).Err()) }
}

func claimKey(key string) string { return "rl:{" + key + "}:l" }

// evictFirstClaims deletes the claim of each key's first load, just after the load has begun.
func (w *world) evictFirstClaims() {
	admin, seen := w.client(), new(sync.Map)
	w.source.began = func(key string) {
		if _, again := seen.LoadOrStore(key, true); !again {
			admin.Del(w.t.Context(), claimKey(key))
		}
	}
}

// spoilValues stores something that is not a cached value, and keeps caches from decoding the values that they store.
func (w *world) spoilValues() {
	testkit.Must(w.t, w.client().Set(w.t.Context(), "rl:{"+key+"}:v", "not from this package", time.Hour).Err())
	w.spoiled = true
}

func (w *world) killLocks() {
	w.locks[0].Kill(true)
	w.locks[1].Kill(true)
}

func (w *world) freezeLocks() {
	w.locks[0].Pause()
	w.locks[1].Pause()
}

func (w *world) restartLocks() {
	for _, node := range w.locks {
		node.Kill(false)
		node.Restart()
	}
}

// A warningLog collects the warnings of all caches of a world.
type warningLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *warningLog) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (l *warningLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

// summary returns the different warnings of package stampede. Known ones are shortened to their entry in warnings.
func (l *warningLog) summary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var found []string
	for _, line := range l.lines {
		if i := slices.IndexFunc(warnings, func(part string) bool { return strings.Contains(line, part) }); i >= 0 {
			found = append(found, warnings[i])
		} else if strings.Contains(line, `msg="stampede: `) {
			found = append(found, line)
		}
	}
	slices.Sort(found)
	return strings.Join(slices.Compact(found), " and ")
}
