package servers

import (
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// ProcessFaults returns a random schedule of faults that [Processes] supports and that a lock must survive:
//   - A minority of the nodes at a time is killed and restarted with its data, paused, or cut off.
//   - One client's links to some or all nodes are slow, held or reset, or lose replies, at any time.
//   - One client at a time is stopped for half a TTL to two TTLs.
//
// The same seed returns the same schedule. ProcessFaults uses the scenario's Nodes, For, Load.Clients and Load.TTL.
func ProcessFaults(seed uint64, s experiment.Scenario) experiment.Schedule {
	s.Load = s.Load.WithDefaults()
	var all experiment.Schedule
	for stream, fault := range []func(*faultDraws) experiment.Fault{
		(*faultDraws).ofNodes, (*faultDraws).ofLinks, (*faultDraws).ofLinks, (*faultDraws).ofClients,
	} {
		d := faultDraws{Rand: rng.New(seed, uint64(stream), scheduleDraws), scenario: s}
		for at := d.rest(); at < s.For; at += d.rest() {
			f := fault(&d)
			f.At = at
			all = append(all, f)
			at += f.For
		}
	}
	return all
}

// scheduleDraws separates the random numbers of schedules from all others of a run.
const scheduleDraws = 3

// faultDraws draws random faults.
type faultDraws struct {
	rng.Rand
	scenario experiment.Scenario
}

// share returns a random part of the TTL, from least to most percent.
func (d *faultDraws) share(least, most int) time.Duration {
	ttl := d.scenario.Load.TTL
	return d.Between(ttl*time.Duration(least)/100, ttl*time.Duration(most)/100)
}

// rest returns the time between two faults.
func (d *faultDraws) rest() time.Duration { return d.share(25, 150) }

// some returns a random set of least to most nodes.
func (d *faultDraws) some(least, most int) []int {
	return d.Some(least+d.Pick(max(most, least)-least+1), d.scenario.Nodes)
}

func (d *faultDraws) ofNodes() experiment.Fault {
	minority := (d.scenario.Nodes - 1) / 2
	choice := []experiment.FaultKind{
		experiment.Kill, experiment.Kill, experiment.Pause, experiment.Pause, experiment.Cut, experiment.Reset,
	}
	f := experiment.Fault{Kind: choice[d.Pick(len(choice))], For: d.share(25, 150)}
	if minority == 0 {
		f.Kind = experiment.Reset // harmless even without a minority
	}
	f.Nodes = d.some(1, minority)
	return f
}

func (d *faultDraws) ofLinks() experiment.Fault {
	choice := []experiment.FaultKind{
		experiment.Delay, experiment.SlowReply, experiment.Stall, experiment.CutAsks, experiment.CutReply,
		experiment.Cut, experiment.Reset, experiment.DropReply,
	}
	f := experiment.Fault{
		Kind:    choice[d.Pick(len(choice))],
		For:     d.share(10, 100),
		Nodes:   d.some(1, d.scenario.Nodes),
		Clients: []int{d.Pick(d.scenario.Load.Clients)},
	}
	if f.Kind == experiment.Delay || f.Kind == experiment.SlowReply {
		f.By = d.share(1, 10)
	}
	return f
}

func (d *faultDraws) ofClients() experiment.Fault {
	return experiment.Fault{Kind: experiment.StopClient, For: d.share(50, 200), Clients: []int{d.Pick(d.scenario.Load.Clients)}}
}
