package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	variable = "ROBFIGCRON_CHILD"
	period   = 100 * time.Millisecond
)

// A childConfig describes one of the test's processes.
type childConfig struct {
	Nodes []string
	// Lag is how late the process starts each tick, and Work is how long a run takes.
	Lag, Work time.Duration
}

func TestMain(m *testing.M) {
	var config childConfig
	isChild, err := process.Job(variable, &config)
	if !isChild {
		os.Exit(quorumtest.LeakFree(m))
	}
	if err == nil {
		err = serve(config)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// aligned is a cron.Schedule that is faster than any cron expression.
type aligned struct{}

func (aligned) Next(now time.Time) time.Time { return now.Truncate(period).Add(period) }

// serve prints the tick of each run, until standard input is closed.
func serve(config childConfig) error {
	locker, err := redlock.Open(context.Background(), config.Nodes)
	if err != nil {
		return err
	}
	defer locker.Close()
	scheduler := cron.New()
	job := &tickJob{ctx: context.Background(), scheduler: scheduler, locker: locker, name: "digest", work: func(_ context.Context, tick time.Time) error {
		fmt.Println(tick.UTC().Format(time.RFC3339Nano))
		time.Sleep(config.Work)
		return nil
	}}
	job.maxDelay, job.maxSkew = time.Minute, time.Minute
	job.id = scheduler.Schedule(aligned{}, cron.FuncJob(func() {
		time.Sleep(config.Lag)
		job.Run()
	}))
	scheduler.Start()
	_, err = io.Copy(io.Discard, os.Stdin)
	<-scheduler.Stop().Done()
	return err
}

// No tick may run twice, and 20 consecutive ticks must each run. A busy machine may miss ticks. That does not fail the test,
// which keeps waiting for 20 ticks in a row, for up to two minutes.
func TestTickJob_RunsEachTickOnceAcrossProcesses(t *testing.T) {
	for name, work := range map[string]time.Duration{"short jobs": 0, "jobs longer than a tick": 5 * period / 2} {
		t.Run(name, func(t *testing.T) {
			var nodes []string
			for _, server := range quorumtest.LockNodes(t, 3) {
				nodes = append(nodes, server.Addr())
			}
			ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute) // kills the processes
			defer stop()
			var (
				mu      sync.Mutex
				runs    = make(map[time.Time]int)
				readers sync.WaitGroup
			)
			for _, lag := range []time.Duration{0, 0, period / 2} {
				p, err := process.StartWorker(ctx, variable, childConfig{nodes, lag, work})
				testkit.Must(t, err)
				t.Cleanup(func() { _ = p.Kill() })
				readers.Go(func() {
					for line, err := p.Line(); err == nil; line, err = p.Line() {
						tick, err := time.Parse(time.RFC3339Nano, line)
						mu.Lock()
						if runs[tick]++; runs[tick] > 1 || err != nil || !tick.Truncate(period).Equal(tick) {
							t.Errorf("run %d for %q, want at most one run, and only for a tick", runs[tick], line)
						}
						if len(runs) >= 40 && hasStreak(runs, 20) {
							stop()
						}
						mu.Unlock()
					}
				})
			}
			readers.Wait()
			if !hasStreak(runs, 20) {
				t.Errorf("%d ticks ran, but never 20 in a row", len(runs))
			}
		})
	}
}

// hasStreak reports whether n consecutive ticks have run.
func hasStreak(runs map[time.Time]int, n int) bool {
	for tick := range runs {
		length := 0
		for ; runs[tick] > 0; tick = tick.Add(period) {
			length++
		}
		if length >= n {
			return true
		}
	}
	return false
}
