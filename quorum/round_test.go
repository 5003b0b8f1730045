package quorum

import (
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
)

// A round is one operation that is sent to all nodes. Every node must run a claim's rounds in the same order. Otherwise two
// extensions that each heal a node could deadlock: each would wait for the votes of nodes that have to finish the other
// extension first.
func TestClaim_QueuesRoundsInSameOrderOnAllNodes(t *testing.T) {
	const size, rounds = 5, 5_000
	e := &Engine{clock: clock.Process(), byName: []int{0, 1, 2, 3, 4}}
	c := &Claim{engine: e, nodes: make([]nodeClaim, size)}
	for i := range c.nodes {
		c.nodes[i].busy = true // so that all further rounds have to wait
	}
	var asking sync.WaitGroup
	for range 4 {
		asking.Go(func() {
			for range rounds / 4 {
				c.run(&round{claim: c}, size, nil)
			}
		})
	}
	asking.Wait()
	for i := range c.nodes {
		at, first := c.nodes[i].queue, c.nodes[0].queue
		for ; at != nil && first != nil; at, first = at.next, first.next {
			if at.round != first.round {
				t.Fatalf("node %d runs the rounds in another order than the first one", i)
			}
		}
	}
}
