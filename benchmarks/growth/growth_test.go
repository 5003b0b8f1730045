package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/must"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// asCommand is the environment variable that makes the test binary the command.
const asCommand = "GROWTH_TEST_AS_COMMAND"

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		main()
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}

// Each row works without a fault. What it costs is not judged here.
func TestRowsWithoutFaults(t *testing.T) {
	quorumtest.RedisServer(t)
	for _, r := range rows() {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			if found, err := rowsWith(r.name, true); len(found) != 1 {
				t.Errorf("its name chooses %d rows (%v)", len(found), err)
			}
			if found := r.measure(t.Context(), r.amounts[0]/10+1, true); found.Fault != "" {
				t.Error(found.Fault)
			}
		})
	}
}

// Only errors of a measurement are its result. A crash ends the program.
func TestCrashesAreNotSwallowed(t *testing.T) {
	quorumtest.RedisServer(t)
	lose := func() { must.Do(errors.New("a lost lease")) }
	for place, work := range map[string]func(*stage, int){
		"at once":           func(*stage, int) { lose() },
		"in a goroutine":    func(*stage, int) { each(3, 3, func(int) { lose() }) },
		"in the background": func(*stage, int) { meanwhile(lose)() },
	} {
		r := row{"a row", []int{1}, work}
		if found := r.measure(t.Context(), 1, true); !strings.HasPrefix(found.Fault, "a lost lease") {
			t.Errorf("%s: an error gives %+v", place, found)
		}
	}
	defer func() {
		if crash := fmt.Sprint(recover()); !strings.Contains(crash, "nil pointer") {
			t.Errorf("a crash gives a panic with %s", crash)
		}
	}()
	var nothing *row
	t.Errorf("a crash gives the error %v", must.Catch(func() { nothing.name = "a nil pointer" }))
}

func TestWrongCommands(t *testing.T) {
	for want, args := range map[string][]string{
		"The rows are:\n\tnames that another process holds": {"-row", "colt"},
		"not defined":                {"-rows", "cold"},
		`unexpected argument "cold"`: {"cold"},
		"needs the whole name":       {"-row", "cold", "-measure", "1"},
	} {
		var out, errs bytes.Buffer
		cmd := exec.CommandContext(t.Context(), must.Get(os.Executable()), args...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), asCommand+"=1"), &out, &errs
		_ = cmd.Run() // the exit code tells
		if code := cmd.ProcessState.ExitCode(); code != 2 || strings.Count(errs.String(), want) != 1 || out.Len() > 0 {
			t.Errorf("%q ends with %d, and says %q; want 2, and %q once", args, code, &errs, want)
		}
	}
}

func TestGrowth(t *testing.T) {
	few := result{Amount: 100, Time: time.Second}
	tests := map[string]struct {
		many result
		want float64
	}{
		"ten times as many take ten times as long":    {result{Amount: 1000, Time: 10 * time.Second}, 1},
		"they take a hundred times as long":           {result{Amount: 1000, Time: 100 * time.Second}, 10},
		"so short that other work matters more":       {result{Amount: 1000, Time: time.Millisecond}, 0},
		"memory is compared as well, with other rows": {result{Amount: 1000, Bytes: 1}, 0},
	}
	for name, tc := range tests {
		if got := tc.many.growth(few); got > tc.want+0.01 || got < tc.want-0.01 {
			t.Errorf("%s: growth %.2f, want %.2f", name, got, tc.want)
		}
	}
}

func TestTable(t *testing.T) {
	r := result{Amount: 1000, Time: 2 * time.Second, Note: "2 loads", Fault: "a lease was lost"}
	text := strings.Join([]string{r.cost(), r.costOfOne(), r.times(result{Amount: 100, Time: 10 * time.Millisecond}), r.note(0), r.note(1)}, "|")
	if want := "2.00 s|2000.0 µs|20.0| (2 loads; FAULT: a lease was lost)| (old: 2 loads; FAULT: a lease was lost)"; text != want {
		t.Errorf("%s, want %s", text, want)
	}
}
