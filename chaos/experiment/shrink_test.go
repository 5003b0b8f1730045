package experiment_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

func TestShrink_FindsMinimalFailingSchedule(t *testing.T) {
	var all experiment.Schedule
	for i := range 40 {
		all = append(all, experiment.Fault{Kind: experiment.Pause, Nodes: []int{i}, For: time.Second})
	}
	has := func(s experiment.Schedule, node int, least time.Duration) bool {
		return slices.ContainsFunc(s, func(f experiment.Fault) bool { return f.Nodes[0] == node && f.For >= least })
	}
	tests := map[string]struct {
		fails func(experiment.Schedule) bool
		want  string
	}{
		"one fault causes the failure": {
			func(s experiment.Schedule) bool { return has(s, 17, 0) }, "[17] 1.953125ms",
		},
		"two distant faults cause the failure": {
			func(s experiment.Schedule) bool { return has(s, 3, 300*time.Millisecond) && has(s, 38, 0) },
			"[3] 500ms, [38] 1.953125ms",
		},
		"the run fails without any fault": {func(experiment.Schedule) bool { return true }, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			plays := 0
			got := experiment.Shrink(all, func(s experiment.Schedule) bool {
				plays++
				return tc.fails(s)
			})
			var list []string
			for _, f := range got {
				list = append(list, fmt.Sprintf("%v %v", f.Nodes, f.For))
			}
			if text := strings.Join(list, ", "); text != tc.want {
				t.Errorf("shrunk to %q, want %q", text, tc.want)
			}
			if plays > 200 {
				t.Errorf("Shrink needed %d runs, want at most 200", plays)
			}
		})
	}
	if got := experiment.Shrink(all, func(experiment.Schedule) bool { return false }); len(got) != len(all) {
		t.Errorf("a schedule that does not fail was shrunk to %d faults", len(got))
	}
}
