package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/servers"
)

// checkService runs copies of a shell command through the named scenarios. It returns an error unless all of them pass.
func checkService(ctx context.Context, command string, length time.Duration, names ...string) error {
	plan := campaign.Plan{For: length, Servers: 1}
	var scenarios []experiment.Scenario
	for _, name := range names {
		s, err := plan.Named(name)
		if err != nil {
			return err
		}
		scenarios = append(scenarios, s)
	}
	results, err := campaign.Play(ctx, plan, scenarios, campaign.Stage{
		Cluster: func(seed uint64) experiment.Cluster { return servers.NewPrograms(seed, servers.LocalFleet(), command) },
	})
	if err != nil || results.OK() {
		return err
	}
	var problems []string
	for _, run := range results.Runs {
		problems = append(problems, run.Violations()...)
		if run.Doubt != "" {
			problems = append(problems, run.Scenario+": cannot tell: "+run.Doubt)
		}
	}
	return errors.New(strings.Join(problems, "\n"))
}

// The function that fault-testing.md shows passes a correct service, and fails one whose run proves nothing.
func (b bench) checksServiceFromGo(t *testing.T) {
	t.Helper()
	check := func(program string) error {
		err := checkService(t.Context(), b.client(t, program), campaign.Shortest, "stop-client")
		t.Logf("%s: %v", program, err)
		return err
	}
	eventually(t, func(int) bool { return check("fenced") == nil })
	eventually(t, func(int) bool {
		err := check("own-names")
		return err != nil && strings.Contains(err.Error(), "use the names in CHAOS_LOCKS")
	})
}
