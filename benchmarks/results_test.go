package benchmarks

import "testing"

func TestResultsCell_FindsCellBySubjectNodesAndCallers(t *testing.T) {
	r := &Results{Load: []LoadCell{
		{Subject: "a", Nodes: 3, Callers: 8},
		{Subject: "b", Nodes: 3, Callers: 8},
		{Subject: "a", Nodes: 5, Callers: 8},
		{Subject: "a", Nodes: 3, Callers: 1},
	}}
	for i, c := range r.Load {
		if got := r.Cell(c.Subject, c.Nodes, c.Callers); got != &r.Load[i] {
			t.Errorf("Cell(%q, %d, %d) = %+v, want element %d of Load", c.Subject, c.Nodes, c.Callers, got, i)
		}
	}
	if got := r.Cell("b", 5, 1); got != nil {
		t.Errorf("Cell of a load that was not measured = %+v, want nil", got)
	}
}
