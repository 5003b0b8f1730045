package exceptions

import (
	"context"
	"math"
	"runtime"
	"strconv"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// Play runs one seed in virtual time. The test must not be parallel.
func (p Profile) Play(t *testing.T, seed uint64) (report Report) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that a seed usually repeats its run
	cryptotest.SetGlobalRandom(t, seed)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), p.length)
		defer cancel()
		w, r := &world{t: t, seed: seed, ctx: ctx}, rng.New(seed)
		w.provocations, w.favorite = oneOf(&r, 0.03, 0.1, 0.3), r.Pick(math.MaxInt32)
		p.setUp(w, &r)
		report = w.finish()
	})
	return report
}

// seedsForCoverage is the number of seeds from which the averages of a profile's events are meaningful.
const seedsForCoverage = 20

// Test runs each seed as a subtest, and stops at the first that violates a rule. It also fails if the seeds together had too
// few of the events that the profile is for.
func (p Profile) Test(t *testing.T, seeds []uint64) {
	t.Helper()
	counts, played := make(map[string]int), 0 // the flag -run may select only some seeds
	for _, seed := range seeds {
		passed := t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			report := p.Play(t, seed)
			played++
			for event, n := range report.Counts {
				counts[event] += n
			}
			if len(report.Violations) > 0 {
				t.Errorf("seed %d of profile %s fails:\n%s", seed, p.Name, report.Explain())
			}
		})
		if !passed {
			return
		}
	}
	t.Logf("%d seeds, %v of virtual time, %v", played, time.Duration(played)*p.length, counts)
	for _, event := range p.covers {
		if played >= seedsForCoverage && counts[event] < played {
			t.Errorf("%d %s in %d seeds: too few to show anything", counts[event], event, played)
		}
	}
}
