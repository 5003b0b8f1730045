package redlockotel

import (
	"reflect"
	"slices"
	"sync"

	"go.opentelemetry.io/otel/metric"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A reader reads the values of all Lockers that report to one Meter. With a callback for each Locker, the SDK would keep only the last
// value of a gauge, and would count the quarantines of a shared node once for each Locker.
type reader struct {
	registration metric.Registration // nil after an error

	// mu guards lockers and closed.
	mu sync.Mutex
	// lockers has one entry for each wrapper that is not closed.
	lockers []*redlock.Locker
	// closed holds the counters of the Lockers that have left, so that no sum decreases.
	closed redlock.Stats
}

// readers holds the reader of each Meter that has a Locker. It is global because the calls of Wrap share nothing but the provider.
var readers = struct {
	sync.Mutex
	byMeter map[any]*reader
}{byMeter: make(map[any]*reader)}

// readFrom adds locker to the reader of meter, and returns a function that removes it again.
func readFrom(meter metric.Meter, locker *redlock.Locker) (stop func() error) {
	var key any = meter
	if !reflect.ValueOf(meter).Comparable() {
		key = locker
	}
	readers.Lock()
	defer readers.Unlock()
	r := readers.byMeter[key]
	if r == nil {
		r = new(reader)
		var err error
		r.registration, err = newGauges(meter).register(meter, r.stats)
		report(err)
		readers.byMeter[key] = r
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lockers = append(r.lockers, locker)
	return func() error {
		readers.Lock()
		defer readers.Unlock()
		if !r.remove(locker) {
			return nil
		}
		delete(readers.byMeter, key)
		if r.registration == nil {
			return nil
		}
		return r.registration.Unregister()
	}
}

// remove takes one entry of locker away, and reports whether no Locker is left.
func (r *reader) remove(locker *redlock.Locker) (isEmpty bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.lockers, locker)
	if r.lockers = slices.Delete(r.lockers, i, i+1); !slices.Contains(r.lockers, locker) {
		layer.AddCounters(&r.closed, locker.Stats())
	}
	return len(r.lockers) == 0
}

// stats returns the combined values, or false if there is no Locker.
func (r *reader) stats() (redlock.Stats, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var distinct []*redlock.Locker
	for _, locker := range r.lockers {
		if !slices.Contains(distinct, locker) {
			distinct = append(distinct, locker)
		}
	}
	if len(distinct) == 0 {
		return redlock.Stats{}, false
	}
	sum := layer.TotalOf(distinct)
	layer.AddCounters(&sum, r.closed)
	return sum, true
}
