// Command way counts the functions that one Acquire of a free lock passes, and the files in which they are:
//
//	go run ./benchmarks/way
//
// It lists them by file, and in each file in the order of the source. The lock is on three Redis servers, with a fencing
// token. Only what each of ten calls passes counts: not how one connects, or renews a lease in between.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"runtime/coverage"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/must"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/redlock"
)

// library is what is counted.
const library = "github.com/quorumlock/quorumlock/"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := must.Catch(func() { run(ctx, os.Args[1:]) })
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "way:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) {
	switch {
	case len(args) == 0:
		show(ctx)
	case len(args) == 2 && args[0] == "acquire": // the program that show has built
		acquire(ctx, args[1])
	default:
		must.Do(fmt.Errorf("unknown arguments %q: want none", args))
	}
}

// output returns what a command prints.
func output(ctx context.Context, name string, args ...string) string {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		must.Do(fmt.Errorf("%s: %w", name, err))
	}
	return string(out)
}

// calls is how many calls of Acquire are compared.
const calls = 10

// acquire writes the coverage counters of each Acquire to a folder of its own in dir.
func acquire(ctx context.Context, dir string) {
	fleet := must.Get(measure.StartFleet(ctx, 3))
	defer fleet.Close() //nolint:errcheck // nothing is left to do
	locker := must.Get(redlock.Open(ctx, fleet.Addrs()))
	defer locker.Close() //nolint:errcheck // likewise
	for i := range calls {
		must.Do(coverage.ClearCounters())
		lease := must.Get(locker.Acquire(ctx, "job"))
		time.Sleep(5 * time.Millisecond) // the last node answers after the call has returned
		one := path.Join(dir, fmt.Sprint(i))
		must.Do(errors.Join(os.Mkdir(one, 0o700), coverage.WriteCountersDir(one), coverage.WriteMetaDir(one), lease.Release(ctx)))
		time.Sleep(50 * time.Millisecond)
	}
}

// show builds this program with counters, runs it, and lists what it has passed.
func show(ctx context.Context) {
	dir := must.Get(os.MkdirTemp("", "way"))
	defer os.RemoveAll(dir)               //nolint:errcheck // only a temporary folder is left
	must.Do(os.Setenv("GOCOVERDIR", dir)) // for what the program writes at its exit
	program := path.Join(dir, "way")
	output(ctx, "go", "build", "-cover", "-covermode=atomic", "-coverpkg=./clock/...,./quorum/...,./redlock/...,./benchmarks/way", "-o", program, "./benchmarks/way")
	output(ctx, program, "acquire", dir)
	var lines []string // file:line: function share
	passed := make(map[string]int)
	for i := range calls {
		for line := range strings.Lines(output(ctx, "go", "tool", "covdata", "func", "-i="+path.Join(dir, fmt.Sprint(i)))) {
			fields := strings.Fields(line)
			if len(fields) != 3 || fields[2] == "0.0%" || !strings.HasPrefix(fields[0], library) || strings.HasPrefix(fields[0], library+"benchmarks") {
				continue
			}
			function := strings.TrimPrefix(fields[0], library) + " " + fields[1]
			if passed[function]++; passed[function] == calls {
				lines = append(lines, function)
			}
		}
	}
	files, last, list := 0, "", new(strings.Builder)
	for _, line := range lines {
		place, function, _ := strings.Cut(line, " ")
		if file, _, _ := strings.Cut(place, ":"); file != last {
			files++
			last = file
			fmt.Fprintf(list, "\n%s:", file)
		}
		fmt.Fprint(list, " ", function)
	}
	_, _ = fmt.Fprintf(os.Stdout, "%s\n\n%d functions in %d files\n", strings.TrimPrefix(list.String(), "\n"), len(lines), files)
}
