package cache

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
)

// A job tells a new process what to do.
type job struct {
	Site   Site
	Source string // address of the server that counts loads
}

// A command tells all callers of a process what to do at Start.
type command struct {
	Key     string
	Callers int
	Start   clock.Instant
	Load    time.Duration
	Fail    int64         // number of loads that fail, over all processes
	Cancel  time.Duration // time after which one caller gives up; 0 for none
	Pace    time.Duration // pause between two calls of a caller; 0 for a single call
	For     time.Duration // how long callers repeat their calls
	// FromStart makes waits count from Start, and not from the time at which the caller's goroutine was scheduled.
	FromStart bool
}

// A report is what a caller has measured, unless it gave up.
type report struct {
	Waits  []time.Duration
	Failed int
}

// Work runs this process as a worker if a suite started it, and reports whether that was the case.
func Work(subjects []Subject) (worked bool, err error) {
	return measure.Work[job](subjects)
}

// Run connects, reports that it is ready, and executes commands until its input is closed.
func (j job) Run(ctx context.Context, subject Subject, in *json.Decoder, out *json.Encoder, ready func() error) error {
	client, err := subject.OpenCache(ctx, j.Site)
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // the process ends
	source := redis.NewClient(&redis.Options{Addr: j.Source})
	defer source.Close() //nolint:errcheck // the process ends
	warm := func(context.Context) (string, error) { return "warm", nil }
	if _, err := client.Get(ctx, fmt.Sprint("warm-up:", os.Getpid()), warm); err != nil {
		return err
	}
	if err := errors.Join(source.Ping(ctx).Err(), ready()); err != nil {
		return err
	}
	clk := clock.System()
	return measure.Follow(in, func(cmd command) error {
		time.Sleep(cmd.Start.Sub(clk.Now()))
		return out.Encode(measure.Together(cmd.Callers, func(caller int) report { return cmd.execute(ctx, client, source, clk, caller) }))
	})
}

var errSource = errors.New("the source fails")

// load counts the load at the source, and takes the configured time.
func (cmd command) load(ctx context.Context, source *redis.Client) (string, error) {
	n, err := source.Incr(context.WithoutCancel(ctx), "loads:"+cmd.Key).Result()
	if err != nil {
		return "", err
	}
	if err := measure.Sleep(ctx, cmd.Load); err != nil {
		return "", err
	}
	if n <= cmd.Fail {
		return "", errSource
	}
	return "value of " + cmd.Key, nil
}

// execute runs the command for one caller, and returns its measurements.
func (cmd command) execute(ctx context.Context, client Client, source *redis.Client, clk clock.Clock, caller int) (r report) {
	if caller == 0 && cmd.Cancel > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmd.Cancel)
		defer cancel()
	} else {
		time.Sleep(cmd.Cancel / 4) // lets the caller that will cancel start the load
	}
	load := func(ctx context.Context) (string, error) { return cmd.load(ctx, source) }
	for end := clk.Now().Add(cmd.For); ; time.Sleep(cmd.Pace) {
		began := clk.Now()
		if cmd.FromStart {
			began = cmd.Start
		}
		value, err := client.Get(ctx, cmd.Key, load)
		now := clk.Now()
		switch {
		case ctx.Err() != nil:
		case err != nil || value != "value of "+cmd.Key:
			r.Failed++
		default:
			r.Waits = append(r.Waits, now.Sub(began))
		}
		if cmd.Pace == 0 || !now.Before(end) {
			return r
		}
	}
}
