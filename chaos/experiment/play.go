package experiment

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/internal/wait"
)

// Settings configure one run of a scenario.
type Settings struct {
	_ struct{}

	// Seed determines all random choices of the clients. The cluster has a separate seed.
	Seed uint64
	// Out receives the history during the run, as lines of JSON. Default: none.
	Out io.Writer
	// Spectator receives each event when it is recorded. Default: none.
	Spectator Spectator
	// SkipSearch ends the run as soon as all clients have stopped. The nodes are not searched for leftover keys, so an
	// invariant about leftover keys, such as judge.NoOrphans, fails.
	SkipSearch bool
	// Replay is the command that repeats the run. It is printed in the report.
	Replay string
}

// A Spectator receives the events of a run as they occur. Its See method must return quickly, and must not use the run's
// clients.
type Spectator interface{ See(event Event) }

// Play plays a scenario on a cluster, and returns what was recorded, also after an error. It starts and closes the
// cluster. chaos.Run plays a scenario and judges it.
//
// It returns an error if the scenario could not be played, for instance because the cluster does not support a fault.
func Play(ctx context.Context, scenario Scenario, cluster Cluster, settings Settings) (History, error) {
	s := scenario.withDefaults()
	if err := s.Validate(); err != nil {
		return nil, errors.Join(err, cluster.Close())
	}
	r := NewRecorder(cluster.Now, settings.Out)
	if settings.Spectator != nil {
		r.react(func(e Event) bool {
			settings.Spectator.See(e)
			return false
		})
	}
	p := &play{scenario: s, cluster: cluster, settings: settings, recorder: r, calm: make(chan struct{})}
	err := errors.Join(p.run(ctx), r.Err())
	return r.History(), err
}

// A play is a run in progress.
type play struct {
	scenario Scenario
	cluster  Cluster
	settings Settings
	recorder *Recorder
	calm     chan struct{} // closed when the faults are over
}

// run does everything except judging the history.
func (p *play) run(ctx context.Context) (err error) {
	defer func() {
		if failed := p.cluster.Close(); failed != nil {
			err = errors.Join(err, fmt.Errorf("chaos: closing the cluster: %w", failed))
		}
	}()
	if err := p.cluster.Start(ctx, p.scenario, p.recorder); err != nil {
		return fmt.Errorf("chaos: starting the cluster: %w", err)
	}
	if err := p.runLoad(ctx); err != nil {
		return err
	}
	p.recorder.Append(Event{Kind: Ended})
	if p.settings.SkipSearch {
		return nil
	}
	if err := wait.For(ctx, settleTime); err != nil {
		return err
	}
	if err := p.cluster.Look(ctx); err != nil {
		return fmt.Errorf("chaos: looking at the nodes: %w", err)
	}
	p.recorder.Append(Event{Kind: Looked})
	return nil
}

// settleTime is how long a run waits for the last requests before it searches the nodes for leftover keys. It is
// longer than a message takes in a simulation, and shorter than most TTLs, after which leftover keys are gone.
const settleTime = 400 * time.Millisecond

// runLoad runs the clients, and the faults at the same time. It ends early if a client fails, because the run cannot count
// without it.
func (p *play) runLoad(ctx context.Context) error {
	working, stop := context.WithCancel(ctx)
	defer stop()
	complete, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	workers, err := p.prepareClients(ctx)
	if err != nil {
		return err
	}
	var work sync.WaitGroup
	failures := make(chan error, len(workers))
	for _, worker := range workers {
		work.Go(func() {
			failed := worker(working)
			if failures <- failed; failed != nil {
				abort(errClientFailed)
			}
		})
	}
	if err = p.runFaults(complete); errors.Is(err, errClientFailed) {
		err = nil // the client's own error is more specific
	}
	stop()
	work.Wait()
	close(failures)
	for failed := range failures {
		if err = errors.Join(err, failed); err != nil && complete.Err() != nil && ctx.Err() == nil {
			break // the others have probably failed for the same reason
		}
	}
	return err
}

var errClientFailed = errors.New("a client has failed")

// runFaults injects the faults, and then lets the load continue on healthy nodes for the scenario's Calm.
func (p *play) runFaults(ctx context.Context) error {
	if err := p.injectFaults(ctx); err != nil {
		return err
	}
	p.recorder.Append(Event{Kind: Healed})
	close(p.calm)
	return wait.For(ctx, p.scenario.Calm)
}

// A Driver is a [Cluster] whose clients run outside this process.
type Driver interface {
	Cluster
	// Drive runs one client until ctx ends, and passes the events that it records to [Recorder.Adopt]. calm is closed
	// when the faults are over.
	Drive(ctx context.Context, client int, nodes []int, calm <-chan struct{}) error
}

// prepareClients returns a function for each client, which runs it from start to end. ctx is that of the run.
func (p *play) prepareClients(ctx context.Context) ([]func(context.Context) error, error) {
	driver, elsewhere := p.cluster.(Driver)
	var workers []func(context.Context) error
	for client := range p.scenario.Load.Clients {
		nodes := p.scenario.nodesOf(client)
		if elsewhere {
			workers = append(workers, func(working context.Context) error { return driver.Drive(working, client, nodes, p.calm) })
			continue
		}
		c, end, err := p.join(client, nodes)
		if err != nil {
			return nil, errors.Join(err, closeWorkers(workers))
		}
		workers = append(workers, func(working context.Context) error {
			p.scenario.Load.Work(working, c)
			if !p.settings.SkipSearch {
				_ = wait.For(ctx, closeDelay)
			}
			return end()
		})
	}
	return workers, nil
}

// closeDelay is how long a client keeps its lock open after its work. Meanwhile the lock removes leftover keys from
// slow nodes; a lock that is closed at once leaves them until their TTL.
const closeDelay = time.Second

func (p *play) join(client int, nodes []int) (c *Client, end func() error, err error) {
	member, err := p.cluster.Join(client, nodes)
	if err != nil {
		return nil, nil, fmt.Errorf("chaos: %s joins: %w", ClientName(client), err)
	}
	return OpenClient(member, p.scenario.Load, p.settings.Seed, p.recorder, p.calm)
}

// closeWorkers closes clients that have not started to work.
func closeWorkers(workers []func(context.Context) error) error {
	ended, end := context.WithCancel(context.Background())
	end()
	var errs []error
	for _, worker := range workers {
		errs = append(errs, worker(ended))
	}
	return errors.Join(errs...)
}

// nodesOf returns the nodes that a client uses: all, unless an [OtherNodes] fault names others.
func (s Scenario) nodesOf(client int) []int {
	var list []int
	for i := range s.Nodes {
		list = append(list, i)
	}
	for _, f := range s.Schedule {
		if f.Kind == OtherNodes && f.hitsClient(client) {
			list = f.Nodes
		}
	}
	return list
}
