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

// asCommand is the environment variable that makes the test binary run main instead of the tests.
const asCommand = "GROWTH_TEST_AS_COMMAND"

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		main()
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}

// Each workload runs at a tenth of its smallest size and must report no failure. Its cost is not checked.
func TestWorkloads_RunWithoutFailures(t *testing.T) {
	quorumtest.RedisServer(t)
	for _, w := range workloads() {
		t.Run(w.name, func(t *testing.T) {
			t.Parallel()
			if found, err := findWorkloads(w.name, true); len(found) != 1 {
				t.Errorf("looking up the workload by its name found %d workloads (error %v), want 1", len(found), err)
			}
			if found := w.measure(t.Context(), w.sizes[0]/10+1, true); found.Fault != "" {
				t.Error(found.Fault)
			}
		})
	}
}

// An error passed to must.Do becomes the Fault of the result, whichever goroutine reports it. Any other panic, such as
// a nil pointer dereference, must still crash the program.
func TestMeasure_ReportsErrorsButPropagatesPanics(t *testing.T) {
	quorumtest.RedisServer(t)
	lose := func() { must.Do(errors.New("a lost lease")) }
	for place, work := range map[string]func(*fixture, int){
		"in the caller":     func(*fixture, int) { lose() },
		"in a goroutine":    func(*fixture, int) { each(3, 3, func(int) { lose() }) },
		"in the background": func(*fixture, int) { inBackground(lose)() },
	} {
		w := workload{"a workload", []int{1}, work}
		if found := w.measure(t.Context(), 1, true); !strings.HasPrefix(found.Fault, "a lost lease") {
			t.Errorf("%s: result = %+v, want the error as its Fault", place, found)
		}
	}
	defer func() {
		if crash := fmt.Sprint(recover()); !strings.Contains(crash, "nil pointer") {
			t.Errorf("recovered %s, want the nil pointer panic", crash)
		}
	}()
	var nothing *workload
	t.Errorf("Catch() returned %v, want the nil pointer panic to propagate", must.Catch(func() { nothing.name = "a nil pointer" }))
}

func TestCommandLine_RejectsInvalidArguments(t *testing.T) {
	for want, args := range map[string][]string{
		"The rows are:\n\tnames that another process holds": {"-row", "colt"},
		"not defined":                {"-rows", "cold"},
		`unexpected argument "cold"`: {"cold"},
		"needs the whole name":       {"-row", "cold", "-measure", "1"},
	} {
		var out, errs bytes.Buffer
		cmd := exec.CommandContext(t.Context(), must.Get(os.Executable()), args...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), asCommand+"=1"), &out, &errs
		_ = cmd.Run() // the exit code is checked below
		if code := cmd.ProcessState.ExitCode(); code != 2 || strings.Count(errs.String(), want) != 1 || out.Len() > 0 {
			t.Errorf("%q: exit code %d, stderr %q; want exit code 2 and %q exactly once", args, code, &errs, want)
		}
	}
}

func TestGrowth_ComparesCostPerItem(t *testing.T) {
	few := result{Amount: 100, Time: time.Second}
	tests := map[string]struct {
		many result
		want float64
	}{
		"linear cost":    {result{Amount: 1000, Time: 10 * time.Second}, 1},
		"quadratic cost": {result{Amount: 1000, Time: 100 * time.Second}, 10},
		"a time below the noise threshold is no growth": {result{Amount: 1000, Time: time.Millisecond}, 0},
		"a result in bytes is compared too":             {result{Amount: 1000, Bytes: 1}, 0},
	}
	for name, tc := range tests {
		if got := tc.many.growth(few); got > tc.want+0.01 || got < tc.want-0.01 {
			t.Errorf("%s: growth %.2f, want %.2f", name, got, tc.want)
		}
	}
}

func TestResult_FormatsTableCells(t *testing.T) {
	r := result{Amount: 1000, Time: 2 * time.Second, Note: "2 loads", Fault: "a lease was lost"}
	text := strings.Join([]string{r.cost(), r.costPerItem(), r.times(result{Amount: 100, Time: 10 * time.Millisecond}), r.note(0), r.note(1)}, "|")
	if want := "2.00 s|2000.0 µs|20.0| (2 loads; FAULT: a lease was lost)| (old: 2 loads; FAULT: a lease was lost)"; text != want {
		t.Errorf("table cells = %s, want %s", text, want)
	}
}
