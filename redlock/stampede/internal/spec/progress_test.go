package spec_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// every calls f at an interval, until the test ends.
func (w *world) every(interval time.Duration, f func()) {
	var running sync.WaitGroup
	running.Go(func() {
		for clock.Sleep(w.t.Context(), interval) == nil {
			f()
		}
	})
	w.t.Cleanup(running.Wait)
}

// A load takes a second, and the key is invalidated more often than that. Each instance has two callers that call five times.
func TestSteadyInvalidation_EveryCallGetsTheValueOfALaterLoad(t *testing.T) {
	tests := map[string]struct {
		instances int
		interval  time.Duration
		size      int
		refresh   bool
		// queries is how many queries may begin during one call. Instances take turns if they cannot share a value.
		queries int
	}{
		"one instance":                   {instances: 1, interval: 500 * time.Millisecond, queries: 2},
		"five instances":                 {instances: 5, interval: 500 * time.Millisecond, queries: 2},
		"three instances, every 50 ms":   {instances: 3, interval: 50 * time.Millisecond, queries: 2},
		"Refresh":                        {instances: 3, interval: 500 * time.Millisecond, refresh: true, queries: 2},
		"values too large for a message": {instances: 2, interval: 500 * time.Millisecond, size: 20 << 10, queries: 4},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				var version atomic.Int64
				w.source.takes = time.Second
				w.source.value = func() string { return fmt.Sprint(version.Load(), strings.Repeat(" ", tc.size)) }
				caches := w.caches(tc.instances)
				w.every(tc.interval, func() {
					version.Add(1)
					_ = caches[0].Invalidate(w.t.Context(), key) // fails only when the test ends
				})
				var (
					callers sync.WaitGroup
					costs   = make([]int, 2*tc.instances)
				)
				for i := range costs {
					call := caches[i/2].GetOrLoad
					if tc.refresh {
						call = caches[i/2].Refresh
					}
					callers.Go(func() {
						time.Sleep(time.Duration(i) * 170 * time.Millisecond)
						for range 5 {
							least, before := version.Load(), w.source.count()
							entry, err := call(w.t.Context(), key, w.source.load)
							if got, _ := strconv.ParseInt(strings.TrimSpace(entry.Value), 10, 64); err != nil || got < least {
								t.Errorf("got version %d, %v; want at least %d", got, err, least)
							}
							costs[i] = max(costs[i], w.source.count()-before)
						}
					})
				}
				callers.Wait()
				t.Logf("the most queries during one call, by caller: %v", costs)
				for _, cost := range costs {
					if cost > tc.queries {
						t.Errorf("%d queries began during a call, want at most %d", cost, tc.queries)
					}
				}
				if calls := 5 * len(costs); w.source.count() > calls {
					t.Errorf("%d queries for %d calls, want each query to serve a call", w.source.count(), calls)
				}
				got := w.stored()
				if most, _ := w.source.queries(); got != "nothing" || most != 1 {
					t.Errorf("%.20s is stored, and %d queries ran at once; want nothing and 1", got, most)
				}
			})
		})
	}
}

// The next load may begin at once, so an instance that subscribed again only then could not tell whether that load is recent enough.
func TestFencedLoad_InstanceKeepsListeningForTheNextLoad(t *testing.T) {
	simulate(t, func(w *world) {
		admin := w.client()
		listeners := func() int64 { return admin.Publish(w.t.Context(), channel, "X").Val() }
		w.source.began = func(string) { admin.Del(w.t.Context(), claimKey(key)) }
		w.get(w.cache(), key)
		time.Sleep(10 * time.Millisecond)
		soon := listeners()
		time.Sleep(time.Second)
		if later := listeners(); soon != 1 || later != 0 {
			t.Errorf("%d listeners just after the load, and %d a second later; want 1 and 0", soon, later)
		}
	})
}

// The callers of one instance give up before each load ends, so its loads are canceled. It must not keep the lock to itself.
func TestSteadyInvalidation_ImpatientInstanceDoesNotStarveAnother(t *testing.T) {
	simulate(t, func(w *world) {
		w.source.takes, w.deadline = time.Second, 3*time.Second
		impatient, patient := w.cache(), w.cache()
		w.every(500*time.Millisecond, func() { _ = patient.Invalidate(w.t.Context(), key) }) // fails only when the test ends
		for i := range 2 {
			w.every(time.Millisecond, func() {
				ctx, cancel := context.WithTimeout(w.t.Context(), time.Duration(330+80*i)*time.Millisecond)
				defer cancel()
				_, _ = impatient.GetOrLoad(ctx, key, w.source.load)
			})
		}
		time.Sleep(100 * time.Millisecond)
		if got := w.get(patient, key); got != "new" {
			t.Errorf("got %s after %d loads, want new", got, w.source.count())
		}
	})
}

