package servers

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
)

// can returns an error if the cluster does not support the fault.
func (p *Processes) can(f experiment.Fault) error {
	if !p.Makes(f.Kind) {
		return fmt.Errorf("%w: %s, on %s", experiment.ErrUnsupported, f.Kind, p.Kind())
	}
	return nil
}

// Makes reports whether the cluster supports faults of the kind.
func (p *Processes) Makes(kind experiment.FaultKind) bool {
	switch kind {
	case experiment.KillClient:
		return p.clientsKillable
	case experiment.Delay, experiment.SlowReply, experiment.Stall, experiment.CutAsks, experiment.CutReply,
		experiment.Cut, experiment.Reset, experiment.DropReply, experiment.Lose, experiment.StopClient,
		experiment.OtherNodes, experiment.Wipe, experiment.Pause, experiment.FlushScripts,
		experiment.KillConnections, experiment.RefuseWrites, experiment.MaxClients, experiment.Sleep,
		experiment.SlowCommand:
		return true
	}
	return p.fleet.Can(kind)
}

// Inject implements [experiment.Cluster]. The returned function ends the fault on all victims concurrently.
func (p *Processes) Inject(ctx context.Context, f experiment.Fault) (endFault func() error, err error) {
	if err := p.can(f); err != nil {
		return nil, err
	}
	var mends []func() error
	endFault = func() error { return wait.All(len(mends), func(i int) error { return mends[i]() }) }
	for _, victim := range f.Victims(len(p.clients)) {
		end, err := p.start(ctx, f, victim)
		if err != nil {
			return nil, errors.Join(err, endFault())
		}
		mends = append(mends, end)
	}
	return endFault, nil
}

// start starts the fault on one victim, and returns a function that ends it.
func (p *Processes) start(ctx context.Context, f experiment.Fault, v experiment.Victim) (endFault func() error, err error) {
	switch f.Kind.Target() {
	case experiment.TargetNodes:
		n := p.nodes[v.Node]
		if p.programs && p.scenario.Topology == experiment.Independent && !n.wasUsed() {
			p.recorder.Append(experiment.Event{Kind: experiment.FaultMissed, Fault: f.Kind, Node: n.name})
		}
		if f.Kind.Topology() != experiment.Independent {
			return n.groupFault(ctx, &loss{node: n, fault: f, load: p.scenario.Load.WithDefaults(), programs: p.programs, now: p.Now, interrupted: ctx.Done()})
		}
		return n.fault(ctx, f)
	case experiment.TargetClients:
		if endFault, err = p.clients[v.Client].fault(ctx, f.Kind); err != nil {
			return nil, fmt.Errorf("%s: %w", experiment.ClientName(v.Client), err)
		}
		return endFault, nil
	default:
		return p.nodes[v.Node].links[v.Client].fault(f)
	}
}
