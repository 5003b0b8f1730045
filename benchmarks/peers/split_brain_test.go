package peers

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/servers"
)

// In a split brain, redsync and redislock grant a lock twice, as chaos/fault-testing.md says. They run as programs, in the way of
// redlock-chaos run --client.
func TestProvePeersInASplitBrain(t *testing.T) {
	if _, err := exec.LookPath("redis-server"); err != nil && os.Getenv("CI") != "true" || runtime.GOOS != "linux" {
		t.Skip("this test needs redis-server and Linux")
	}
	program := filepath.Join(t.TempDir(), "peer")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./chaos").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	for _, library := range []string{"redsync", "redislock"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			p := campaign.Plan{For: campaign.Shortest, Seed: 1, Servers: 1}
			s, err := p.Named("split-brain")
			if err != nil {
				t.Fatal(err)
			}
			results, err := campaign.Play(t.Context(), p, []experiment.Scenario{s}, campaign.Stage{
				Cluster: func(seed uint64) experiment.Cluster {
					return servers.NewPrograms(seed, servers.LocalFleet(), program+" "+library)
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			run := results.Runs[0]
			if text := strings.Join(run.Violations(), "\n"); len(run.Picture.Overlaps) == 0 || !strings.Contains(text, "likely cause: the injected split-brain of n1") {
				t.Errorf("%d overlaps, want some that the split brain has caused:\n%s", len(run.Picture.Overlaps), text)
			}
		})
	}
}
