package cache

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A HitPlan measures each combination of Callers and Bytes: that number of callers request an existing value of that size.
// Each round lasts For.
type HitPlan struct {
	Callers []int         `json:"callers"`
	Bytes   []int         `json:"bytes"`
	For     time.Duration `json:"for_ns"`
	// Distance, if not 0, repeats the measurement with that much round-trip time added to the data server, and with
	// DistantCallers instead of Callers.
	Distance       time.Duration `json:"distance_ns,omitempty"`
	DistantCallers []int         `json:"distant_callers,omitempty"`
	// Keys, if not 0, adds a measurement in which that number of callers request a key each, without and with Distance.
	Keys int `json:"keys,omitempty"`
}

// A HitCell contains the measurements of one subject whose callers request an existing value.
type HitCell struct {
	Subject string     `json:"subject"`
	Callers int        `json:"callers"`
	Bytes   int        `json:"bytes"`
	Rounds  []HitRound `json:"rounds"`
	// Distance is the round-trip time that a proxy added, and RoundTrip the measured time of a PING to the data server.
	Distance  time.Duration  `json:"distance_ns,omitempty"`
	RoundTrip measure.Micros `json:"round_trip_us,omitempty"`
	// Keys is the number of keys that the callers request, or 0 if all request the same key.
	Keys int `json:"keys,omitempty"`
}

// A HitRound is the cost of one round.
type HitRound struct {
	Hits     int64   `json:"hits"`
	Seconds  float64 `json:"seconds"`
	Allocs   float64 `json:"allocs_per_hit"`
	Commands float64 `json:"commands_per_hit"`
	Locks    int64   `json:"lock_commands"`
}

// PerHit returns the time of the round divided by the hits of all callers, in microseconds.
func (r HitRound) PerHit() float64 { return measure.Ratio(r.Seconds*1e6, float64(r.Hits)) }

// Median returns the median of a figure over all rounds.
func (c HitCell) Median(of func(HitRound) float64) float64 { return measure.Median(c.Rounds, of) }

// Hits measures the cost of a hit, first on the loopback interface and then at the plan's distance.
func (s *Suite) Hits(ctx context.Context) (cells []HitCell, err error) {
	backend, err := measure.StartBackend(ctx, s.Plan.Nodes)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, backend.Close()) }()
	plan := s.Plan.Hits
	if cells, err = s.hitsAt(ctx, backend, 0, plan.Callers); err != nil || plan.Distance == 0 {
		return cells, err
	}
	distant, err := s.hitsAt(ctx, backend, plan.Distance, plan.DistantCallers)
	return append(cells, distant...), err
}

// hitsAt measures hits with the data server at a distance. A hit does not use the lock nodes, so they stay where they are.
func (s *Suite) hitsAt(ctx context.Context, backend *measure.Backend, distance time.Duration, callers []int) (cells []HitCell, err error) {
	delay, err := measure.StartDelay(ctx, distance, backend.Data.Addrs())
	if err != nil {
		return nil, err
	}
	started := measure.Closers{delay.Close}
	defer func() { err = errors.Join(err, started.Close()) }()
	roundTrip, err := delay.RoundTrip(ctx)
	if err != nil {
		return nil, err
	}
	site := s.site().on(backend)
	if distance > 0 {
		site.Data, site.PoolSize = delay.Addrs[0], measure.PoolSize
	}
	var caches []openSubject
	for _, subject := range s.Subjects {
		client, err := subject.OpenCache(ctx, site)
		if err != nil {
			return nil, fmt.Errorf("opening %s: %w", subject.Name(), err)
		}
		started.Add(client.Close)
		caches = append(caches, openSubject{subject, client})
	}
	loads := measure.Mapped(callers, func(n int) hitLoad { return hitLoad{callers: n} })
	if keys := s.Plan.Hits.Keys; keys > 0 {
		loads = append(loads, hitLoad{callers: keys, keys: keys})
	}
	return measure.All(s.Plan.Hits.Bytes, func(size int) ([]HitCell, error) {
		round := func(load hitLoad, cache openSubject) (HitRound, error) {
			return s.hitRound(ctx, backend, cache, size, load)
		}
		return measure.Compare(loads, "hits of %v", caches, s.Rounds, round, func(load hitLoad, cache openSubject, rounds []HitRound) HitCell {
			c := HitCell{Subject: cache.Name(), Callers: load.callers, Keys: load.keys, Bytes: size, Distance: distance, RoundTrip: roundTrip, Rounds: rounds}
			s.Tell("%s, %v, a hit of %d bytes, %g ms away: %.1f µs, %.1f allocations, %.2f commands", c.Subject, load, size, measure.Milliseconds(distance),
				c.Median(HitRound.PerHit), c.Median(func(r HitRound) float64 { return r.Allocs }), c.Median(func(r HitRound) float64 { return r.Commands }))
			return c
		})
	})
}

// A hitLoad says who requests which keys. keys is 0 if all callers request the same key.
type hitLoad struct{ callers, keys int }

func (l hitLoad) String() string {
	if l.keys == 0 {
		return fmt.Sprintf("%d callers", l.callers)
	}
	return fmt.Sprintf("%d callers on %d keys", l.callers, l.keys)
}

// openSubject is a subject with a client.
type openSubject struct {
	Subject
	client Client
}

// site returns the settings of the plan.
func (s *Suite) site() Site { return Site{TTL: s.Plan.TTL, LockTTL: s.Plan.LockTTL} }

// on returns the site with the addresses of the servers.
func (s Site) on(b *measure.Backend) Site {
	s.Data, s.Locks = b.Data.Addrs()[0], b.Locks.Addrs()
	return s
}

// minHits is the minimum number of hits per caller. Even on a busy machine, that many outweigh the commands that open the
// caller's connection.
const minHits = 16

// hitRound measures callers that request values of that size, after the first calls have loaded them.
func (s *Suite) hitRound(ctx context.Context, backend *measure.Backend, cache openSubject, size int, load hitLoad) (HitRound, error) {
	callers, keys, value := load.callers, make([]string, max(load.keys, 1)), strings.Repeat("x", size)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s:hot:%d:%d", cache.Name(), size, i)
	}
	get := func(caller int) error {
		got, err := cache.client.Get(ctx, keys[caller%len(keys)], func(context.Context) (string, error) { return value, nil })
		if err == nil && len(got) != size {
			err = fmt.Errorf("got %d bytes, want %d", len(got), size)
		}
		return err
	}
	if err := measure.InParallel(len(keys), len(keys), get); err != nil {
		return HitRound{}, err
	}
	for range 10 { // give background work time to finish
		if err := get(0); err != nil {
			return HitRound{}, err
		}
		time.Sleep(2 * time.Millisecond)
	}
	if err := measure.InParallel(callers, 2*callers, get); err != nil { // opens the connections
		return HitRound{}, err
	}
	hits := new(measure.Load)
	locks, err := measure.During(ctx, backend.Locks, func() (err error) {
		hits, err = measure.Repeat(ctx, backend.Data, callers, s.Plan.Hits.For, minHits, get)
		return errors.Join(err, hits.Failure)
	})
	return HitRound{
		Hits: hits.Done.Load(), Seconds: hits.Took.Seconds(),
		Allocs: hits.Per(float64(hits.Allocs)), Commands: hits.Per(float64(hits.Servers.Commands)), Locks: locks.Commands,
	}, err
}
