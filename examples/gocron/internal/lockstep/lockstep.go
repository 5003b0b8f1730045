// Package lockstep runs gocron schedulers in child processes, and lets a test advance each process's clock tick by tick.
// The test therefore knows to which tick a run belongs, however busy the machine is.
package lockstep

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/jonboulle/clockwork"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
)

const variable = "LOCKSTEP_CONFIG"

// The outcomes of a tick in one process.
const (
	Ran     = "ran"
	Skipped = "skipped"
)

// Config is what a test tells a child process.
type Config struct {
	Nodes []string
	// LongJobs makes every run last until the process exits, and so longer than any tick.
	LongJobs bool
}

// Start starts the test binary as a child process. Its TestMain must call Child and Serve.
func Start(ctx context.Context, config Config) (*process.Worker, error) {
	return process.StartWorker(ctx, variable, config)
}

// Tick advances the clocks of the given processes to their next tick at the same time, and returns their outcomes.
func Tick(processes ...*process.Worker) ([]string, error) {
	for _, p := range processes {
		if _, err := io.WriteString(p.In, "tick\n"); err != nil {
			return nil, p.Failed(err)
		}
	}
	var outcomes []string
	for _, p := range processes {
		outcome, err := p.Line()
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, outcome)
	}
	return outcomes, nil
}

// Child reports whether Start has started this process, and returns its configuration.
func Child() (Config, bool) {
	var config Config
	isChild, err := process.Job(variable, &config)
	return config, isChild && err == nil
}

// Serve runs a job every second of a fake clock, which advances by one second for each line of standard input, if elector
// allows it. Serve returns at the end of the input.
func Serve(config Config, elector gocron.Elector) (err error) {
	// Like a real clock, this one is slightly past each tick when the job starts. If it stood exactly on the tick, gocron
	// could take that tick for the next one, and run it again.
	clock := clockwork.NewFakeClockAt(time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC).Add(time.Millisecond))
	scheduler, err := gocron.NewScheduler(gocron.WithClock(clock), gocron.WithMonitor(skipReporter{}), gocron.WithDistributedElector(elector))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, scheduler.Shutdown()) }()
	task := gocron.NewTask(func(ctx context.Context) {
		fmt.Println(Ran)
		if config.LongJobs {
			<-ctx.Done()
		}
	})
	_, err = scheduler.NewJob(gocron.CronJob("* * * * * *", true), task, gocron.WithName("report"))
	if err != nil {
		return err
	}
	scheduler.Start()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); clock.Advance(time.Second) {
		// The clock must not move before the scheduler has set its timer for the next tick.
		if err := clock.BlockUntilContext(context.Background(), 1); err != nil {
			return err
		}
	}
	return nil
}

// A skipReporter is a gocron.Monitor that prints the outcome of each skipped tick.
type skipReporter struct{}

func (skipReporter) IncrementJob(_ uuid.UUID, _ string, _ []string, status gocron.JobStatus) {
	if status == gocron.Skip {
		fmt.Println(Skipped)
	}
}

func (skipReporter) RecordJobTiming(_, _ time.Time, _ uuid.UUID, _ string, _ []string) {}
