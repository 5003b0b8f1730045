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
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

const (
	// inTransit is how long a notification takes without a fault.
	inTransit = time.Millisecond
	// maxUnheard is how long the guide allows a process to serve copies while it receives nothing from the data server.
	maxUnheard = 3 * time.Second
)

// Four instances read and change a few keys at random, also from the loaders of a second Cache, while loads and servers fail,
// notifications are late or lost, and instances are frozen. One more key may be unlockable. The source has a version counter for each
// key. No call may get a version from before a change that had ended when the call began, or a false ErrNotFound; model.slack has
// the exceptions. The seed selects the options, the calls and the faults, but not the order of goroutines.
//
// TestProveLocalTier_KeepsItsGuaranteeBesideTheRelease in internal/checks/upgrade does the like on real servers, with a Sentinel
// failover and an instance of the last release.
func TestProveRandomCalls_NeverGetAnOutdatedOrFalseAnswer(t *testing.T) {
	seeds, lasts := uint64(16), 3*time.Second
	if testkit.FullRun() {
		seeds, lasts = 64, 20*time.Second
	}
	for _, v := range variants {
		for seed := range seeds {
			t.Run(fmt.Sprintf("%s/seed %d", v.name, seed), func(t *testing.T) {
				t.Parallel()
				simulate(t, func(w *world) {
					w.options, w.hasHash = v.options, seed&3 == 3
					// After PoolSize failed dials in total, go-redis dials only once a second, and an outage would outlast the model's period.
					w.poolSize = 1000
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
	if seed&9 == 8 && v.maxAge > 0 { // only notifications keep such copies up to date
		m.maxAge = time.Minute
		opts = append(opts, stampede.WithTTL(m.maxAge), stampede.WithLocal(len(modelKeys), m.maxAge))
	}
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
	for range 4 {
		m.instances = append(m.instances, w.process(opts...))
	}
	for i, p := range m.instances {
		pages := w.cache(stampede.WithPrefix("page:"))
		for j := range 3 {
			random := rand.New(rand.NewPCG(seed, uint64(10*i+j)))
			callers.Go(func() {
				for time.Now().Before(end) {
					time.Sleep(time.Duration(random.IntN(60)) * time.Millisecond)
					p.host.WaitWhileHalted()
					m.step(p.Cache, pages, random)
				}
			})
		}
	}
	for random := rand.New(rand.NewPCG(seed, 1000)); time.Now().Before(end); {
		time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond)
		if m.faulty {
			m.randomFault(w, random)
		} else if seed&8 != 0 {
			m.delayNotifications(w, random)
		}
	}
	if seed&8 != 0 {
		m.freeze(w, &callers)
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
	// instances has the processes, whose callers make the calls.
	instances []process

	mu      sync.Mutex
	rows    map[string]*modelRow
	checked int
	// outages are the periods in which a Cache may find the data server unavailable, and lockOutages those for the lock nodes.
	outages, lockOutages []*period
	// silences are the periods in which notifications are lost without a sign, and delays those in which they are late.
	silences, delays []*period
	// freezes are the periods in which the first instance is frozen.
	freezes []*period
}

// randomFault injects one fault for a while. None of them loses or delays a write that the data server has confirmed.
func (m *model) randomFault(w *world, random *rand.Rand) {
	pause := func() { time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond) }
	switch random.IntN(9) {
	case 0:
		end := m.begin(&m.outages)
		w.killData()
		pause()
		w.heal()
		end(recovery)
	case 1:
		end := m.begin(&m.lockOutages)
		w.freezeLocks()
		pause()
		w.locks[0].Resume()
		w.locks[1].Resume()
		end(recovery)
	case 2:
		w.pubsubLink.CutSubscribers()
	case 3: // as when the subscriptions are on a former primary
		end := m.begin(&m.silences)
		w.fake.LoseAnnouncements(1)
		pause()
		w.fake.LoseAnnouncements(0)
		end(inTransit)
	case 4, 5:
		m.delayNotifications(w, random)
	case 6: // a proxy closes all its connections, once enough requests are in flight
		lasts := inTransit
		if overlaps(m.outages, time.Now(), time.Now()) { // the reset may fail the probe that would have ended the last outage
			lasts = recovery
		}
		end := m.begin(&m.outages)
		w.link.Hold(faultproxy.ToClient)
		time.Sleep(100 * time.Millisecond)
		w.eachLink(func(l *fakeredis.Link) { l.Reset() })
		w.link.Release(faultproxy.ToClient)
		end(lasts)
	default:
		w.client().Del(w.t.Context(), claimKey(modelKeys[random.IntN(len(modelKeys))]))
	}
}

func (m *model) delayNotifications(w *world, random *rand.Rand) {
	end := m.begin(&m.delays)
	w.delayNotifications(time.Duration(1+random.IntN(int(maxDelay.Milliseconds()))) * time.Millisecond)
	time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
	w.delayNotifications(0)
	end(maxDelay)
}

// freeze freezes the first instance in the midst of its last calls, while the second changes all keys. The first instance reads them as
// soon as it continues.
func (m *model) freeze(w *world, callers *sync.WaitGroup) {
	frozen, end := m.instances[0], m.begin(&m.freezes)
	if overlaps(m.outages, time.Now(), time.Now()) { // a frozen instance does not notice that the outage is over
		defer m.begin(&m.outages)(recovery)
	}
	thaw := frozen.host.Halt(false)
	for _, key := range modelKeys {
		callers.Go(func() { m.change(m.instances[1].Cache, key, true) })
	}
	time.Sleep(maxUnheard + time.Second)
	thaw()
	end(thawLag + inTransit)
	for _, key := range modelKeys {
		callers.Go(func() {
			q := query{model: m, fate: 50, began: time.Now()}
			entry, err := frozen.GetOrLoad(w.t.Context(), key, q.load)
			m.check(frozen.Cache, key, q, entry, err)
		})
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
func (m *model) step(c, pages *stampede.Cache[string], random *rand.Rand) {
	key, other, op := modelKeys[random.IntN(len(modelKeys))], modelKeys[random.IntN(len(modelKeys))], random.IntN(100)
	q := query{model: m, fate: random.IntN(100), takes: time.Duration(random.IntN(40)) * time.Millisecond, began: time.Now()}
	if random.IntN(30) == 0 {
		q.takes = 400 * time.Millisecond // long enough for a renewal to notice a lost claim
	}
	patience, impatient := time.Minute, random.IntN(10) == 0
	if impatient {
		patience = time.Duration(random.IntN(20_000)) * time.Microsecond
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	var err error
	switch {
	case op < 15:
		m.change(c, key, op < 5)
	case op < 20:
		err = m.refresh(ctx, c, key, q)
	case op < 22:
		for range 3 {
			_, _ = c.GetOrLoad(ctx, unlockable, answering(0, "", nil), stampede.WithUnavailable(stampede.FailClosed)) // fails with world.hasHash
		}
	case op < 32:
		m.getNested(c, pages, key, fmt.Sprint(random.Uint64()), q)
	case op < 75:
		var entry stampede.Entry[string]
		entry, err = c.GetOrLoad(ctx, key, q.load)
		m.check(c, key, q, entry, err)
	default:
		err = m.getMany(ctx, c, []string{key, other}, q)
	}
	if kind := describe("", err); kind == "DeadlineExceeded" && !impatient || kind == "ErrUnavailable" && !m.faulty {
		m.t.Errorf("call %d for %q failed after %v: %v", op, key, time.Since(q.began), err)
	}
}

// getNested reads a key from the loader of a page.
func (m *model) getNested(c, pages *stampede.Cache[string], key, page string, q query) {
	_, _ = pages.GetOrLoad(m.t.Context(), page, func(ctx context.Context, _ *stampede.Load) (string, error) {
		q.began, q.nested = time.Now(), true
		entry, err := c.GetOrLoad(ctx, key, q.load)
		m.check(c, key, q, entry, err)
		return "", nil
	})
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
	entries, err := c.GetOrLoadMany(ctx, keys, q.loadMany)
	if errors.Is(err, stampede.ErrNotFound) {
		m.t.Errorf("the error of a batch matches ErrNotFound: %v", err)
	}
	for _, key := range keys {
		if entry, found := entries[key]; found {
			m.check(c, key, q, entry, nil)
		} else if err == nil {
			m.check(c, key, q, entry, stampede.ErrNotFound)
		}
	}
	return err
}

// check checks the answer to a call.
func (m *model) check(c *stampede.Cache[string], key string, q query, entry stampede.Entry[string], err error) {
	least := 1
	m.mu.Lock()
	for _, f := range m.rows[key].floors {
		if f.since.Add(m.slack(c, f, q, entry.Source)).Before(q.began) {
			least = max(least, f.version)
		}
	}
	m.mu.Unlock()
	m.checkAtLeast(key, least, entry, err)
}

// slack returns how long after a change a call may begin and still miss it. source is 0 for an absence. The caller holds m.mu.
func (m *model) slack(c *stampede.Cache[string], f floor, q query, source stampede.Source) time.Duration {
	mayBeCopy := m.maxAge > 0 && f.by != c && source != stampede.Loaded && source != stampede.Waited
	frozen := c == m.instances[0].Cache && overlaps(m.freezes, f.began, q.began)
	outage := overlaps(m.outages, q.began, time.Now())
	switch {
	case !mayBeCopy, q.nested && !outage:
		return 0
	case outage && source == stampede.Stale:
		return m.maxAge + staleIfError
	case outage, overlaps(m.silences, f.began, f.since):
		return m.maxAge
	case frozen:
		return min(maxUnheard, m.maxAge)
	case overlaps(m.delays, f.began, f.since):
		return maxDelay + inTransit
	}
	return inTransit
}

// checkToken checks that a load has a lock and a claim, unless a fault has happened since its call began.
func (m *model) checkToken(l *stampede.Load, began time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l.Token == 0 && !overlaps(slices.Concat(m.outages, m.lockOutages, m.freezes), began, time.Now()) {
		m.t.Errorf("%q is loaded without a token, although all servers work", l.Key)
	}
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

// A query is one call and its loader.
type query struct {
	model *model
	began time.Time
	// nested is true if the call comes from the loader of another Cache.
	nested bool
	// fate is a random percentage that decides how the load ends.
	fate  int
	takes time.Duration
}

func (q query) loadMany(ctx context.Context, loads []*stampede.Load) (map[string]string, error) {
	values := make(map[string]string)
	for _, l := range loads {
		q.model.checkToken(l, q.began)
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
