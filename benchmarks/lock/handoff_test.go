package lock

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// singleNode is a subject that supports only one node.
type singleNode struct{ Subject }

func (singleNode) Fits(nodes int) bool { return nodes == 1 }

func TestContenders_IncludeNamedSubjectsOnOneNodeToo(t *testing.T) {
	suite := Suite{Subjects: []Subject{Redlock("named", ""), Redlock("other", ""), singleNode{Redlock("single", "")}, WithWaiter(Redlock("named", ""))}}
	for nodes, want := range map[int][]string{
		5: {"named on 5", "named on 1", "other on 5", "single on 1"},
		1: {"named on 1", "other on 1", "single on 1"},
	} {
		contenders := suite.contenders(HandOffPlan{Nodes: nodes, AlsoOnOneNode: []string{"named", "single"}})
		got := measure.Mapped(contenders, func(c contender) string { return fmt.Sprint(c.Name(), " on ", c.nodes) })
		if !slices.Equal(got, want) {
			t.Errorf("contenders of a plan with %d nodes = %q, want %q", nodes, got, want)
		}
	}
}
