package redisnode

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
func clockSample(sent, width, ahead time.Duration) sample {
	return sample{
		sent: clock.Instant(sent), received: clock.Instant(sent + width), node: sent + width/2 + ahead,
	}
}

func TestOffset_KeepsMostPreciseClockSample(t *testing.T) {
	const hour = time.Hour
	first := clockSample(hour, 10*ms, hour)
	tests := map[string]struct {
		next sample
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
			var o offset
			o.learn(first)
			o.learn(tc.next)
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
	var o offset
	if o.known(0) {
		t.Error("known() = true before the first sample, want false")
	}
	o.learn(clockSample(0, ms, 0))
	last := clock.Instant(ms).Add(sampleLife)
	if !o.known(last) || o.known(last.Add(1)) {
		t.Errorf("known at %v: %v, a nanosecond later: %v; want true, false", last, o.known(last), o.known(last.Add(1)))
	}
}

func TestOffset_ConvertsClientInstantToServerTime(t *testing.T) {
	seen := sample{sent: 1000, received: 1000 + clock.Instant(4*ms), node: time.Hour}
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
			o := offset{best: seen, have: true}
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
		var o offset
		for _, v := range [][2]int64{{s1, w1}, {s2, w2}} {
			sent, width := in(v[0], year), in(v[1], time.Hour)
			read := sent + time.Duration(where*float64(width))
			o.learn(sample{clock.Instant(sent), clock.Instant(sent + width), epoch + read})
		}
		instant := in(x, year)
		said, slack := o.at(clock.Instant(instant))
		if truth := epoch + instant; said < truth || said-slack > truth {
			t.Errorf("at(%v) = %v, slack %v; the server's time is %v", instant, said, slack, truth)
		}
	})
}
