package measure

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestPoisson_HasExactRateAndExponentialGaps(t *testing.T) {
	times := Poisson(1000, 10*time.Second, 1)
	if len(times) != 10_000 || !slices.IsSorted(times) || times[0] < 0 || times[len(times)-1] > 10*time.Second {
		t.Fatalf("%d times from %v to %v, want 10000 sorted ones within 10s", len(times), times[0], times[len(times)-1])
	}
	long := 0.0
	for i := range times[1:] {
		if times[i+1]-times[i] > time.Millisecond {
			long++
		}
	}
	if share := long / float64(len(times)); math.Abs(share-1/math.E) > 0.02 {
		t.Errorf("%.3f of the gaps are longer than their mean, want 1/e", share)
	}
	if !slices.Equal(times, Poisson(1000, 10*time.Second, 1)) || slices.Equal(times, Poisson(1000, 10*time.Second, 2)) {
		t.Error("want the same times for the same seed, and other times for another seed")
	}
}

// No operation returns before the last one has started, so Arrive would hang if it waited for earlier operations.
func TestArrive_StartsOperationsWhenDueWithoutWaitingForEarlierOnes(t *testing.T) {
	times, broken := []time.Duration{0, time.Millisecond, time.Millisecond, 3 * time.Millisecond}, errors.New("broken")
	dues := make([]time.Time, len(times))
	var started sync.WaitGroup
	started.Add(len(times))
	load, err := Arrive(t.Context(), new(Fleet), times, func(i int, due time.Time) error {
		if early := time.Until(due); early > 0 {
			t.Errorf("operation %d started %v early", i, early)
		}
		dues[i] = due
		started.Done()
		started.Wait()
		if i == 1 {
			return broken
		}
		return nil
	})
	testkit.Must(t, err)
	if load.Done.Load() != 3 || load.Failed.Load() != 1 || !errors.Is(load.Failure, broken) {
		t.Errorf("%d done, %d failed with %v; want 3 done, and 1 failed with the operation's error", load.Done.Load(), load.Failed.Load(), load.Failure)
	}
	if got := Mapped(dues, func(due time.Time) time.Duration { return due.Sub(dues[0]) }); !slices.Equal(got, times) {
		t.Errorf("the operations were due at %v, want the scheduled times %v", got, times)
	}
}

func TestArrive_StopsWhenContextIsCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	load, err := Arrive(ctx, new(Fleet), []time.Duration{0, time.Hour}, func(int, time.Time) error { return nil })
	if !errors.Is(err, context.Canceled) || load.Done.Load() != 0 {
		t.Errorf("Arrive() = %v after %d operations, want Canceled and none", err, load.Done.Load())
	}
}
