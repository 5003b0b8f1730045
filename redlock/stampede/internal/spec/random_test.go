package spec_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// inTransit is how long a message may take. A call that gets the result of another caller's load may miss a change that ended
// less than this before the call.
const inTransit = time.Millisecond

// Four instances read and change a few keys at random, while loads and servers fail. The source has a version counter for each
// key. No call may get a version from before a change that had ended when the call began, or a false ErrNotFound; model.slack has
// the exceptions. The seed selects the options, the calls and the faults, but not the order of goroutines.
//
// TestProveLocalTier_KeepsItsGuaranteeBesideTheRelease in internal/checks/upgrade does the like on real servers, with a Sentinel
// failover and an instance of the last release.
func TestProveRandomCalls_NeverGetAnOutdatedOrFalseAnswer(t *testing.T) {
	seeds, lasts := uint64(8), 3*time.Second
	if testkit.FullRun() {
		seeds, lasts = 64, 20*time.Second
	}
	for _, v := range variants {
		for seed := range seeds {
			t.Run(fmt.Sprintf("%s/seed %d", v.name, seed), func(t *testing.T) {
				t.Parallel()
				simulate(t, func(w *world) {
					w.options = v.options
					playRandomly(w, v, seed, lasts)
				})
			})
		}
	}
}

// staleIfError is the argument of WithStaleIfError for the seeds that set it.
const staleIfError = time.Second

func playRandomly(w *world, v variant, seed uint64, lasts time.Duration) {
	opts := []stampede.Option{stampede.WithTTL(300 * time.Millisecond), stampede.WithNegativeTTL(100 * time.Millisecond)}
	if seed&1 != 0 {
		opts = append(opts, stampede.WithTTL(40*time.Millisecond), stampede.WithStale(100*time.Millisecond),
			stampede.WithStaleIfError(staleIfError), stampede.WithErrorTTL(20*time.Millisecond))
	}
	if seed&2 != 0 {
		opts = append(opts, stampede.WithOnFenced(stampede.Reread))
	}
	m := &model{t: w.t, faulty: seed&4 != 0, maxAge: v.maxAge, rows: make(map[string]*modelRow)}
	var localHits atomic.Int64
	opts = append(opts, stampede.WithHooks(stampede.Hooks{Hit: func(e stampede.HitEvent) {
		if e.Local {
			localHits.Add(1)
		}
	}}))
	for _, key := range modelKeys {
		m.rows[key] = &modelRow{version: 1, writing: make(chan struct{}, 1)}
	}
	var callers sync.WaitGroup
	end := time.Now().Add(lasts)
	for i, c := range w.caches(4, opts...) {
		for j := range 3 {
			random := rand.New(rand.NewPCG(seed, uint64(10*i+j)))
			callers.Go(func() {
				for time.Now().Before(end) {
					time.Sleep(time.Duration(random.IntN(60)) * time.Millisecond)
					m.step(c, random)
				}
			})
		}
	}
	for random := rand.New(rand.NewPCG(seed, 1000)); m.faulty && time.Now().Before(end); {
		m.randomFault(w, random)
	}
	callers.Wait()
	w.t.Logf("%d answers were checked, and %d hits were local", m.checked, localHits.Load())
	if m.checked < 100 || (localHits.Load() > 0) != (v.maxAge > 0) {
		w.t.Error("want at least 100 answers, and local hits only and always with a local tier")
	}
}

var modelKeys = []string{"a", "b", "c"}

// A model is the source of the random test, and checks the answers.
type model struct {
	t *testing.T
	// faulty is true if servers fail.
	faulty bool
	// maxAge is that of the local tier, or 0.
	maxAge time.Duration

	mu      sync.Mutex
	rows    map[string]*modelRow
	checked int
	// outages are the periods in which a Cache may find the data server unavailable, and silences those in which notifications are
	// lost without a sign.
	outages, silences []*period
}

