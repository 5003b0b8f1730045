package measure

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

type named string

func (n named) Name() string { return string(n) }

func TestRounds_RotatesOrderOfSubjects(t *testing.T) {
	var command strings.Builder
	results, err := Rounds(4, []named{"a", "b", "c"}, "test", func(_ int, subject named) (int, error) {
		fmt.Fprint(&command, subject)
		return command.Len(), nil
	})
	if want := "abcbaccabacb"; command.String() != want || err != nil {
		t.Errorf("measured %s, %v; want %s", command.String(), err, want)
	}
	if want := "[[1 5 8 10] [2 4 9 12] [3 6 7 11]]"; fmt.Sprint(results) != want {
		t.Errorf("results by subject %v, want %s", results, want)
	}
	stop := errors.New("enough")
	if _, err := Rounds(1, []named{"a"}, "test", func(int, named) (int, error) { return 0, stop }); !errors.Is(err, stop) || err.Error() != "a, test: enough" {
		t.Errorf("Rounds() = %v, want the error of the measurement, prefixed with the subject and the scenario", err)
	}
}

// Subject b fails in the second configuration. Compare returns the results of the first configuration, and an error that
// names the subject and the configuration.
func TestCompare_KeepsEarlierResultsAfterError(t *testing.T) {
	stop := errors.New("enough")
	round := func(config int, subject named) (int, error) {
		if config == 2 && subject == "b" {
			return 0, stop
		}
		return config, nil
	}
	runs, err := Compare([]int{1, 2, 3}, "config %d", []named{"a", "b"}, 2, round, func(_ int, subject named, rounds []int) string {
		return fmt.Sprintf("%s%v", subject, rounds)
	})
	if want := "[a[1 1] b[1 1]]"; fmt.Sprint(runs) != want || !errors.Is(err, stop) || err.Error() != "b, config 2: enough" {
		t.Errorf("Compare = %v, %v; want %s and the error of b", runs, err, want)
	}
}

func TestRepeat_CountsSuccessesAndFailures(t *testing.T) {
	broken := errors.New("broken")
	load, err := Repeat(t.Context(), new(Fleet), 3, 0, 2, func(caller int) error {
		if caller == 1 {
			return broken
		}
		return nil
	})
	if err != nil || load.Done.Load() < 4 || load.Failed.Load() < 2 || !errors.Is(load.Failure, broken) {
		t.Errorf("%d done, %d failed with %v, error %v; want at least 4 done, at least 2 failed with the caller's error, and no error", load.Done.Load(), load.Failed.Load(), load.Failure, err)
	}
}

func TestServerUsage_ParsesInfoAndExcludesOwnCommands(t *testing.T) {
	info := map[string]map[string]string{
		"CPU": {"used_cpu_sys": "0.250000", "used_cpu_user": "1.5"}, "Stats": {"total_commands_processed": "12", "total_reads_processed": "7"},
		"Commandstats": {"cmdstat_evalsha": "calls=5,usec=8,usec_per_call=8.00", "cmdstat_info": "calls=2,usec=1"},
	}
	var once, twice ServerUsage
	if err := errors.Join(once.add(info), twice.add(info), twice.add(info)); err != nil {
		t.Fatal(err)
	}
	d := twice.Sub(once)
	if d.CPU != 1750*time.Millisecond || d.Commands != 12-2 || d.Reads != 7-2 || d.ScriptCalls() != 5 || d.Scripts != 8*time.Microsecond ||
		len(d.ByName) != 1 {
		t.Errorf("Sub() = %+v, want the usage of one INFO reply without its two INFO commands", d)
	}
	twice.ByName[usageCommand] += 10 // the lock's script for replicated groups also calls INFO
	if d := twice.Sub(once); d.Reads != 7-2 {
		t.Errorf("Sub() counts %d reads after a subject's INFO commands, want %d", d.Reads, 7-2)
	}
	if err := once.add(nil); err == nil {
		t.Error("add(nil) = nil, want an error for an empty INFO reply")
	}
}

func TestHistogram_MeanIncludesMergedDurations(t *testing.T) {
	h := NewHistogram(time.Millisecond, 2*time.Millisecond)
	h.Merge(NewHistogram(9 * time.Millisecond))
	if got := h.Summary().Mean; got != 4000 {
		t.Errorf("Mean = %v µs, want 4000", got)
	}
}

func TestLoadAverages_ReturnsFirstThreeFields(t *testing.T) {
	for text, want := range map[string]string{"0.50 1.25 2.00 1/300 42\n": "0.50 1.25 2.00", "": ""} {
		if got := loadAverages(text); got != want {
			t.Errorf("loadAverages(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestMedianOf_HandlesEmptyOddAndEvenInput(t *testing.T) {
	for _, tc := range []struct {
		values []float64
		want   float64
	}{
		{nil, 0}, {[]float64{3}, 3}, {[]float64{9, 1, 2}, 2}, {[]float64{4, 1, 2, 9}, 3},
	} {
		if got := MedianOf(tc.values); got != tc.want {
			t.Errorf("MedianOf(%v) = %v, want %v", tc.values, got, tc.want)
		}
	}
}