// A load of 8 s, longer than the lock TTL, loses its claim, its lock or neither after a second. The result has the value of
// each load, which is its number.
func TestLoad_SurvivesLossOfClaimOrLockIfItsResultIsOfUse(t *testing.T) {
	invalidate := func(w *world) { testkit.Must(w.t, w.cache().Invalidate(w.t.Context(), key)) }
	evict := func(w *world) { w.client().Del(w.t.Context(), claimKey(key)) }
	loseBoth := func(w *world) { w.killLocks(); w.killData() }
	get := func(w *world, c *stampede.Cache[string]) string { return w.get(c, key) }
	refresh := func(w *world, c *stampede.Cache[string]) string {
		testkit.Must(w.t, c.Put(w.t.Context(), key, "old", 0))
		return describeEntry(c.Refresh(w.t.Context(), key, w.source.load))
	}
	lock := func(w *world, c *stampede.Cache[string]) string {
		_, claim, err := c.Lock(w.t.Context(), key, 0)
		testkit.Must(w.t, err)
		_, err = w.source.query(claim.Context(), key)
		return describe("", errors.Join(err, context.Cause(claim.Context())))
	}
	// lateCall adds a call that begins after the loss, to the same instance.
	lateCall := func(first func(*world, *stampede.Cache[string]) string) func(*world, *stampede.Cache[string]) string {
		return func(w *world, c *stampede.Cache[string]) string {
			got := make(chan string)
			go func() { got <- first(w, c) }()
			time.Sleep(2 * time.Second)
			late := get(w, c)
			return <-got + " and " + late
		}
	}
	impatient := func(w *world, c *stampede.Cache[string]) string {
		ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Second)
		defer cancel()
		return describeEntry(c.GetOrLoad(ctx, key, w.source.load))
	}
	batch := func(w *world, c *stampede.Cache[string]) string {
		entries, err := c.GetOrLoadMany(w.t.Context(), []string{key, "other"}, w.source.loadMany)
		return describeEntry(entries[key], err)
	}
	failing := func(w *world, c *stampede.Cache[string]) string {
		return describeEntry(c.GetOrLoad(w.t.Context(), key, func(ctx context.Context, l *stampede.Load) (string, error) {
			_, _ = w.source.load(ctx, l)
			return "", errSource
		}))
	}
	reread := stampede.WithOnFenced(stampede.Reread)
	tests := map[string]struct {
		option stampede.Option
		call   func(*world, *stampede.Cache[string]) string
		loss   func(*world)
		want   string
	}{
		"invalidation":                        {nil, get, invalidate, "1, then nothing; 0 canceled"},
		"eviction":                            {nil, get, evict, "1, then nothing; 0 canceled"},
		"a later call":                        {nil, lateCall(get), invalidate, "1 and 2, then 2; 0 canceled"},
		"a later call, and an error":          {nil, lateCall(failing), invalidate, "LoadError and 2, then 2; 0 canceled"},
		"only a later call is left":           {nil, lateCall(impatient), invalidate, "DeadlineExceeded and 2, then 2; 1 canceled"},
		"a batch":                             {nil, lateCall(batch), invalidate, "1 and 2, then 2; 0 canceled"},
		"a batch with Reread":                 {reread, batch, invalidate, "2, then 2; 0 canceled"},
		"Reread":                              {reread, get, invalidate, "2, then 2; 1 canceled"},
		"Lock":                                {nil, lock, invalidate, "ErrFenced, then nothing; 1 canceled"},
		"Refresh and an invalidation":         {nil, refresh, invalidate, "1, then nothing; 0 canceled"},
		"Refresh and an eviction":             {nil, refresh, evict, "2, then 2; 0 canceled"},
		"Refresh and a dead server":           {nil, refresh, (*world).killData, "ErrUnavailable, then old; 0 canceled"},
		"a later call and a dead server":      {nil, lateCall(get), (*world).killData, "1 and 2, then nothing; 0 canceled"},
		"the lock":                            {nil, get, (*world).killLocks, "1, then 1; 0 canceled"},
		"the lock with RequireClaim":          {stampede.WithUnavailable(stampede.RequireClaim), get, (*world).killLocks, "1, then 1; 0 canceled"},
		"no loss, with FailClosed":            {stampede.WithUnavailable(stampede.FailClosed), get, func(*world) {}, "1, then 1; 0 canceled"},
		"the lock with FailClosed":            {stampede.WithUnavailable(stampede.FailClosed), get, (*world).killLocks, "ErrUnavailable, then nothing; 1 canceled"},
		"the lock and the server with Reread": {reread, get, loseBoth, "2, then nothing; 1 canceled"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.source.takes, w.deadline = 8*time.Second, time.Minute
				var loads atomic.Int64
				w.source.value = func() string { return fmt.Sprint(loads.Add(1)) }
				c, result := w.cache(tc.option), make(chan string)
				go func() { result <- tc.call(w, c) }()
				time.Sleep(time.Second)
				tc.loss(w)
				got := <-result + ", then " + w.stored()
				most, canceled := w.source.queries()
				if got = fmt.Sprintf("%s; %d canceled", got, canceled); got != tc.want || most != 1 {
					t.Errorf("got %q with %d queries at once, want %q with 1", got, most, tc.want)
				}
			})
		})
	}
}

