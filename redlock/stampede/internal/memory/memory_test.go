package memory_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/memory"
)

const (
	maxAge = 10 * time.Second
	grace  = 5 * time.Second
)

// A fixture is a Tier whose subscriptions the test controls.
type fixture struct {
	*memory.Tier[string]
	clock *clock.Skewed
	// unannounced is the result of the last EndRead of play.
	unannounced bool

	mu       sync.Mutex
	watchers map[string]memory.Watcher
	// subscribes counts all subscriptions, and most those that have existed at once.
	subscribes, most int
}

func inBubble(t *testing.T, capacity int, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{clock: clock.NewSkewed(clock.Process()), watchers: make(map[string]memory.Watcher)}
		f.Tier = memory.New[string](memory.Config{Capacity: capacity, MaxAge: maxAge, Clock: f.clock, Subscribe: f.subscribe})
		defer f.Close()
		test(t, f)
	})
}

func (f *fixture) subscribe(key string, w memory.Watcher) func() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watchers[key] = w
	f.subscribes, f.most = f.subscribes+1, max(f.most, len(f.watchers))
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.watchers, key)
	}
}

func (f *fixture) watcher(key string) memory.Watcher {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.watchers[key]
}

// use looks for a key, and reads it if it has no copy, as the cache does. It reports whether there was a copy.
func (f *fixture) use(key string) bool {
	if _, _, trust := f.Get(key, 0); trust != memory.None {
		return true
	}
	f.EndRead(f.BeginRead(key), &memory.Copy[string]{Value: key, TTL: time.Hour})
	return false
}

// play runs steps on the key "k", and describes its copy. A step is a verb with an argument. Reads and writes are named by one
// letter, which is also their value and their ID.
func (f *fixture) play(t *testing.T, script string) string {
	t.Helper()
	tickets, ttl := make(map[string]memory.Ticket[string]), time.Hour
	for step := range strings.SplitSeq(script, ", ") {
		verb, arg, _ := strings.Cut(step, " ")
		id, value := uint64((arg + "\x00")[0]), &memory.Copy[string]{Value: arg, TTL: ttl, Grace: grace}
		value.Write = id
		d, _ := time.ParseDuration(arg)
		do := map[string]func(){
			"admit":   func() { f.BeginRead("k") },
			"confirm": func() { f.watcher("k").Subscribed(); f.CaughtUp(f.clock.Now()) },
			"answer":  func() { f.CaughtUp(f.clock.Now().Add(-d)) },
			"cut":     func() { f.watcher("k").Unsubscribed() },
			"notify":  func() { f.watcher("k").Changed(id) },
			"read":    func() { tickets[arg] = f.BeginRead("k") },
			"found":   func() { f.unannounced = f.EndRead(tickets[arg], value) },
			"missed":  func() { f.unannounced = f.EndRead(tickets[arg], nil) },
			"write":   func() { tickets[arg] = f.BeginWrite("k", id) },
			"wrote":   func() { f.EndWrite("k", tickets[arg], value) },
			"forget":  func() { f.Forget("k") },
			"evict":   func() { f.use("other"); f.use("other"); f.use("k") },
			"ttl":     func() { ttl = d },
			"sleep":   func() { time.Sleep(d) },
			"suspend": func() { f.clock.Suspend(d) },
		}[verb]
		if do == nil {
			t.Fatalf("unknown step %q", step)
		}
		do()
	}
	value, _, trust := f.Get("k", grace)
	if trust == memory.None {
		return "none"
	}
	return *value + map[memory.Trust]string{memory.Fallback: " as a fallback", memory.Unwatched: " unwatched"}[trust]
}

