package stampede

import (
	"math"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

func TestClassify_DerivesFreshnessFromRemainingTTL(t *testing.T) {
	const s = time.Second
	kept := format.Frame{Fresh: 10 * s, Hard: 30 * s, Delta: s}
	tests := map[string]struct {
		settings settings
		left     time.Duration
		random   float64
		want     freshness
		age      time.Duration
	}{
		"just stored":                             {settings{}, 30 * s, 0, fresh, 0},
		"at the end of its freshness":             {settings{}, 20 * s, 0, fresh, 10 * s},
		"past its freshness":                      {settings{}, 19 * s, 0, stale, 11 * s},
		"at the end of its TTL":                   {settings{}, 0, 0, stale, 30 * s},
		"expired between two commands":            {settings{}, -2, 0, stale, 30 * s},
		"without TTL, set by someone else":        {settings{}, -1, 0, stale, 30 * s},
		"with a longer TTL, set by someone else":  {settings{}, time.Hour, 0, stale, 30 * s},
		"stored before the clock was set back":    {settings{staleIfError: 20 * s}, time.Hour, 0, overdue, 30 * s},
		"in the stale-if-error time":              {settings{staleIfError: 5 * s}, 4 * s, 0, overdue, 26 * s},
		"before the stale-if-error time":          {settings{staleIfError: 5 * s}, 5 * s, 0, stale, 25 * s},
		"fresh, with a long stale-if-error time":  {settings{staleIfError: time.Hour}, 25 * s, 0, fresh, 5 * s},
		"at the age of WithEagerAt":               {settings{eagerAt: 0.5}, 25 * s, 0, early, 5 * s},
		"before the age of WithEagerAt":           {settings{eagerAt: 0.5}, 26 * s, 0, fresh, 4 * s},
		"near its end, with a high random number": {settings{beta: 1}, 22 * s, 0.9, early, 8 * s},
		"near its end, with a lower one":          {settings{beta: 1}, 22 * s, 0.5, fresh, 8 * s},
		"long before its end, with a high one":    {settings{beta: 1}, 28 * s, 0.9, fresh, 2 * s},
		"stale values are not refreshed early":    {settings{beta: 1}, 19 * s, 0.99, stale, 11 * s},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got, age := tc.settings.classify(kept, tc.left, tc.random); got != tc.want || age != tc.age {
				t.Errorf("classify(remaining TTL %v) = %v at age %v, want %v at age %v", tc.left, got, age, tc.want, tc.age)
			}
		})
	}
}

// A value without a stale period is fresh until its Redis key expires. The Cache computes a value's age from the key's
// remaining TTL. If the key has no TTL, or a longer TTL than the Cache set, the age is unknown, and the value counts as
// missing.
func TestClassify_ValueOfUnknownAgeIsMissIfThereIsNoStalePeriod(t *testing.T) {
	kept := format.Frame{Fresh: time.Second, Hard: time.Second}
	for ttl, want := range map[time.Duration]freshness{
		time.Second: fresh, 0: fresh, -2: fresh, noTTL: missing, 2 * time.Second: missing, time.Hour: missing,
	} {
		if got, _ := (settings{}).classify(kept, ttl, 0); got != want {
			t.Errorf("classify() with a TTL of %v = %v, want %v", ttl, got, want)
		}
	}
}

// Early refreshes follow the XFetch algorithm: a call at age a refreshes with probability exp(-(fresh-a)/(delta*beta)).
func TestClassify_EarlyRefreshProbabilityFollowsXFetch(t *testing.T) {
	f := format.Frame{Fresh: 10 * time.Second, Hard: 10 * time.Second, Delta: time.Second}
	for _, ahead := range []time.Duration{500 * time.Millisecond, time.Second, 3 * time.Second} {
		n, tries := 0, 100000
		for i := range tries {
			if got, _ := (settings{beta: 1}).classify(f, ahead, (float64(i)+0.5)/float64(tries)); got == early {
				n++
			}
		}
		want := math.Exp(-ahead.Seconds())
		if got := float64(n) / float64(tries); math.Abs(got-want) > 0.001 {
			t.Errorf("%v before expiry, %.4f of calls refresh, want %.4f", ahead, got, want)
		}
	}
}

func TestTTLComputation_SubtractsJitterAndAddsStalePeriods(t *testing.T) {
	s := settings{fresh: 10 * time.Second, stale: time.Second, staleIfError: time.Minute, jitter: 0.1}
	if f, hard := s.times(0); f != 10*time.Second || hard != 71*time.Second {
		t.Errorf("times(0) = %v, %v; want 10s and 71s", f, hard)
	}
	if f, hard := s.times(0.5); f != 9500*time.Millisecond || hard != f+61*time.Second {
		t.Errorf("times = %v, %v; want 9.5s and 61s more", f, hard)
	}
	s.fresh = time.Millisecond
	if f, _ := s.times(0.99); f != time.Millisecond {
		t.Errorf("the shortest freshness = %v, want 1ms", f)
	}
}
