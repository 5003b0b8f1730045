package cache

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A Tiered is a Subject that can also keep values in the memory of its process.
type Tiered interface {
	Subject
	// OpenTiered is like OpenCache. The client keeps up to that number of entries in memory for maxAge.
	OpenTiered(ctx context.Context, site Site, entries int, maxAge time.Duration) (TieredClient, error)
}

// A TieredClient is a client of a [Tiered] subject.
type TieredClient interface {
	Client
	// Invalidate deletes a value, on the server and in this client's memory.
	Invalidate(ctx context.Context, key string) error
}

func (c ownCache) OpenTiered(ctx context.Context, site Site, entries int, maxAge time.Duration) (TieredClient, error) {
	client, err := c.open(ctx, site, stampede.WithLocal(entries, maxAge))
	if err != nil {
		return nil, err
	}
	return client, nil
}

func (c *ownCacheClient) Invalidate(ctx context.Context, key string) error {
	return c.cache.Invalidate(ctx, key)
}

// A LocalPlan measures caches that keep values in memory. The data server and one lock node are at a Distance. Each round has
// new keys, and two new clients with room for twice as many entries:
//
//  1. The Callers of the first client load each of the Keys once, with a loader that takes no time.
//  2. The Callers of the second client read each key once.
//  3. They read random keys for the time For, with a Zipf distribution whose exponent is 1.1.
//  4. The first client invalidates some more keys, at even intervals during the MaxAge of the second client's copies.
type LocalPlan struct {
	Distance      time.Duration `json:"distance_ns"`
	Callers       int           `json:"callers"`
	Keys          int           `json:"keys"`
	Bytes         int           `json:"bytes"`
	MaxAge        time.Duration `json:"max_age_ns"`
	For           time.Duration `json:"for_ns"`
	Invalidations int           `json:"invalidations"`
	Rounds        int           `json:"rounds"`
}

// A LocalRun contains the measurements of one subject, with or without its memory.
type LocalRun struct {
	Subject   string         `json:"subject"`
	Local     bool           `json:"local"`
	RoundTrip measure.Micros `json:"round_trip_us"`
	Rounds    []LocalRound   `json:"rounds"`
}

// A LocalRound has the results of the steps of a [LocalPlan].
type LocalRound struct {
	// Miss and FirstRead are the mean latencies of the first two steps.
	Miss          measure.Micros `json:"miss_us"`
	FirstRead     measure.Micros `json:"first_read_us"`
	HitsPerSecond float64        `json:"hits_per_second"`
	// Old has, for each invalidation, the time from its return to the start of the other client's last call that got the old value.
	Old []measure.Micros `json:"old_us,omitempty"`
}

// medians returns the median of each figure, with the times of all rounds in Old.
func (r LocalRun) medians() LocalRound {
	return LocalRound{
		Miss:          measure.Median(r.Rounds, func(r LocalRound) measure.Micros { return r.Miss }),
		FirstRead:     measure.Median(r.Rounds, func(r LocalRound) measure.Micros { return r.FirstRead }),
		HitsPerSecond: measure.Median(r.Rounds, func(r LocalRound) float64 { return r.HitsPerSecond }),
		Old:           slices.Concat(measure.Mapped(r.Rounds, func(r LocalRound) []measure.Micros { return r.Old })...),
	}
}

func (r LocalRound) longestOld() measure.Micros {
	return slices.Max(append([]measure.Micros{0}, r.Old...))
}

// A localSubject is a Tiered subject, with or without its memory.
type localSubject struct {
	Tiered
	local bool
}

// Local measures each [Tiered] subject with its memory, and the first of them also without.
func (s *Suite) Local(ctx context.Context) (runs []LocalRun, err error) {
	var subjects []localSubject
	for _, subject := range s.Subjects {
		if tiered, is := subject.(Tiered); is {
			subjects = append(subjects, localSubject{tiered, true})
		}
	}
	if len(subjects) == 0 {
		return nil, nil
	}
	subjects = slices.Insert(subjects, 0, localSubject{subjects[0].Tiered, false})
	backend, err := measure.StartBackend(ctx, 1)
	if err != nil {
		return nil, err
	}
	started := measure.Closers{backend.Close}
	defer func() { err = errors.Join(err, started.Close()) }()
	delay, err := measure.StartDelay(ctx, s.Plan.Local.Distance, slices.Concat(backend.Data.Addrs(), backend.Locks.Addrs()))
	if err != nil {
		return nil, err
	}
	started.Add(delay.Close)
	roundTrip, err := delay.RoundTrip(ctx)
	if err != nil {
		return nil, err
	}
	site := s.site()
	site.Data, site.Locks, site.PoolSize = delay.Addrs[0], delay.Addrs[1:], measure.PoolSize
	rounds, err := measure.Rounds(s.Plan.Local.Rounds, subjects, "values in memory", func(_ int, subject localSubject) (LocalRound, error) {
		return s.Plan.Local.round(ctx, backend, site, subject)
	})
	for i := range rounds {
		run := LocalRun{Subject: subjects[i].Name(), Local: subjects[i].local, RoundTrip: roundTrip, Rounds: rounds[i]}
		m := run.medians()
		s.Tell("%s, in memory: %v: %.0f hits/s, a miss %.0f µs, a first read %.0f µs, old values for %.0f µs, at most %.0f µs",
			run.Subject, run.Local, m.HitsPerSecond, m.Miss, m.FirstRead, measure.MedianOf(m.Old), m.longestOld())
		runs = append(runs, run)
	}
	return runs, err
}

