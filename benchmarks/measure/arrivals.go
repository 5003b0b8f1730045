package measure

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Poisson returns the sorted times of random arrivals within d, as independent requests arrive at a service. Their number is
// exactly what the rate per second gives, but at least one. The same seed gives the same times.
func Poisson(rate int, d time.Duration, seed uint64) []time.Duration {
	random := rand.New(rand.NewPCG(seed, 0))
	times := make([]time.Duration, max(int64(rate)*int64(d)/int64(time.Second), 1))
	for i := range times {
		times[i] = time.Duration(random.Float64() * float64(d))
	}
	slices.Sort(times)
	return times
}

// Arrive starts an operation in a new goroutine at each of the sorted times, whether or not earlier operations have
// returned, and waits for all of them. An operation should count its latency from due, so that a stall of this process
// counts against every operation that it delays. The cost includes the timer and the goroutines.
func Arrive(ctx context.Context, servers Servers, times []time.Duration, operation func(i int, due time.Time) error) (*Load, error) {
	timer, err := newPreciseTimer()
	if err != nil {
		return nil, err
	}
	l := new(Load)
	l.Cost, err = CostOf(ctx, servers, func() error {
		var all sync.WaitGroup
		defer all.Wait()
		start := time.Now()
		for i, after := range times {
			due := start.Add(after)
			if err := errors.Join(timer.sleepUntil(due), ctx.Err()); err != nil {
				return err
			}
			all.Go(func() {
				if err := operation(i, due); err != nil {
					l.fail(err)
				} else {
					l.Done.Add(1)
				}
			})
		}
		return nil
	})
	return l, errors.Join(err, timer.close())
}
