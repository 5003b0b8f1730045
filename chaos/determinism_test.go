package chaos_test

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/profile"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
)

// hashes runs some seeds of the profiles on every simulator, and returns the hashes of the histories.
func hashes(t *testing.T, profiles []profile.Profile) []string {
	t.Helper()
	var list []string
	for _, s := range simulators {
		for _, p := range profiles {
			for _, seed := range seeds.Selected(t, repeatedSeeds) {
				r, _ := s.play(t, seed, p.Scenario(seed), p.Network)
				list = append(list, fmt.Sprintf("%s/%s/%d %s", s.name, p.Name, seed, r.Hash))
			}
		}
	}
	return list
}

// repeatedSeeds is how many seeds of each profile are run twice.
const repeatedSeeds = 12

// printHashes is the environment variable that makes the test print its hashes for another process.
const printHashes = "REDLOCK_PRINT_HASHES"

// Running a seed again usually produces the same history, even in another process. The test tolerates some seeds that
// differ, because synctest fires timers that are due at the same instant in a random order. Such a reordering also changes
// the order in which the Redis client reuses its connections. The other process runs the profiles in reverse order, so that
// state which leaks from one run into the next makes a difference too.
func TestProveSimulation_SameSeedRepeatsHistory(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector reorders goroutines on purpose")
	}
	// The histories of the profile "several" are ten times as long as the others, so most of them diverge somewhere.
	profiles := slices.DeleteFunc(profile.Profiles(), func(p profile.Profile) bool { return p.Name == "several" })
	if os.Getenv(printHashes) != "" {
		slices.Reverse(profiles)
		fmt.Println(strings.Join(hashes(t, profiles), "\n"))
		return
	}
	first := hashes(t, profiles)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
	command.Env = append(os.Environ(), printHashes+"=1")
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("in another process: %v\n%s", err, out)
	}
	differing := make(map[string]int)
	for _, hash := range first {
		if !strings.Contains(string(out), hash+"\n") {
			kind, _, _ := strings.Cut(hash, "/")
			differing[kind]++
			t.Logf("differs: %s", hash)
		}
	}
	each := len(first) / len(simulators)
	for _, s := range simulators {
		t.Logf("%s: %d of %d seeds led to the same history in another process", s.name, each-differing[s.name], each)
		if differing[s.name]*s.repeats > each {
			t.Errorf("%s: %d of %d seeds do not repeat, want one in %d at most", s.name, differing[s.name], each, s.repeats)
		}
	}
}
