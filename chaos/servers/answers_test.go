package servers

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// On real servers, calls that do not wait get a correct and prompt answer while some nodes are paused or cut off. The limit
// of 2 s allows a few round trips on a very busy machine, and is far below the TTL of 10 s.
func TestTryAcquire_AnswersCorrectlyAndPromptlyUnderFaults(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	use := load.LockUse{Rest: 5 * time.Millisecond, Hold: 5 * time.Millisecond, Wait: 0.2, HomeFirst: 0.5, Job: 0.5, Calls: 2}
	works := map[string]func(context.Context, *experiment.Client){
		"a lock": load.Contend(use), "permits": load.ContendForPermits(use, 3), "several locks": load.ContendForSeveral(use),
	}
	for name, work := range works {
		for _, nodes := range []int{3, 5} {
			t.Run(fmt.Sprintf("%s on %d servers", name, nodes), func(t *testing.T) {
				t.Parallel()
				a := judge.Answering{Nodes: nodes, Limit: 2 * time.Second, Margin: 10 * time.Millisecond, Recovery: 2 * time.Second}
				s := experiment.Scenario{
					Name: "answers", About: "calls that try once", Nodes: nodes, For: 3 * time.Second, Calm: time.Second,
					Load:  experiment.Load{Clients: 3, Locks: []string{"a", "b"}, TTL: 10 * time.Second, Work: work},
					Holds: []experiment.Invariant{judge.TrueAnswers(a), judge.PromptAnswers(a)},
					Least: experiment.Coverage{Acquired: 10},
					Schedule: experiment.Schedule{
						{Kind: experiment.Pause, Nodes: []int{0}, At: 200 * time.Millisecond, For: time.Second},
						{Kind: experiment.Cut, Clients: []int{0}, Nodes: []int{1, 2}, At: 1500 * time.Millisecond, For: time.Second},
					},
				}
				_, h := mustPlay(t, s, NewProcesses(1).RecordChanges(), 1)
				answers := make(map[experiment.Answer]int)
				for _, e := range h {
					answers[e.Answer]++
				}
				t.Log("refusals:", answers)
			})
		}
	}
}
