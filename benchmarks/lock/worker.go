package lock

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
)

// A workerJob tells a worker what to do.
type workerJob struct {
	Site   measure.Site
	Plan   HandOffPlan
	Rivals Rivals
}

// contendedLock is the name of the lock.
const contendedLock = "benchmark:hand-off"

// A workerReport contains the reports of all callers of a worker.
type workerReport []callerReport

// A callerReport is what a caller has measured.
type callerReport struct {
	Holds       [][2]clock.Instant // from just after the acquisition to just before the release
	Waits       []time.Duration    // of every call of Acquire
	LongestWait time.Duration
	Failures    int
}

// Work does the work of a process that [Suite.HandOff] has started, and reports whether this process is one.
func Work(subjects []Subject) (worked bool, err error) {
	return measure.Work[workerJob](subjects)
}

// Run connects, reports that it is ready, waits for the start time, lets all callers compete with the same client, and
// reports their measurements.
func (j workerJob) Run(ctx context.Context, subject Subject, in *json.Decoder, out *json.Encoder, ready func() error) error {
	client, err := subject.Open(ctx, j.Site)
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // the process ends
	warmUp, cancel := context.WithTimeout(ctx, stuckAfter)
	defer cancel()
	if err := errors.Join(acquireAndRelease(warmUp, client, contendedLock+":warm-up:"+strconv.Itoa(os.Getpid())), ready()); err != nil {
		return err
	}
	clk := clock.System()
	return measure.Follow(in, func(start clock.Instant) error {
		time.Sleep(start.Sub(clk.Now()))
		return out.Encode(measure.Together(max(j.Rivals.Callers, 1), func(int) callerReport { return j.compete(ctx, client, clk) }))
	})
}

// compete acquires the lock as often as possible. A wait that the end of the round cuts off counts, too.
func (j workerJob) compete(ctx context.Context, client Client, clk clock.Clock) callerReport {
	ctx, cancel := context.WithTimeout(ctx, j.Plan.For)
	defer cancel()
	var r callerReport
	for ctx.Err() == nil {
		asked := clk.Now()
		hold, err := client.Acquire(ctx, contendedLock)
		from := clk.Now()
		r.Waits, r.LongestWait = append(r.Waits, from.Sub(asked)), max(r.LongestWait, from.Sub(asked))
		if err != nil {
			if ctx.Err() == nil {
				r.Failures++
			}
			continue
		}
		pause(j.Plan.Hold)
		r.Holds = append(r.Holds, [2]clock.Instant{from, clk.Now()})
		if err := hold.Release(context.WithoutCancel(ctx)); err != nil {
			r.Failures++
		}
		pause(j.Rivals.Think)
	}
	return r
}
