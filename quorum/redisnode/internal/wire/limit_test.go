package wire

import (
	"math"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const ms = time.Millisecond

// clockSample returns a sample of the server's clock. The parameter sent is when the request left, width is the round-trip
// time, and ahead is how far the server's clock is ahead of the client's. The server reads its clock halfway through the
// round trip.
func clockSample(sent, width, ahead time.Duration) Sample {
	return Sample{
		Sent: clock.Instant(sent), Received: clock.Instant(sent + width), Node: sent + width/2 + ahead,
	}
}

func TestOffset_KeepsMostPreciseClockSample(t *testing.T) {
	const hour = time.Hour
	first := clockSample(hour, 10*ms, hour)
	tests := map[string]struct {
		next Sample
		kept bool // the first sample remains the best
	}{
		"a more precise sample":                     {clockSample(hour+20*ms, 5*ms, hour), false},
		"an equally precise sample":                 {clockSample(hour+20*ms, 10*ms, hour), false},
		"a less precise sample soon after":          {clockSample(hour+20*ms, 15*ms, hour), true},
		"a less precise sample later":               {clockSample(hour+time.Second, 15*ms, hour), false},
		"a very imprecise sample later":             {clockSample(hour+time.Second, 500*ms, hour), true},
		"a more precise, older sample":              {clockSample(hour-20*ms, 5*ms, hour), false},
		"an imprecise sample shows a forward step":  {clockSample(hour+20*ms, 100*ms, 2*hour), false},
		"an imprecise sample shows a backward step": {clockSample(hour+20*ms, 100*ms, 0), false},
		"a sample too imprecise to show a step":     {clockSample(hour+20*ms, 100*ms, hour+40*ms), true},
		"an older sample from before a step":        {clockSample(hour-20*ms, 5*ms, 2*hour), true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			var o Offset
			o.Learn(first)
			o.Learn(tc.next)
			want := tc.next
			if tc.kept {
				want = first
			}
			if o.best != want {
				t.Errorf("after %+v and %+v the best is %+v", first, tc.next, o.best)
			}
		})
	}
}

func TestOffset_BecomesUnknownWhenClockSampleExpires(t *testing.T) {
	var o Offset
	if o.Known(0) {
		t.Error("known() = true before the first sample, want false")
	}
	o.Learn(clockSample(0, ms, 0))
	last := clock.Instant(ms).Add(sampleLife)
	if !o.Known(last) || o.Known(last.Add(1)) {
		t.Errorf("known at %v: %v, a nanosecond later: %v; want true, false", last, o.Known(last), o.Known(last.Add(1)))
	}
}

func TestOffset_ConvertsClientInstantToServerTime(t *testing.T) {
	seen := Sample{Sent: 1000, Received: 1000 + clock.Instant(4*ms), Node: time.Hour}
	tests := map[string]struct {
		at          clock.Instant
		node, slack time.Duration
	}{
		"the instant of the sample": {1000, time.Hour, 4 * ms},
		"a second later":            {1000 + clock.Instant(time.Second), time.Hour + time.Second, 14 * ms},
		"a second earlier":          {1000 - clock.Instant(time.Second), time.Hour - time.Second, 14 * ms},
		"forever":                   {clock.Forever, math.MaxInt64, -1},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			o := Offset{best: seen, have: true}
			node, slack := o.at(tc.at)
			if node != tc.node || tc.slack >= 0 && slack != tc.slack {
				t.Errorf("at(%d) = %v, slack %v; want %v, %v", tc.at, node, slack, tc.node, tc.slack)
			}
		})
	}
}

// The server's clock does not step in this test. Whatever the samples are, the server's true time at any instant must be no
// later than the estimate, and no earlier than the estimate minus the slack.
func FuzzOffset(f *testing.F) {
	f.Add(int64(0), int64(time.Millisecond), int64(0), int64(time.Second), int64(time.Millisecond), 0.5, int64(time.Minute))
	f.Fuzz(func(t *testing.T, s1, w1, ahead, s2, w2 int64, where float64, x int64) {
		const year = 365 * 24 * time.Hour
		in := func(v int64, limit time.Duration) time.Duration { return time.Duration(v).Abs() % limit }
		if !(where >= 0 && where <= 1) {
			t.Skip("where is not a fraction of the round trip")
		}
		epoch := 50*year + in(ahead, year)
		var o Offset
		for _, v := range [][2]int64{{s1, w1}, {s2, w2}} {
			sent, width := in(v[0], year), in(v[1], time.Hour)
			read := sent + time.Duration(where*float64(width))
			o.Learn(Sample{clock.Instant(sent), clock.Instant(sent + width), epoch + read})
		}
		instant := in(x, year)
		said, slack := o.at(clock.Instant(instant))
		if truth := epoch + instant; said < truth || said-slack > truth {
			t.Errorf("at(%v) = %v, slack %v; the server's time is %v", instant, said, slack, truth)
		}
	})
}

// Deadlines are rounded down, so that operations with similar deadlines get the same value and a batch needs to encode that
// value only once. Rounding shortens the remaining time by at most 4%.
func TestRoundLimit_RoundsDeadlineDownSlightly(t *testing.T) {
	const now = int64(1_700_000_000_000_000)
	for _, left := range []time.Duration{-time.Second, 0, 1, 3 * ms, 50 * ms, 499 * ms, time.Second, time.Hour} {
		at := now + left.Microseconds()
		got := roundLimit(at, left)
		if got > at || got < at-max(left, 0).Microseconds()/25 {
			t.Errorf("roundLimit(now+%v) = now%+dus", left, got-now)
		}
	}
	if a, b := roundLimit(now+500_000, 500*ms), roundLimit(now+500_900, 500*ms); a != b {
		t.Errorf("limits 0.9 ms apart became %d us apart, want one", b-a)
	}
	if got := roundLimit(-5, -time.Hour); got != 1 {
		t.Errorf("a limit before the epoch = %d, want 1: 0 is none", got)
	}
}
