package benchmarks

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestCacheLocal_MeasuresWithAndWithoutMemory(t *testing.T) {
	needRedis(t)
	s := tinySuite()
	s.Only = []string{"cache-local"}
	r, err := s.Run(t.Context())
	testkit.Must(t, err)
	wantCount(t, "runs", len(r.Cache.Local), 2)
	plan := s.Plan.Cache.Local
	for i, run := range r.Cache.Local {
		wantCount(t, "rounds", len(run.Rounds), plan.Rounds)
		for _, round := range run.Rounds {
			expect(t, run.Local == (i == 1) && len(round.Old) == i*plan.Invalidations, "invalidations only in the second run, which uses memory", run)
			expect(t, round.HitsPerSecond > 0 && min(round.Miss, round.FirstRead).Duration() > plan.Distance, "hits, and latencies that include the distance", round)
		}
	}
}
