package clock

import (
	"math/rand/v2"
	"testing"
	"time"
)

// A sleeper is a machine that also has a boot-time clock, which keeps running during a suspend.
type sleeper struct {
	machine
	asleep time.Duration
	asked  int // how often the boot-time clock has been read
}

func newSleeper() *sleeper { return &sleeper{machine: machine{boot: time.Now()}} }

func (s *sleeper) run(d time.Duration)   { s.mono, s.wall = s.mono+d, s.wall+d }
func (s *sleeper) sleep(d time.Duration) { s.wall, s.asleep = s.wall+d, s.asleep+d }
func (s *sleeper) set(d time.Duration)   { s.wall += d }
func (s *sleeper) boottime() Instant     { s.asked++; return s.truth() }
func (s *sleeper) truth() Instant        { return Instant(time.Hour + s.mono + s.asleep) }

func TestAnchoredClock_MatchesBootTimeClockAndRereadsItOnlyWhenNeeded(t *testing.T) {
	tests := map[string]struct {
		happens func(s *sleeper)
		asked   bool // whether Now must read the source clock again
	}{
		"a moment later":                                           {func(s *sleeper) { s.run(time.Millisecond) }, false},
		"after a while":                                            {func(s *sleeper) { s.run(anchorAge) }, true},
		"after a suspend":                                          {func(s *sleeper) { s.sleep(3 * time.Second) }, true},
		"after a short suspend":                                    {func(s *sleeper) { s.sleep(ratchetStep) }, true},
		"after the wall clock was set forward":                     {func(s *sleeper) { s.set(time.Hour) }, true},
		"after the wall clock was set back":                        {func(s *sleeper) { s.set(-time.Hour) }, true},
		"after a suspend that a backward step partly hides":        {func(s *sleeper) { s.sleep(time.Minute); s.set(-59 * time.Second) }, true},
		"a while after a suspend that a backward step fully hides": {func(s *sleeper) { s.sleep(time.Minute); s.set(-time.Minute); s.run(anchorAge) }, true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := newSleeper()
			c := newAnchored(s.read, s.boottime)
			if got := c.Now(); got != s.truth() {
				t.Fatalf("the first Now() = %v, want %v", got, s.truth())
			}
			before := s.asked
			test.happens(s)
			if got := c.Now(); got != s.truth() {
				t.Errorf("Now() = %v, want %v", got, s.truth())
			}
			if asked := s.asked > before; asked != test.asked {
				t.Errorf("Now read the source clock: %v, want %v", asked, test.asked)
			}
		})
	}
}

// The anchored clock extrapolates from an earlier reading of its source, the boot-time clock. The test simulates random
// suspends, wall clock steps, and preemptions between two readings. The anchored clock must never go backward, never be
// ahead of its source, and be at most anchorWidth behind its source.
func TestAnchoredClock_IsMonotonicAndStaysCloseToBootTimeClock(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	s := newSleeper()
	wait := func() {
		if rng.IntN(16) == 0 {
			s.run(time.Duration(rng.IntN(3_000_000)))
		}
	}
	c := newAnchored(
		func() time.Time { wait(); return s.read() },
		func() Instant { wait(); at := s.boottime(); wait(); return at },
	)
	last := Instant(0)
	for step := range 20_000 {
		switch rng.IntN(20) {
		case 0:
			s.sleep(time.Duration(rng.IntN(1_000_000_000)) + 2*ratchetStep)
		case 1:
			s.set(time.Duration(rng.IntN(2_000_000_000)) - time.Second)
		default:
			s.run(time.Duration(rng.IntN(5_000_000)))
		}
		from := s.truth()
		got := c.Now()
		if got.Before(last) || s.truth().Before(got) || got.Add(anchorWidth).Before(from) {
			t.Fatalf("step %d: Now() = %v after %v, while the source went from %v to %v", step, got, last, from, s.truth())
		}
		last = got
	}
}
