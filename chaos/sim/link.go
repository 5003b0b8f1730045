package sim

import (
	"slices"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A link is what connects a client to a node: a [memLink] or a [redisLink].
type link interface {
	line
	// fault starts a fault of the link, and returns a function that ends it.
	fault(f experiment.Fault) (endFault func(), err error)
	// halt stops the client's end of the link until the returned function is called.
	halt() (goOn func())
	// join lets the client use the link.
	join(m *experiment.Member)
}

// A line is a [network.Line] of a simulation.
type line interface {
	network.Line
	Halt()
	GoOn()
	CutSubscribers()
}

// linkFaults implements the faults of a link.
type linkFaults struct {
	faults *network.Faults
	line   line
}

func newLinkFaults(l line, client, node int, r *experiment.Recorder) linkFaults {
	return linkFaults{network.NewFaults(l, experiment.ClientName(client), experiment.NodeName(node), r), l}
}

func (d linkFaults) fault(f experiment.Fault) (endFault func(), err error) {
	if f.Kind == experiment.CutSubscriber {
		record := d.faults.Watch(f.Kind)
		d.line.CutSubscribers()
		return record, nil
	}
	return d.faults.Start(f)
}

// halt holds all answers, and what the client sends from now on. Messages that it has already sent still arrive.
func (d linkFaults) halt() (goOn func()) {
	release := d.faults.Hold(faultproxy.ToClient)
	d.line.Halt()
	return faultEnders{d.line.GoOn, release}.endFault
}

// without removes the first element that is equal to e.
func without[E comparable](list []E, e E) []E {
	i := slices.Index(list, e)
	return slices.Delete(list, i, i+1)
}
