package servers

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// SeparateProcesses is a cluster like [Processes] whose clients are processes, too. It implements [experiment.Driver].
// Use [NewSeparateProcesses].
//
// # Guarantees
//
// All events have times of the same clock, CLOCK_MONOTONIC, which the processes of a machine share. A client writes the
// start of an operation before it begins, and the result after it. [experiment.StopClient] sends SIGSTOP, and starts
// once every thread is stopped. [experiment.KillClient] sends SIGKILL. Once the process is gone, the history records
// that its attempts and leases were lost. When the fault ends, another process continues as the same client.
//
// A client that exits before it is told to, or does not finish its work, is an error of the run, whatever its exit
// code is. No client outlives the run. On Linux, no client outlives the process that runs it either.
//
// # Limits
//
// It requires Linux; elsewhere Start fails. The cluster's seed determines the random choices of the clients, not the
// seed in [experiment.Settings].
type SeparateProcesses struct {
	Processes

	command []string
	folder  string    // for the outputs, or none
	outputs []*output // of the programs, by client
}

// NewSeparateProcesses returns a cluster whose clients are processes that run the command, which must call
// [RunClient]. By default the command is this program without arguments, so its main or TestMain must call RunClient
// first.
func NewSeparateProcesses(seed uint64, command ...string) *SeparateProcesses {
	return NewSeparateServers(seed, new(localFleet), command...)
}

// NewSeparateServers is like [NewSeparateProcesses], with the servers of a fleet.
func NewSeparateServers(seed uint64, fleet Fleet, command ...string) *SeparateProcesses {
	p := &SeparateProcesses{Processes: *NewServers(seed, fleet), command: command}
	p.clientsKillable = true
	return p
}

// Kind returns the kind of the fleet with a prefix: "separate processes".
func (p *SeparateProcesses) Kind() string { return "separate " + p.Processes.Kind() }

// Start starts the servers and the proxies. [SeparateProcesses.Drive] starts the clients.
func (p *SeparateProcesses) Start(ctx context.Context, s experiment.Scenario, r *experiment.Recorder) error {
	if errNoSharedClock != nil {
		return errNoSharedClock
	}
	if p.programs {
		if err := p.openOutputs(s); err != nil {
			return err
		}
	}
	if err := p.Processes.Start(ctx, s, r); err != nil {
		return err
	}
	for client := range p.clients {
		p.clients[client] = &clientSlot{started: make(chan struct{})}
	}
	return nil
}

// Drive implements [experiment.Driver].
func (p *SeparateProcesses) Drive(ctx context.Context, client int, nodes []int, calm <-chan struct{}) (err error) {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	spec := clientSpec{
		Client:    client,
		Clients:   p.scenario.Load.Clients,
		Load:      p.scenario.Name,
		Locks:     p.scenario.Load.Locks,
		TTL:       p.scenario.Load.TTL,
		Addresses: p.addresses(client, nodes),
		Topology:  p.scenario.Topology,
		Origin:    p.origin,
		Seed:      p.seed,
	}
	slot := p.clients[client].(*clientSlot)
	slot.replace = func() error {
		select {
		case <-ctx.Done(): // nobody would end another process
			return nil
		default:
		}
		spec.Seed, spec.Attempts = spec.Seed+1, slot.current.attempts
		next, err := p.startChild(spec, giveUp)
		slot.current = cmp.Or(next, slot.current)
		return err
	}
	slot.current, err = p.startChild(spec, giveUp)
	close(slot.started)
	if err != nil {
		return err
	}
	select {
	case <-calm:
		_, _ = io.WriteString(slot.child().worker.In, calmLine) // if it fails, the child's end reports the reason
		<-ctx.Done()
	case <-ctx.Done():
	}
	return slot.child().end(endTimeout + 2*spec.TTL)
}

// endTimeout is how long a client may take to exit on a busy machine, in addition to the time that depends on its
// TTL.
const endTimeout = 20 * time.Second

// A clientSlot is the place of one client in a run. When its process is killed, another one takes the slot.
type clientSlot struct {
	started chan struct{} // closed once the first process runs, or failed to start
	replace func() error  // starts another process after a kill

	mu      sync.Mutex
	current *child // nil if the first process failed to start
	deaths  overlap
}

func (s *clientSlot) child() *child {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// fault stops or kills the process. One that is dead cannot be stopped, so there is nothing to do.
func (s *clientSlot) fault(ctx context.Context, kind experiment.FaultKind) (endFault func() error, err error) {
	select {
	case <-s.started:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	return guarded(&s.mu, func() (func() error, error) {
		switch {
		case s.current == nil:
			return nil, errors.New("the process could not be started")
		case kind == experiment.KillClient:
			return s.deaths.add(func() (func() error, error) { return s.replace, s.current.kill() })
		case s.deaths.active():
			return noop, nil
		}
		return s.current.stops.add(s.current.stop)
	})
}