// randomFault injects one fault for a while. None of them loses or delays a write that the data server has confirmed.
func (m *model) randomFault(w *world, random *rand.Rand) {
	pause := func() { time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond) }
	pause()
	switch random.IntN(6) {
	case 0:
		end := m.begin(&m.outages)
		w.killData()
		pause()
		w.heal()
		end(recovery)
	case 1:
		w.freezeLocks()
		pause()
		w.locks[0].Resume()
		w.locks[1].Resume()
	case 2:
		w.link.CutSubscribers()
	case 3: // as when the subscriptions are on a former primary
		end := m.begin(&m.silences)
		w.fake.LoseAnnouncements(1)
		pause()
		w.fake.LoseAnnouncements(0)
		end(inTransit)
	default:
		w.client().Del(w.t.Context(), claimKey(modelKeys[random.IntN(len(modelKeys))]))
	}
}

// recovery is how long a Cache may go on skipping a data server that is back.
const recovery = 250 * time.Millisecond

type period struct{ from, to time.Time }

// begin adds a period that begins now. It ends some time after the result is called.
func (m *model) begin(periods *[]*period) (end func(after time.Duration)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &period{time.Now(), time.Now().Add(forever)}
	*periods = append(*periods, p)
	return func(after time.Duration) {
		m.mu.Lock()
		defer m.mu.Unlock()
		p.to = time.Now().Add(after)
	}
}

func overlaps(periods []*period, from, to time.Time) bool {
	return slices.ContainsFunc(periods, func(p *period) bool { return !to.Before(p.from) && !p.to.Before(from) })
}

type modelRow struct {
	version int
	// floors has the versions below which the cache must not answer, with the time from which each applies.
	floors []floor
	// writing is a semaphore that keeps the calls of Put in the order of their versions.
	writing chan struct{}
}

type floor struct {
	version int
	// began and since are the start and the end of the call that made the change.
	began, since time.Time
	by           *stampede.Cache[string]
}

// isDeleted reports whether the source has no value in a version.
func isDeleted(version int) bool { return version%7 == 0 }

// read adds change to the version of a key, and returns the version.
func (m *model) read(key string, change int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rows[key].version += change
	return m.rows[key].version
}

func (m *model) raise(c *stampede.Cache[string], key string, version int, began time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rows[key].floors = append(m.rows[key].floors, floor{version, began, time.Now(), c})
}

