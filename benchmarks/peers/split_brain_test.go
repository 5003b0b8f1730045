package peers

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// During a split brain, redsync and redislock grant one lock to two clients, as chaos/fault-testing.md claims. They run as
// external programs, as they do with "redlock-chaos run --client".
func TestProveSplitBrain_RedsyncAndRedislockGrantLockTwice(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("this test needs Linux")
	}
	testkit.NeedProgram(t, "redis-server")
	program := filepath.Join(t.TempDir(), "peer")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./chaos").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	for _, library := range []string{"redsync", "redislock"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			p := campaign.Plan{For: campaign.Shortest, Seed: 1, Servers: 1}
			s, err := p.Named("split-brain")
			testkit.Must(t, err)
			results, err := campaign.Play(t.Context(), p, []experiment.Scenario{s}, campaign.Stage{
				Cluster: func(seed uint64) experiment.Cluster {
					return servers.NewPrograms(seed, servers.LocalFleet(), program+" "+library)
				},
			})
			testkit.Must(t, err)
			run := results.Runs[0]
			if text := strings.Join(run.Violations(), "\n"); len(run.Picture.Overlaps) == 0 || !strings.Contains(text, "likely cause: the injected split-brain of n1") {
				t.Errorf("%d overlaps, want some that the split brain has caused:\n%s", len(run.Picture.Overlaps), text)
			}
		})
	}
}
