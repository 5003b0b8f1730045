package nodeclock_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/nodeclock"
)

const lossTolerance = 2 * ms

// Between any two moments, no promise loses more than TakeLoss has returned in between, plus the tolerance.
func TestTakeLoss_BoundsLossOfEveryPromise(t *testing.T) {
	type watched struct {
		promise nodeclock.Promise
		// slack is the least value that the sum of the reports minus the promise's loss has to reach from now on.
		slack time.Duration
	}
	for seed := range uint64(30) {
		random, c := rand.New(rand.NewPCG(seed, 7)), nodeclock.New(rate)
		var (
			promises             []watched
			now, ahead, reported time.Duration
		)
		for range 300 {
			there := time.Duration(random.ExpFloat64() * float64(ms))
			ahead += time.Duration((random.NormFloat64() + 0.3) * float64(ms) / 2)
			s := nodeclock.Sample{Sent: clock.Instant(now), Received: clock.Instant(now + 2*there), Node: epoch + now + there + ahead}
			now += 2*there + ms
			c.Learn(s)
			reported += c.TakeLoss(lossTolerance)
			if random.IntN(2) == 0 {
				v, _ := c.Promise(s.Sent, s.Node, drift.Deadline(s.Sent, life))
				promises = append(promises, watched{v, reported - lossTolerance})
			}
			for i, w := range promises {
				slack := reported - c.Lost(w.promise)
				if slack < w.slack {
					t.Fatalf("seed %d: promise %d has lost %v more than the reports allow", seed, i, w.slack-slack)
				}
				promises[i].slack = max(w.slack, slack-lossTolerance)
			}
		}
	}
}

func TestTakeLoss_DoesNotAddUpJitter(t *testing.T) {
	c := nodeclock.New(rate)
	var sum time.Duration
	for i := range 100 {
		at := time.Duration(i) * 10 * ms
		granted(&c, sampleAt(at, 0))
		sum += c.Learn(sampleAt(at+5*ms, ms/2)).Lost // the request took half a millisecond longer
		if lost := c.TakeLoss(lossTolerance); lost != 0 {
			t.Fatalf("TakeLoss = %v after %d slow requests, want 0", lost, i+1)
		}
	}
	if sum < 10*lossTolerance {
		t.Errorf("the losses add up to only %v, so the test shows nothing", sum)
	}
}