func (p LocalPlan) round(ctx context.Context, backend *measure.Backend, site Site, subject localSubject) (r LocalRound, err error) {
	var (
		started measure.Closers
		clients [2]Client
	)
	defer func() { err = errors.Join(err, started.Close()) }()
	for i := range clients {
		if subject.local {
			clients[i], err = subject.OpenTiered(ctx, site, 2*p.Keys, p.MaxAge)
		} else {
			clients[i], err = subject.OpenCache(ctx, site)
		}
		if err != nil {
			return r, err
		}
		started.Add(clients[i].Close)
		if _, err := p.readEach(ctx, clients[i], newKeys(4*p.Callers)); err != nil { // opens the connections
			return r, err
		}
	}
	keys := newKeys(p.Keys)
	if r.Miss, err = p.readEach(ctx, clients[0], keys); err != nil {
		return r, err
	}
	if r.FirstRead, err = p.readEach(ctx, clients[1], keys); err != nil {
		return r, err
	}
	if r.HitsPerSecond, err = p.hits(ctx, backend, clients[1], keys); err != nil {
		return r, err
	}
	if writer, is := clients[0].(TieredClient); is && subject.local {
		r.Old, err = p.oldValues(ctx, writer, clients[1])
	}
	return r, err
}

func newKeys(n int) []string {
	keys, prefix := make([]string, n), rand.Uint64()
	for i := range keys {
		keys[i] = fmt.Sprintf("%016x:%d", prefix, i)
	}
	return keys
}

func loaderOf(value string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return value, nil }
}

// readEach requests each key once, and returns the mean latency.
func (p LocalPlan) readEach(ctx context.Context, c Client, keys []string) (measure.Micros, error) {
	load, began := loaderOf(strings.Repeat("x", p.Bytes)), time.Now()
	err := measure.InParallel(p.Callers, len(keys), func(i int) error {
		_, err := c.Get(ctx, keys[i], load)
		return err
	})
	return measure.MicrosOf(time.Since(began) * time.Duration(p.Callers) / time.Duration(len(keys))), err
}

// hits returns the number of hits per second. The callers draw their keys beforehand, which takes about as long as a hit.
func (p LocalPlan) hits(ctx context.Context, backend *measure.Backend, c Client, keys []string) (float64, error) {
	type caller struct {
		keys [1 << 14]uint32
		next int
	}
	callers := make([]caller, p.Callers)
	for i := range callers {
		zipf := rand.NewZipf(rand.New(rand.NewPCG(1, uint64(i))), 1.1, 1, uint64(len(keys)-1))
		for j := range callers[i].keys {
			callers[i].keys[j] = uint32(zipf.Uint64())
		}
	}
	if _, err := p.readEach(ctx, c, keys); err != nil {
		return 0, err
	}
	miss := func(context.Context) (string, error) { return "", errors.New("a value was not cached") }
	hits, err := measure.Repeat(ctx, backend.Data, p.Callers, p.For, minHits, func(i int) error {
		me := &callers[i]
		me.next = (me.next + 1) % len(me.keys)
		_, err := c.Get(ctx, keys[me.keys[me.next]], miss)
		return err
	})
	return measure.Ratio(float64(hits.Done.Load()), hits.Took.Seconds()), errors.Join(err, hits.Failure)
}

// oldValues invalidates keys through writer, and returns for how long reader goes on serving each.
func (p LocalPlan) oldValues(ctx context.Context, writer TieredClient, reader Client) ([]measure.Micros, error) {
	keys := newKeys(p.Invalidations)
	for range 3 { // a cache may keep a value only from its second read on
		if _, err := p.readEach(ctx, reader, keys); err != nil {
			return nil, err
		}
	}
	times := make([]measure.Micros, len(keys))
	return times, errors.Join(measure.Together(len(keys), func(i int) error {
		time.Sleep(p.MaxAge * time.Duration(i) / time.Duration(len(keys)))
		if err := writer.Invalidate(ctx, keys[i]); err != nil {
			return err
		}
		for returned := time.Now(); ; {
			since := time.Since(returned)
			if value, err := reader.Get(ctx, keys[i], loaderOf("new")); err != nil || value == "new" {
				return err
			}
			times[i] = measure.MicrosOf(since)
			if since < 5*time.Millisecond { // a sleep would be too coarse
				runtime.Gosched()
			} else if err := measure.Sleep(ctx, since/50); err != nil {
				return err
			}
		}
	})...)
}

func (r Results) localPart(p LocalPlan) page.Part {
	without := measure.First(r.Local).medians()
	return page.Part{
		Text: fmt.Sprintf("Values in memory for up to %v: %d callers on %d keys with a Zipf distribution, and servers %v away. "+
			"A first read gets a value that another client has stored. An old value is one that another client has invalidated. "+
			"The factors compare with the first row.", p.MaxAge, p.Callers, p.Keys, p.Distance),
		Table: page.TableOf("<cache | <in memory | hits/s | × | miss | × | first read | × | old value, median | longest", r.Local, func(run LocalRun) []any {
			m := run.medians()
			cells := []any{
				run.Subject, fmt.Sprint(run.Local), m.HitsPerSecond, page.Times(m.HitsPerSecond, without.HitsPerSecond),
				m.Miss, page.Times(float64(m.Miss), float64(without.Miss)), m.FirstRead, page.Times(float64(m.FirstRead), float64(without.FirstRead)),
			}
			if !run.Local {
				return append(cells, page.None, page.None)
			}
			return append(cells, measure.MedianOf(m.Old), m.longestOld())
		}),
	}
}
