package judge

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A faultTime is the time of a fault. Without a client or a node, it concerns all of them.
type faultTime struct {
	kind         experiment.FaultKind
	client, node string
	from, to     time.Duration
}

type faultTimes []faultTime

// faultsOf returns all faults in the order of their starts. One without an end lasts until the end of the history.
func faultsOf(h history) faultTimes {
	var faults faultTimes
	open := make(map[event][]int) // by fault, client and node
	for _, e := range h {
		victim := event{Fault: e.Fault, Client: e.Client, Node: e.Node}
		switch e.Kind {
		case experiment.FaultBegan:
			open[victim] = append(open[victim], len(faults))
			faults = append(faults, faultTime{kind: e.Fault, client: e.Client, node: e.Node, from: e.At, to: h[len(h)-1].At})
		case experiment.FaultEnded:
			if begun := open[victim]; len(begun) > 0 { // if several overlap, it does not matter which of them this is
				faults[begun[0]].to, open[victim] = e.At, begun[1:]
			}
		}
	}
	return faults
}

// pausesOf returns the faults during which a client is paused or suspended.
func pausesOf(h history) faultTimes {
	return slices.DeleteFunc(faultsOf(h), func(f faultTime) bool {
		return f.kind != experiment.StopClient && f.kind != experiment.SuspendClient && f.kind != experiment.KillClient
	})
}

// hit reports whether one of the faults concerned the node for the client between from and to. Without a node, only faults
// of the client itself count.
func (f faultTimes) hit(client, node string, from, to time.Duration) bool {
	return slices.ContainsFunc(f, func(f faultTime) bool {
		return (f.client == "" || f.client == client) && (f.node == "" || f.node == node) && f.from <= to && f.to >= from
	})
}
