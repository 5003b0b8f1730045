package campaign

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

func TestPicture_ReportsFirstGrantAfterFault(t *testing.T) {
	grant := func(at time.Duration) experiment.Event {
		return experiment.Event{At: at, Kind: experiment.Acquired, Client: "c1", Name: "job"}
	}
	began := experiment.Event{At: time.Second, Kind: experiment.FaultBegan, Fault: experiment.Failback, Node: "n1"}
	ended := began
	ended.At, ended.Kind = 2*time.Second, experiment.FaultEnded
	tests := map[string]struct {
		history experiment.History
		want    string
	}{
		"no fault":                     {experiment.History{grant(0)}, "-"},
		"a grant after a quarantine":   {experiment.History{grant(0), began, ended, grant(4 * time.Second), grant(5 * time.Second)}, "2s"},
		"grants only until it is over": {experiment.History{grant(0), began, grant(1500 * time.Millisecond), ended}, "no grant"},
	}
	for name, tc := range tests {
		if got := newPicture(experiment.Scenario{}, nil, nil, tc.history).slowestFirstGrant(); got != tc.want {
			t.Errorf("%s: the first grant is reported as %q, want %q", name, got, tc.want)
		}
	}
}