// step makes one random call.
func (m *model) step(c *stampede.Cache[string], random *rand.Rand) {
	key, other, op := modelKeys[random.IntN(len(modelKeys))], modelKeys[random.IntN(len(modelKeys))], random.IntN(100)
	q := query{m, random.IntN(100), time.Duration(random.IntN(40)) * time.Millisecond}
	if random.IntN(30) == 0 {
		q.takes = 400 * time.Millisecond // long enough for a renewal to notice a lost claim
	}
	patience, impatient := time.Minute, random.IntN(10) == 0
	if impatient {
		patience = time.Duration(random.IntN(20_000)) * time.Microsecond
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	began := time.Now()
	var err error
	switch {
	case op < 15:
		m.change(c, key, op < 5)
	case op < 20:
		err = m.refresh(ctx, c, key, q)
	case op < 70:
		var entry stampede.Entry[string]
		entry, err = c.GetOrLoad(ctx, key, q.load)
		m.check(c, key, began, entry, err)
	default:
		err = m.getMany(ctx, c, []string{key, other}, q)
	}
	if kind := describe("", err); kind == "DeadlineExceeded" && !impatient || kind == "ErrUnavailable" && !m.faulty {
		m.t.Errorf("call %d for %q failed after %v: %v", op, key, time.Since(began), err)
	}
}

func (m *model) change(c *stampede.Cache[string], key string, put bool) {
	m.rows[key].writing <- struct{}{}
	defer func() { <-m.rows[key].writing }()
	var err error
	version, began := m.read(key, 1), time.Now()
	if put && !isDeleted(version) {
		err = c.Put(m.t.Context(), key, strconv.Itoa(version), 0)
	} else {
		err = c.Invalidate(m.t.Context(), key)
	}
	if err == nil {
		m.raise(c, key, version, began)
	}
}

// refresh changes a key, and leaves it to Refresh to tell the cache.
func (m *model) refresh(ctx context.Context, c *stampede.Cache[string], key string, q query) error {
	m.rows[key].writing <- struct{}{}
	version, began := m.read(key, 1), time.Now()
	<-m.rows[key].writing
	entry, err := c.Refresh(ctx, key, q.load)
	if err == nil || errors.Is(err, stampede.ErrNotFound) {
		m.raise(c, key, version, began)
		m.checkAtLeast(key, version, entry, err)
	}
	return err
}

func (m *model) getMany(ctx context.Context, c *stampede.Cache[string], keys []string, q query) error {
	began := time.Now()
	entries, err := c.GetOrLoadMany(ctx, keys, q.loadMany)
	if errors.Is(err, stampede.ErrNotFound) {
		m.t.Errorf("the error of a batch matches ErrNotFound: %v", err)
	}
	for _, key := range keys {
		if entry, found := entries[key]; found {
			m.check(c, key, began, entry, nil)
		} else if err == nil {
			m.check(c, key, began, entry, stampede.ErrNotFound)
		}
	}
	return err
}

// check checks the answer to a call that began at the given time.
func (m *model) check(c *stampede.Cache[string], key string, began time.Time, entry stampede.Entry[string], err error) {
	least := 1
	m.mu.Lock()
	for _, f := range m.rows[key].floors {
		if f.since.Add(m.slack(c, f, began, entry.Source)).Before(began) {
			least = max(least, f.version)
		}
	}
	m.mu.Unlock()
	m.checkAtLeast(key, least, entry, err)
}

// slack returns how long after a change a call may begin and still miss it. source is 0 for an absence. The caller holds m.mu.
func (m *model) slack(c *stampede.Cache[string], f floor, began time.Time, source stampede.Source) time.Duration {
	mayBeCopy := m.maxAge > 0 && f.by != c && source != stampede.Loaded && source != stampede.Waited
	outage := overlaps(m.outages, began, time.Now())
	switch {
	case mayBeCopy && outage && source == stampede.Stale:
		return m.maxAge + staleIfError
	case mayBeCopy && (outage || overlaps(m.silences, f.began, f.since)):
		return m.maxAge
	case mayBeCopy, source == stampede.Waited, source == 0:
		return inTransit
	}
	return 0
}

func (m *model) checkAtLeast(key string, least int, entry stampede.Entry[string], err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	got, _ := strconv.Atoi(entry.Value)
	if errors.Is(err, stampede.ErrNotFound) {
		got = m.rows[key].version
		for !isDeleted(got) {
			got--
		}
	} else if err != nil {
		return
	}
	m.checked++
	if got < least {
		m.t.Errorf("%q: got version %d (%+v, %v), want at least %d", key, got, entry, err, least)
	}
}

// A query is the loader of one call.
type query struct {
	model *model
	// fate is a random percentage that decides how the load ends.
	fate  int
	takes time.Duration
}

func (q query) loadMany(ctx context.Context, loads []*stampede.Load) (map[string]string, error) {
	values := make(map[string]string)
	for _, l := range loads {
		if version := q.model.read(l.Key, 0); !isDeleted(version) {
			values[l.Key] = strconv.Itoa(version)
		}
		if q.fate > 95 {
			l.NoStore()
		}
	}
	err := clock.Sleep(ctx, q.takes)
	switch {
	case q.fate < 3:
		panic(errSource)
	case q.fate < 8:
		err = errSource
	case q.fate < 20 && len(values) < len(loads):
		err = stampede.ErrNotFound // true for one key, and false for the others
	}
	return values, err
}

func (q query) load(ctx context.Context, l *stampede.Load) (string, error) {
	values, err := q.loadMany(ctx, []*stampede.Load{l})
	if value, found := values[l.Key]; found || err != nil {
		return value, err
	}
	return "", stampede.ErrNotFound
}