func TestTier_TrustsACopyOnlyAsFarAsTheRulesAllow(t *testing.T) {
	const ready = "admit, confirm, "
	tests := map[string]struct{ script, want string }{
		"a read with a subscription":          {ready + "read a, found a", "a"},
		"a read without a subscription":       {"read a, found a", "a unwatched"},
		"confirmed during the read":           {"read a, confirm, found a", "a unwatched"},
		"confirmed after the read":            {"read a, found a, confirm", "a unwatched"},
		"cut during the read":                 {ready + "read a, cut, found a", "a unwatched"},
		"cut after the read":                  {ready + "read a, found a, cut", "a unwatched"},
		"cut and confirmed again":             {ready + "read a, found a, cut, confirm", "a unwatched"},
		"read between cut and confirmation":   {ready + "cut, read a, confirm, found a", "a unwatched"},
		"read after a new confirmation":       {ready + "cut, confirm, read a, found a", "a"},
		"notified after the read":             {ready + "read a, found a, notify", "none"},
		"notified during the read":            {ready + "read a, notify, found a", "none"},
		"invalidated after the read":          {ready + "read a, found a, forget", "none"},
		"invalidated during the read":         {ready + "read a, forget, found a", "none"},
		"evicted during the read":             {ready + "read a, evict, admit, confirm, found a", "none"},
		"a later read finds nothing":          {ready + "read a, found a, read b, missed b", "none"},
		"an earlier read ends last":           {ready + "read a, sleep 1ms, read b, found b, found a", "b"},
		"a write":                             {ready + "write w, wrote w", "w"},
		"a write and then its notification":   {ready + "write w, wrote w, notify w", "w"},
		"a write after its notification":      {ready + "write w, notify w, wrote w", "w"},
		"another write with the same ID":      {ready + "write w, notify w, wrote w, notify w", "none"},
		"another write during the write":      {ready + "write w, notify w, notify x, wrote w", "none"},
		"a write that is announced, not done": {ready + "read a, found a, write w, read b, notify w, found b", "none"},
		"a write that has failed but arrives": {ready + "write w, forget, read a, found a, notify w", "none"},
		"a read that spans a write":           {ready + "write w, sleep 1ms, read a, wrote w, found a", "w"},
		"two writes in order":                 {ready + "write w, write x, wrote w, wrote x", "none"},
		"two writes out of order":             {ready + "write w, write x, wrote x, wrote w", "none"},
		"admitted again during the write":     {ready + "write w, evict, admit, confirm, read a, found a, wrote w", "none"},
		"just young enough":                   {ready + "read a, sleep 9999ms, found a, answer", "a"},
		"unheard just briefly enough":         {ready + "read a, found a, sleep 2999ms", "a"},
		"unheard for too long":                {ready + "read a, found a, suspend 3s", "a unwatched"},
		"an answer to an old request":         {ready + "read a, found a, sleep 5s, answer 3s", "a unwatched"},
		"an answer to a recent request":       {ready + "read a, found a, sleep 5s, answer 1s", "a"},
		"the age counts from the ticket":      {ready + "read a, sleep 6s, found a, sleep 4s", "a as a fallback"},
		"the grace ends":                      {ready + "read a, found a, sleep 15s", "none"},
		"the TTL counts from the ticket":      {ready + "ttl 2s, read a, sleep 1s, found a, sleep 1s", "none"},
		"a suspended machine":                 {ready + "read a, found a, suspend 10s", "a as a fallback"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, f *fixture) {
				if got := f.play(t, test.script); got != test.want {
					t.Errorf("after %s: got %q, want %q", test.script, got, test.want)
				}
			})
		})
	}
}

func TestEndRead_ReportsOnlyAChangeThatShouldHaveBeenAnnounced(t *testing.T) {
	const watched = "admit, confirm, read a, found a, sleep 11s, "
	for script, want := range map[string]bool{
		watched + "read b, found b":                         true,
		watched + "read b, missed b":                        true,
		watched + "read a, found a":                         false,
		watched + "notify, read b, found b":                 false,
		watched + "read b, notify, found b":                 false,
		watched + "cut, confirm, read b, found b":           false,
		"ttl 5s, " + watched + "read b, missed b":           false,
		"read a, found a, confirm, read b, found b":         false,
		"admit, confirm, write w, wrote w, read b, found b": true,
	} {
		inBubble(t, 1, func(t *testing.T, f *fixture) {
			if f.play(t, script); f.unannounced != want {
				t.Errorf("after %s: EndRead returned %v", script, f.unannounced)
			}
		})
	}
}

func TestGet_ReturnsAFallbackOnlyWithinTheCallersGrace(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, f *fixture) {
		f.play(t, "read a, found a")
		time.Sleep(maxAge + time.Second)
		for grace, want := range map[time.Duration]memory.Trust{0: memory.None, time.Second: memory.None, 2 * time.Second: memory.Fallback} {
			if _, _, trust := f.Get("k", grace); trust != want {
				t.Errorf("with a grace of %v, the trust is %d, want %d", grace, trust, want)
			}
		}
	})
}

func TestTier_ScanNeitherEvictsNorSubscribes(t *testing.T) {
	const capacity = 100
	inBubble(t, capacity, func(t *testing.T, f *fixture) {
		for i := range 100_000 {
			key := fmt.Sprint(i)
			f.use(key)
			f.EndWrite(key, f.BeginWrite(key, 1), &memory.Copy[string]{TTL: time.Hour})
		}
		if f.subscribes != capacity || !f.use("0") {
			t.Errorf("%d subscriptions, want %d, and the first key still in memory", f.subscribes, capacity)
		}
	})
}

func TestTier_EvictsColdKeysAndStaysWithinItsCapacity(t *testing.T) {
	const capacity = 100
	inBubble(t, capacity, func(t *testing.T, f *fixture) {
		f.use("hot")
		for i := range 10_000 {
			key := fmt.Sprint(i)
			f.use(key)
			f.use(key)
			if f.watcher(key) == nil {
				t.Fatalf("key %s was not admitted at its second read", key)
			}
			if !f.use("hot") && i > 2*capacity { // at first all keys look as if they had just been used
				t.Fatalf("key %s has evicted the hot key", key)
			}
		}
		if f.most != capacity {
			t.Errorf("%d subscriptions at once, want %d", f.most, capacity)
		}
	})
}

func TestTier_RemovesIdleKeysAndAllAtClose(t *testing.T) {
	inBubble(t, 10, func(t *testing.T, f *fixture) {
		f.use("idle")
		f.EndRead(f.BeginRead("fallback"), &memory.Copy[string]{TTL: time.Hour, Grace: time.Hour})
		for range 3 * maxAge / time.Second {
			f.use("busy")
			time.Sleep(time.Second)
		}
		if f.watcher("idle") != nil || f.watcher("fallback") == nil || f.subscribes != 3 {
			t.Errorf("subscribed %d times, and now to %v; want 3 times, and to busy and fallback", f.subscribes, f.watchers)
		}
		f.Close()
		f.use("busy")
		if f.use("busy") || len(f.watchers) > 0 {
			t.Errorf("after Close there is a copy, or a subscription to %v", f.watchers)
		}
	})
}