// The lock would put the loads of all instances in a row if none can use the value of another.
func TestWaiters_DoNotQueueForAValueThatTheyCannotUse(t *testing.T) {
	for name, tc := range map[string]struct {
		value   string
		spoiled bool
		options []stampede.Option
		warning string
	}{
		"it cannot be decoded":                  {value: "v", spoiled: true, warning: cannotDecode},
		"it cannot be decoded, and is large":    {value: strings.Repeat("v", 20<<10), spoiled: true, warning: cannotDecode},
		"it is a string that JSON would change": {value: "caf\xe9", options: []stampede.Option{stampede.WithCodec(stampede.JSON[string]())}, warning: changesValue},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.source.takes, w.source.value, w.spoiled = 500*time.Millisecond, func() string { return tc.value }, tc.spoiled
				got := each(w, w.caches(10, tc.options...), func(ctx context.Context, c *stampede.Cache[string]) string {
					return describeEntry(c.GetOrLoad(ctx, key, w.source.load))
				})
				if got != tc.value || w.longestWait() > 1100*time.Millisecond || w.log.summary() != tc.warning {
					t.Errorf("got %.40q after %v with the warning %q; want the value after two loads, and %q",
						got, w.longestWait(), w.log.summary(), tc.warning)
				}
			})
		})
	}
}

// A tree loads keys such as "b/1", each of which needs its parent from the same Cache.
type tree struct {
	w    *world
	c    *stampede.Cache[string]
	keys []string // of the outermost call
}

func (tr tree) load(ctx context.Context, loads []*stampede.Load) (map[string]string, error) {
	values, err := tr.w.source.loadMany(ctx, loads)
	for _, l := range loads {
		if parent, _, has := strings.Cut(l.Key, "/"); has && err == nil {
			_, err = tr.c.GetOrLoadMany(ctx, []string{parent}, tr.load)
		}
	}
	return values, err
}

func TestNestedBatches_DoNotDeadlock(t *testing.T) {
	crossed := [][]string{{"b", "c/1"}, {"c", "b/1"}}
	tests := map[string]struct {
		batches     [][]string
		oneInstance bool
		policy      stampede.Unavailable
		takes       time.Duration
		fault       func(*world)
		// loads is the most keys that may be loaded.
		loads int
	}{
		"two batches need each other's keys": {batches: crossed, oneInstance: true, loads: 6},
		"in two instances":                   {batches: crossed, loads: 6},
		"with FailClosed":                    {batches: crossed, policy: stampede.FailClosed, loads: 6},
		"without the data server":            {batches: crossed, oneInstance: true, fault: (*world).killData, loads: 6},
		"three batches in a ring":            {batches: [][]string{{"a", "b/1"}, {"b", "c/1"}, {"c", "a/1"}}, loads: 9},
		"batches share a slow parent":        {batches: [][]string{{"p/1", "p/2"}, {"p/3", "p/4"}}, takes: 3 * time.Second, loads: 5},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.source.takes = max(w.source.takes, tc.takes)
				w.deadline = 2*w.source.takes + 1500*time.Millisecond
				var trees []tree
				for _, keys := range tc.batches {
					tr := tree{w, w.cache(stampede.WithUnavailable(tc.policy)), keys}
					if tc.oneInstance && len(trees) > 0 {
						tr.c = trees[0].c
					}
					trees = append(trees, tr)
				}
				if tc.fault != nil {
					tc.fault(w)
				}
				play := func() {
					got := each(w, trees, func(ctx context.Context, tr tree) string {
						entries, err := tr.c.GetOrLoadMany(ctx, tr.keys, tr.load)
						return describe(fmt.Sprint(len(entries), " values"), err)
					})
					if got != "2 values" || w.source.count() > tc.loads {
						t.Errorf("got %s after %d loads, want 2 values after at most %d", got, w.source.count(), tc.loads)
					}
				}
				play()
				if loads := w.source.count(); tc.fault == nil {
					if play(); w.source.count() != loads {
						t.Errorf("%d keys were not cached", w.source.count()-loads)
					}
				}
			})
		})
	}
}
