package campaign

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// faultsMet holds if every fault of a link or a group affected a message. A fault that affected nothing shows nothing. Other
// faults need no such check: they are verified on the servers and processes when they are injected.
var faultsMet = experiment.Invariant{
	Name: "faults-met", About: "each network fault, failover and slot migration affected at least one message",
	Check: func(h experiment.History) []experiment.Violation {
		var violations []experiment.Violation
		for _, f := range intervals(h) {
			if f.kind.Target() != experiment.TargetLinks && f.kind.Topology() == experiment.Independent {
				continue
			}
			did := slices.ContainsFunc(h, func(e experiment.Event) bool {
				return e.Kind == experiment.FaultMet && e.Fault == f.kind && e.Node == f.node && f.from <= e.At && e.At <= f.to
			})
			if !did {
				violations = append(violations, experiment.Violation{
					Invariant: "faults-met", At: f.from, Text: fmt.Sprintf("%s of %s, until %v, affected no message", f.kind, f.node, f.to),
				})
			}
		}
		return violations
	},
}
