// Package starvation notices when this process is short of CPU time.
//
// While all processors are busy, a goroutine that yields or waits for the network runs again only after another goroutine has
// used up its time slice of 10 ms. Code that yields to form a batch, or passes a reply from one goroutine to another, then takes
// many times as long as code that does neither. The result is a guess from observed delays, so it may affect only speed.
package starvation

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// delay is the shortest wait that can be a time slice of another goroutine.
	delay = 5 * time.Millisecond
	// quickYields is how many yields in a row must return without a delay to end starvation. One can be quick by chance, if
	// another processor's time slice ends at that moment.
	quickYields = 3
	// MayKeepProcessor is false for the first pauseLength of each pausePeriod. The pause is long enough for a goroutine to meet a wait,
	// and rare enough that most time slices do not contain one.
	pauseLength = 2 * time.Millisecond
	pausePeriod = 50 * time.Millisecond
)

// A Detector assumes starvation as soon as it is told of a delay, and then checks that in a goroutine, which yields until yielding
// is quick again. A delay with another cause, such as a slow server, therefore misleads it only for microseconds.
//
// The zero value is ready to use. All methods are safe for concurrent use.
type Detector struct {
	starved, closed atomic.Bool
	// confirmed is true while starved is, from the first slow yield on.
	confirmed atomic.Bool
	// mu orders the start of the goroutine and Close.
	mu      sync.Mutex
	watcher sync.WaitGroup
	// yield replaces runtime.Gosched in tests.
	yield func()
}

// Observe reports that something has taken longer than it should by the time late.
func (d *Detector) Observe(late time.Duration) {
	if late < delay {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed.Load() && d.starved.CompareAndSwap(false, true) {
		d.watcher.Go(d.watch)
	}
}

func (d *Detector) watch() {
	defer d.starved.Store(false)
	defer d.confirmed.Store(false)
	yield := d.yield
	if yield == nil {
		yield = runtime.Gosched
	}
	for quick := 0; quick < quickYields && !d.closed.Load(); quick++ {
		began := time.Now()
		if yield(); time.Since(began) >= delay {
			d.confirmed.Store(true)
			quick = -1
		}
	}
}

// Starved reports whether the process seems to be short of CPU time.
func (d *Detector) Starved() bool { return d.starved.Load() }

// MayKeepProcessor reports whether a goroutine should wait without giving up its processor, which it would not get back for a time
// slice.
//
// Goroutines that wait in this way make yields slow themselves, and must not cause the starvation that they react to. So the result is
// true only after a yield has been slow without them. It is also false during regular pauses, in which the starvation ends unless it
// has another cause. The pauses follow the wall clock, so that all Detectors of a process share them.
func (d *Detector) MayKeepProcessor() bool {
	return d.confirmed.Load() && time.Duration(time.Now().UnixNano())%pausePeriod >= pauseLength
}

// Close stops the goroutine and waits for it. Afterwards, Starved returns false.
func (d *Detector) Close() {
	d.mu.Lock()
	d.closed.Store(true)
	d.mu.Unlock()
	d.watcher.Wait()
}
