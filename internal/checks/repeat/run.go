package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/checks/gotest"
)

const (
	// processorFlag makes go test run each test runsPerCount times for each unit of -count.
	processorFlag = "-cpu=1,2,8"
	runsPerCount  = 3

	// growth is the factor by which -count grows from round to round.
	growth = 6

	// A test has hung if it runs for longer than hangMinimum, and hangFactor times as long as its slowest run.
	hangMinimum = 30 * time.Second
	hangFactor  = 10

	// Without a deadline, go test gets baseTimeout, and timeoutPerCount more for each unit of -count. Both are generous, because
	// they apply to a whole package on a busy machine.
	baseTimeout     = 2 * time.Hour
	timeoutPerCount = time.Minute
)

// A test is a test function, with its results so far.
type test struct {
	dir, name             string
	runs, failures, skips int
	spent, slowest        time.Duration
	// interrupted is true if the test had started but not ended at the deadline.
	interrupted bool
	// stuck is how long the interrupted test, or one of its subtests, had been running by then.
	stuck time.Duration
}

// hung reports whether slowness cannot explain that the test was still running at the deadline.
func (t *test) hung() bool {
	return t.runs > t.failures && t.stuck > max(hangMinimum, hangFactor*t.slowest)
}

// A batch has tests of one package, which one go test command runs.
type batch []*test

func (b batch) isEmpty() bool { return len(b) == 0 }

// repeat runs each test at least runs times, or until ctx is canceled. It stores the results in the tests, and returns the
// output of the failed commands.
//
// If ctx has a deadline, the runs are divided into rounds of growing length, so that every test runs a few times before any
// runs often. The first failure makes its round the last one.
func repeat(ctx context.Context, root string, batches []batch, runs int) (failures []string) {
	deadline, limited := ctx.Deadline()
	left := (runs + runsPerCount - 1) / runsPerCount
	if !limited {
		return runRound(ctx, root, batches, left)
	}
	for count := 1; left > 0 && len(failures) == 0 && ctx.Err() == nil; count = min(count*growth, left) {
		batches = slices.Clone(batches)
		for i, b := range batches {
			batches[i] = slices.DeleteFunc(slices.Clone(b), func(t *test) bool {
				tooSlow := t.runs > 0 && t.spent/time.Duration(t.runs)*time.Duration(count*runsPerCount) > time.Until(deadline)
				return tooSlow || t.runs == 0 && t.skips > 0
			})
		}
		failures = runRound(ctx, root, slices.DeleteFunc(batches, batch.isEmpty), count)
		left -= count
	}
	return failures
}

// runRound runs each batch once, with a -count.
func runRound(ctx context.Context, root string, batches []batch, count int) (failures []string) {
	outputs := make([]string, len(batches))
	slots := make(chan struct{}, runtime.NumCPU()+1) // many tests wait more than they compute
	var running sync.WaitGroup
	for i, b := range batches {
		slots <- struct{}{}
		running.Go(func() {
			outputs[i] = b.run(ctx, root, count)
			<-slots
		})
	}
	running.Wait()
	return slices.DeleteFunc(outputs, func(output string) bool { return output == "" })
}

// run runs go test and records its results. It returns the output if a test failed or hung, or if the command failed for
// another reason than ctx, such as a crash, a leak or a compile error.
func (b batch) run(ctx context.Context, root string, count int) (failure string) {
	tests, names := make(map[string]*test), make([]string, len(b))
	for i, t := range b {
		tests[t.name], names[i] = t, t.name
	}
	timeout := baseTimeout + time.Duration(count)*timeoutPerCount
	deadline, limited := ctx.Deadline()
	if limited {
		timeout = 0
	}
	args := []string{
		"-json", "-short", "-shuffle=on", fmt.Sprint("-timeout=", timeout), processorFlag, fmt.Sprint("-count=", count),
		"-run=^(" + strings.Join(names, "|") + ")$",
	}
	// Like make test-race, it builds each module without the workspace.
	events, err := gotest.Run(ctx, filepath.Join(root, b[0].dir), []string{"GOWORK=off"}, args...)
	output, open, anyFailed := record(events, tests)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		open.interrupt(tests, deadline)
		anyFailed = anyFailed || slices.ContainsFunc(b, (*test).hung)
	}
	if anyFailed || err != nil && ctx.Err() == nil {
		return fmt.Sprintf("### in %s: go test %s: %v\n%s", b[0].dir, strings.Join(args, " "), err, output)
	}
	return ""
}

// record adds the results in the output of go test -json to tests, and returns that output as plain text.
func record(events string, tests map[string]*test) (output string, open openTests, anyFailed bool) {
	open = openTests{}
	var text strings.Builder
	started := make(map[*test]time.Time) // the time that a test reports leaves out its parallel subtests
	for line := range strings.Lines(events) {
		var event struct {
			Time                 time.Time
			Action, Test, Output string
		}
		if json.Unmarshal([]byte(line), &event) != nil {
			event.Output = line // a message of the go command
		}
		text.WriteString(event.Output)
		open.update(event.Action, event.Test, event.Time)
		t := tests[event.Test]
		if t == nil {
			continue
		}
		switch event.Action {
		case "run", "cont":
			started[t] = event.Time
		case "skip":
			t.skips++
		case "fail":
			t.failures, anyFailed = t.failures+1, true
			fallthrough
		case "pass":
			t.runs++
			t.spent += event.Time.Sub(started[t])
			t.slowest = max(t.slowest, event.Time.Sub(started[t]))
		}
	}
	return text.String(), open, anyFailed
}
