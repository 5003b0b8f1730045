package quorum_test

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// naiveValidUntil computes ValidUntil by brute force. It returns the latest instant in promises such that the number of
// promises that last until that instant or longer is at least need.
func naiveValidUntil(promises []clock.Instant, need int) clock.Instant {
	best := clock.Never
	for _, t := range promises {
		reach := 0
		for _, p := range promises {
			if p >= t {
				reach++
			}
		}
		if need >= 1 && reach >= need {
			best = max(best, t)
		}
	}
	return best
}

func checkValidUntil(t *testing.T, promises []clock.Instant, need int) {
	t.Helper()
	before := slices.Clone(promises)
	got := quorum.ValidUntil(promises, need)
	if want := naiveValidUntil(promises, need); got != want {
		t.Fatalf("ValidUntil(%d, need %d) = %d, want %d", promises, need, got, want)
	}
	if !slices.Equal(promises, before) {
		t.Fatalf("ValidUntil(%d, need %d) turned its argument into %d", before, need, promises)
	}
	// Also check the definition of ValidUntil: just before the returned instant, enough promises for a quorum are unexpired,
	// and at that instant too few are.
	if got == clock.Never {
		return
	}
	if n := quorum.Standing(promises, got-1); n < need {
		t.Fatalf("%d promises of %d stand just before %d, which is ValidUntil with need %d", n, promises, got, need)
	}
	if n := quorum.Standing(promises, got); n >= need {
		t.Fatalf("%d promises of %d still stand at %d, which is ValidUntil with need %d", n, promises, got, need)
	}
}

// The test covers up to five nodes, with every combination of four expiry instants.
func TestValidUntil_MatchesBruteForce(t *testing.T) {
	domain := []clock.Instant{clock.Never, -1, 7, 8}
	for n := range 6 {
		promises := make([]clock.Instant, n)
		for code := range 1 << (2 * n) {
			for i := range promises {
				promises[i] = domain[code>>(2*i)&3]
			}
			for need := -1; need <= n+1; need++ {
				checkValidUntil(t, promises, need)
			}
		}
	}
}

func TestValidUntil_MatchesBruteForceOnLargeFleets(t *testing.T) {
	random := rand.New(rand.NewPCG(9, 10))
	for range 5000 {
		promises := make([]clock.Instant, random.IntN(20))
		spread := 1 + random.Int64N(40)
		for i := range promises {
			promises[i] = clock.Instant(random.Int64N(spread))
		}
		checkValidUntil(t, promises, random.IntN(len(promises)+2))
	}
}

func FuzzValidUntil(f *testing.F) {
	f.Add([]byte("aaaaaaaabbbbbbbbcccccccc"), int8(2))
	f.Add([]byte{}, int8(0))
	f.Fuzz(func(t *testing.T, data []byte, need int8) {
		var promises []clock.Instant
		for ; len(data) >= 8 && len(promises) < 32; data = data[8:] {
			promises = append(promises, clock.Instant(binary.LittleEndian.Uint64(data)))
		}
		checkValidUntil(t, promises, int(need))
	})
}
