package leader_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

func TestElection_IsNotDelayedByFrozenMinority(t *testing.T) {
	for frozen := range 5 { // so that the lock's preferred node is frozen once
		withFleet(t, func(t *testing.T, f *fleet) {
			f.nodes[frozen].Pause()
			f.nodes[(frozen+1)%5].Pause()
			defer f.each(5, (*memnode.Node).Resume)
			var h history
			electors := make(map[string]*leader.Elector)
			for _, name := range []string{"a", "b", "c"} {
				electors[name] = f.process(name).elector()
				run(t, electors[name], h.work(name, nil))
			}
			sleep(handOver)
			first := h.latest(t)
			sleep(2 * ttl)
			testkit.Must(t, electors[first.process].Resign(t.Context()))
			sleep(handOver)
			if terms := h.all(); len(terms) != 2 {
				t.Errorf("with node %d and the next one frozen, got the terms %+v, want two", frozen, terms)
			}
			h.check(t)
		})
	}
}
