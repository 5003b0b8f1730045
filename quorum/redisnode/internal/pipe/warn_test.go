package pipe

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestGroup_WarnsOnceOfLastingHiddenReplicas(t *testing.T) {
	for name, tc := range map[string]struct {
		declared int
		// duplicates has one entry for each term check. The checks are four seconds apart.
		duplicates []int
		warnings   int
	}{
		"two replicas, one declared":  {1, []int{1, 1, 1, 1, 1, 1}, 1},
		"two replicas, both declared": {2, []int{1, 1, 1, 1, 1, 1}, 0},
		"half-open old links":         {1, []int{1, 1, 0, 1, 1, 0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := new(Pipe)
			warnings := make(chan string, len(tc.duplicates))
			p.listeners.HiddenReplicas = func(warning string) { warnings <- warning }
			g, l := newGroup(tc.declared), &link{heard: time.Now()}
			p.mu.Lock()
			for _, duplicates := range tc.duplicates {
				l.heard = l.heard.Add(4 * time.Second)
				check := &grouprules.Confirmation{After: grouprules.Check{Needed: 1, Online: 1, Members: 1, Duplicates: duplicates}}
				g.confirmed(p, l, &batch{plan: grouprules.Plan{ChecksTerm: true}}, check)
			}
			p.mu.Unlock()
			testkit.Must(t, p.work.Wait()) // waits for the warnings
			if len(warnings) != tc.warnings {
				t.Fatalf("got %d warnings, want %d", len(warnings), tc.warnings)
			}
			if tc.warnings > 0 && !strings.Contains(<-warnings, advice.SharedAddress) {
				t.Error("the warning lacks the advice for a shared address")
			}
		})
	}
}
