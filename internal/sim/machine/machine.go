// Package machine simulates a client's computer: its clock and its timers, and periods in which it is frozen.
package machine

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A Machine is a client's computer in a simulation, and its clock. It can be stopped, be put to sleep, and run at its
// own rate.
//
// Timers of a stopped process that become due fire when it continues. Timers of a machine that slept still wait for
// their remaining time, as in Go, although the clock has advanced.
//
// Reading the clock does not block while the machine is halted. The lock reads it while it holds mutexes, and
// synctest does not treat a goroutine that waits for a mutex as blocked. Only the client's work, its timers and its
// end of each link stop, which is all that others can observe.
type Machine struct {
	skewed *clock.Skewed
	// WallAhead is how far the wall clock is ahead. Set it before the machine is used.
	WallAhead time.Duration
	// TimerLag is added to the duration of each timer. In a synctest bubble, simultaneous timers fire in an order that no
	// seed controls, so machines that set timers for the same instant need different lags. Set it before the machine is used.
	TimerLag time.Duration

	mu      sync.Mutex
	rate    float64
	halts   int
	resumed chan struct{} // closed when the last halt ends; nil while the machine runs
	sleeps  int           // number of active halts that are suspensions
	slept   time.Duration // total time suspended, up to counted
	counted time.Time
	due     []*machineTimer
}

// New returns a running machine with an accurate clock.
func New() *Machine {
	return &Machine{skewed: clock.NewSkewed(clock.Process()), rate: 1}
}

// Now returns the machine's monotonic time. It advances even while the machine is halted.
func (m *Machine) Now() clock.Instant { return m.skewed.Now() }

// Wall returns the machine's wall-clock time, which may be wrong by years.
func (m *Machine) Wall() time.Time { return time.Now().Add(m.WallAhead) }

// SetRate sets the rate of the clock and of timers that are started later.
func (m *Machine) SetRate(rate float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rate = rate
	m.skewed.SetRate(rate)
}

// WaitWhileHalted blocks while the machine is halted.
func (m *Machine) WaitWhileHalted() {
	for {
		m.mu.Lock()
		going := m.resumed
		m.mu.Unlock()
		if going == nil {
			return
		}
		<-going
	}
}

// Halt stops the machine, and returns a function that lets it continue. Halts may overlap.
func (m *Machine) Halt(asleep bool) (resume func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halts++; m.halts == 1 {
		m.resumed = make(chan struct{})
	}
	if m.countSleep(); asleep {
		m.sleeps++
	}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.countSleep(); asleep {
			m.sleeps--
		}
		if m.halts--; m.halts == 0 {
			m.resume()
		}
	}
}

// countSleep brings slept up to date. The caller holds mu.
func (m *Machine) countSleep() {
	if m.sleeps > 0 {
		m.slept += time.Since(m.counted)
	}
	m.counted = time.Now()
}

// resumeDelay is how long a machine takes to continue. All timers that became due meanwhile fire together after it,
// so that their order of creation does not matter.
const resumeDelay = 1031 * time.Nanosecond

// resume lets the machine continue. The caller holds mu.
func (m *Machine) resume() {
	close(m.resumed)
	m.resumed = nil
	for _, t := range m.due {
		t.set(resumeDelay)
	}
	m.due = nil
}

// NewTimer returns a timer that fires when d has passed on the machine's clock and the machine runs.
func (m *Machine) NewTimer(d time.Duration) clock.Timer {
	t := &machineTimer{machine: m, rings: make(chan time.Time, 1)}
	t.Reset(d)
	return t
}

// A machineTimer is a timer of a machine. The machine's mu guards it.
type machineTimer struct {
	machine *Machine
	rings   chan time.Time

	alarm *time.Timer   // the latest; nil if the timer has fired or was stopped
	at    time.Time     // when it fires, unless the machine sleeps meanwhile
	slept time.Duration // total time asleep
}

func (t *machineTimer) C() <-chan time.Time { return t.rings }

func (t *machineTimer) set(after time.Duration) {
	var alarm *time.Timer
	alarm = time.AfterFunc(after, func() {
		t.machine.mu.Lock()
		defer t.machine.mu.Unlock()
		if t.alarm == alarm {
			t.fire()
		}
	})
	t.alarm = alarm
}

func (t *machineTimer) fire() {
	m := t.machine
	switch missed := m.slept - t.slept; {
	case m.resumed != nil:
		m.due = append(m.due, t)
	case missed > 0:
		t.slept = m.slept
		t.at = t.at.Add(missed)
		t.set(max(time.Until(t.at), resumeDelay))
	default:
		t.alarm = nil
		t.rings <- time.Now()
	}
}

// Stop works like [time.Timer.Stop].
func (t *machineTimer) Stop() bool {
	t.machine.mu.Lock()
	defer t.machine.mu.Unlock()
	return t.disarm()
}

func (t *machineTimer) disarm() bool {
	was := t.alarm != nil
	if was {
		t.alarm.Stop()
		t.alarm = nil
	}
	t.machine.due = slices.DeleteFunc(t.machine.due, func(other *machineTimer) bool { return other == t })
	select {
	case <-t.rings:
	default:
	}
	return was
}

// Reset works like [time.Timer.Reset].
func (t *machineTimer) Reset(d time.Duration) bool {
	t.machine.mu.Lock()
	defer t.machine.mu.Unlock()
	was := t.disarm()
	wait := time.Duration(math.Ceil(float64(max(d, 0)) / t.machine.rate)) // in the simulation
	wait += t.machine.TimerLag
	t.machine.countSleep()
	t.at, t.slept = time.Now().Add(wait), t.machine.slept
	t.set(wait)
	return was
}
