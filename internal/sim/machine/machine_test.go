package machine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// timeUntilFired starts a timer of duration d on a new machine, calls disturb, and returns how long the timer took to fire.
func timeUntilFired(t *testing.T, d time.Duration, disturb func(m *Machine)) (after time.Duration, m *Machine) {
	t.Helper()
	m = New()
	begin := time.Now()
	timer := m.NewTimer(d)
	disturb(m)
	<-timer.C()
	return time.Since(begin), m
}

func TestTimer_FiresLateAfterPauseOrSuspend(t *testing.T) {
	const s = time.Second
	halt := func(asleep bool, from, to time.Duration) func(*Machine) {
		return func(m *Machine) {
			go func() {
				time.Sleep(from)
				resume := m.Halt(asleep)
				time.Sleep(to - from)
				resume()
			}()
		}
	}
	both := func(a, b func(*Machine)) func(*Machine) {
		return func(m *Machine) { a(m); b(m) }
	}
	tests := map[string]struct {
		disturb func(*Machine)
		want    time.Duration // for a timer of 10s
	}{
		"running": {func(*Machine) {}, 10 * s},
		"paused and resumed before the timer is due":         {halt(false, 2*s, 5*s), 10 * s},
		"paused when the timer is due":                       {halt(false, 8*s, 15*s), 15*s + resumeDelay},
		"suspended and resumed before the timer is due":      {halt(true, 2*s, 5*s), 13 * s},
		"suspended when the timer is due":                    {halt(true, 8*s, 15*s), 17 * s},
		"suspended twice":                                    {both(halt(true, 2*s, 5*s), halt(true, 6*s, 8*s)), 15 * s},
		"two overlapping suspensions":                        {both(halt(true, 2*s, 7*s), halt(true, 3*s, 8*s)), 16 * s},
		"suspended, and later paused when the timer is due":  {both(halt(true, 2*s, 5*s), halt(false, 12*s, 20*s)), 20*s + resumeDelay},
		"two overlapping pauses":                             {both(halt(false, 8*s, 12*s), halt(false, 9*s, 15*s)), 15*s + resumeDelay},
		"suspended from the start for longer than the timer": {halt(true, 0, 100*s), 110 * s},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got, _ := timeUntilFired(t, 10*s, tc.disturb)
				if got < tc.want || got > tc.want+2*resumeDelay {
					t.Errorf("the 10s timer fired after %v, want %v", got, tc.want)
				}
				synctest.Wait()
			})
		})
	}
}

// A simulated suspend does not stop goroutines that do not use the network, so they may start a timer during the suspend.
// Such a timer must start counting only when the machine resumes.
func TestTimer_StartedDuringSuspendCountsFromResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, begin := New(), time.Now()
		time.AfterFunc(5*time.Second, m.Halt(true))
		time.Sleep(4 * time.Second)
		<-m.NewTimer(2 * time.Second).C()
		if got := time.Since(begin); got != 7*time.Second {
			t.Errorf("the timer fired after %v, want 7s", got)
		}
	})
}

func TestSetRate_ScalesClockAndTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, m := timeUntilFired(t, 10*time.Second, func(*Machine) {})
		if got != 10*time.Second || m.Now() != clock.Instant(10*time.Second) {
			t.Errorf("at rate 1 the timer fired after %v with the clock at %v, want 10s for both", got, m.Now())
		}
		m.SetRate(2)
		begin := time.Now()
		timer := m.NewTimer(10 * time.Second)
		<-timer.C()
		if got := time.Since(begin); got != 5*time.Second || m.Now() != clock.Instant(20*time.Second) {
			t.Errorf("at rate 2 the timer fired after %v with the clock at %v, want 5s and 20s", got, time.Duration(m.Now()))
		}
	})
}

// The clock includes the time in which the machine was halted or asleep.
func TestNow_IncludesSuspendedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New()
		resume := m.Halt(true)
		time.Sleep(time.Minute)
		resume()
		if got := m.Now(); got != clock.Instant(time.Minute) {
			t.Errorf("after a minute asleep the clock is at %v", time.Duration(got))
		}
	})
}

func TestTimer_StopAndResetReturnWhetherTimerWasActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New()
		timer := m.NewTimer(time.Second)
		if !timer.Stop() || timer.Stop() {
			t.Error("want Stop() = true for a running timer, and false for a stopped one")
		}
		if timer.Reset(time.Second) {
			t.Error("Reset() = true for a stopped timer, want false")
		}
		time.Sleep(2 * time.Second)
		if timer.Stop() {
			t.Error("Stop() = true for a timer that has fired, want false")
		}
		select {
		case <-timer.C():
			t.Error("a stale value after Stop")
		default:
		}
		timer.Reset(time.Second)
		resume := m.Halt(false)
		time.Sleep(2 * time.Second)
		if !timer.Stop() {
			t.Error("Stop() = false for a timer that became due while the machine was paused, want true")
		}
		resume()
		time.Sleep(time.Second)
		select {
		case <-timer.C():
			t.Error("a stopped timer fired when the machine resumed")
		default:
		}
	})
}

func TestWaitWhileHalted_BlocksUntilResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New()
		m.WaitWhileHalted()
		resume := m.Halt(false)
		begin, passed := time.Now(), make(chan time.Duration)
		go func() {
			m.WaitWhileHalted()
			passed <- time.Since(begin)
		}()
		time.Sleep(time.Second)
		resume()
		if got := <-passed; got != time.Second {
			t.Errorf("passed after %v, want 1s", got)
		}
	})
}
