package experiment

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/chaos/internal/wait"
)

// injectFaults injects every fault of the schedule at its time, and returns when all of them have ended.
func (p *play) injectFaults(ctx context.Context) error {
	end := p.scenario.For
	all, ctx := errgroup.WithContext(ctx)
	ends := make([]faultEnd, len(p.scenario.Schedule))
	for i := range ends {
		ends[i].done = make(chan struct{})
	}
	for i, f := range p.scenario.Schedule {
		all.Go(func() error {
			defer func() {
				ends[i].at = p.cluster.Now()
				close(ends[i].done)
			}()
			apart := time.Duration(i+1) * orderStep
			if err := p.waitForEarlierFaults(ctx, &f, ends); err != nil {
				return err
			}
			if err := p.runFault(ctx, f, end-apart, apart); err != nil {
				return fmt.Errorf("chaos: fault %q: %w", f, err)
			}
			return nil
		})
	}
	all.Go(func() error { return p.sleepUntil(ctx, end) })
	return all.Wait()
}

// A faultEnd says when a fault ended: at is valid once done is closed.
type faultEnd struct {
	done chan struct{}
	at   time.Duration
}

// waitForEarlierFaults implements [Scenario].Apart: it waits until all faults that should end before f have ended,
// and postpones f until the required gap has passed. A reactive fault waits only for other reactive faults, and needs no gap.
// Otherwise one late event would start several of them.
func (p *play) waitForEarlierFaults(ctx context.Context, f *Fault, ends []faultEnd) error {
	if p.scenario.Apart == 0 {
		return nil
	}
	begin := f.At
	for i, other := range p.scenario.Schedule {
		if other.On != f.On || other.At >= begin || other.At+other.For > begin || other.For == 0 && !other.instant() {
			continue
		}
		select {
		case <-ends[i].done:
			f.At = max(f.At, ends[i].at+p.scenario.healthyGapAfter(other))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// healthyGapAfter returns how long everything must be healthy after the fault.
func (s Scenario) healthyGapAfter(f Fault) time.Duration {
	if f.On != "" {
		return 0
	}
	if f.causesQuarantine() {
		return s.Apart + s.Quarantine
	}
	return s.Apart
}

// causesQuarantine reports whether the fault restarts nodes, makes them lose data, or moves them to another server.
func (f Fault) causesQuarantine() bool {
	switch f.Kind {
	case Kill, KillWiped, Shutdown, ShutdownWiped, KillByMemory, FullDisk, Wipe, RollBack, StandIn:
		return true
	}
	return f.Kind.Topology() != Independent
}

// runFault waits until the fault starts, injects it, and ends it after its duration, or at end at the latest.
func (p *play) runFault(ctx context.Context, f Fault, end, delay time.Duration) error {
	if f.Kind == OtherNodes {
		p.recordFault(FaultBegan, f) // its clients have used these nodes from the start
		defer p.recordFault(FaultEnded, f)
		return p.sleepUntil(ctx, end)
	}
	began, err := p.waitForStart(ctx, &f, end, delay)
	if !began || err != nil {
		return err
	}
	if left := end - p.cluster.Now(); f.Kind == Stall || f.Kind == Sleep { // a cluster may be unable to end these early
		f.For = min(cmp.Or(f.For, left), left)
	}
	p.recordFault(FaultBegan, f)
	endFault, err := p.cluster.Inject(ctx, f)
	if err != nil {
		return err
	}
	if !f.instant() {
		over := end
		if f.For > 0 {
			over = min(end, p.cluster.Now()+f.For)
		}
		err = p.sleepUntil(ctx, over)
	}
	if failed := endFault(); failed != nil {
		return failed
	}
	p.recordFault(FaultEnded, f)
	return err
}

// instant reports whether the fault has no duration.
func (f Fault) instant() bool {
	switch f.Kind {
	case Wipe, ClockStep, Reset, CutSubscriber, FlushScripts, KillConnections:
		return true
	}
	return false
}

// waitForStart waits until the fault starts. It reports false if that does not happen before end. If the fault is
// reactive, it sets the victim, and starts delay after the event.
func (p *play) waitForStart(ctx context.Context, f *Fault, end, delay time.Duration) (bool, error) {
	if f.At >= end {
		return false, nil
	}
	if f.On == "" {
		if err := p.sleepUntil(ctx, f.At); err != nil || f.AwaitGrant == 0 {
			return true, err
		}
		return p.awaitGrant(ctx, f, end)
	}
	cause := p.firstTrigger(*f)
	timer := time.NewTimer(end - p.cluster.Now())
	defer timer.Stop()
	select {
	case e := <-cause:
		f.setVictim(e)
		return true, wait.For(ctx, delay)
	case <-timer.C:
		return false, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

// awaitGrant implements [Fault].AwaitGrant. It reports false if no time is left for the fault.
func (p *play) awaitGrant(ctx context.Context, f *Fault, end time.Duration) (bool, error) {
	now, trigger := p.cluster.Now(), Acquired
	if f.Kind == CutReply {
		trigger = ReleaseInvoked
	}
	timer := time.NewTimer(min(f.AwaitGrant, end-now))
	defer timer.Stop()
	select {
	case <-p.firstTrigger(Fault{On: trigger, At: now}):
	case <-timer.C:
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	return p.cluster.Now() < end, nil
}

// orderStep is the time between events that would otherwise be simultaneous: the starts of reactive faults with the
// same cause, and the ends of faults that last until the end. It keeps their order the same in every run.
const orderStep = 97 * time.Nanosecond

// firstTrigger returns a channel that receives the first event that triggers the reactive fault.
func (p *play) firstTrigger(f Fault) <-chan Event {
	return p.recorder.Next(func(e Event) bool {
		client, known := clientNumber(e.Client)
		selected := f.Kind.Target() != TargetNodes || len(f.Clients) == 0 || slices.Contains(f.Clients, client)
		return e.Kind == f.On && known && e.At >= f.At && selected
	})
}

// clientNumber returns the number of the client with that name.
func clientNumber(name string) (client int, known bool) {
	_, err := fmt.Sscanf(name, "c%d", &client)
	return client - 1, err == nil
}

// setVictim makes the client of the event the victim, unless the fault lists clients or hits nodes. For faults of
// nodes, Clients only selected the event, so they are removed.
func (f *Fault) setVictim(cause Event) {
	switch client, known := clientNumber(cause.Client); {
	case f.Kind.Target() == TargetNodes:
		f.Clients = nil
	case known && len(f.Clients) == 0:
		f.Clients = []int{client}
	}
}

// hitsClient reports whether the fault affects the client or its links.
func (f Fault) hitsClient(client int) bool {
	return len(f.Clients) == 0 && f.Kind.Target() == TargetLinks || slices.Contains(f.Clients, client)
}

// recordFault records the start or end of the fault, once for each victim. One of the links between a node and all clients
// is recorded for the node.
func (p *play) recordFault(kind Kind, f Fault) {
	for _, v := range f.namedVictims() {
		e := Event{Kind: kind, Fault: f.Kind}
		if v.Client >= 0 {
			e.Client = ClientName(v.Client)
		}
		if v.Node >= 0 {
			e.Node = NodeName(v.Node)
		}
		p.recorder.Append(e)
	}
}

// ClientName returns the name of a client in the history: "c1" is client 0.
func ClientName(client int) string { return fmt.Sprintf("c%d", client+1) }

// NodeName returns the name of a node in the history: "n1" is node 0.
func NodeName(node int) string { return fmt.Sprintf("n%d", node+1) }

// sleepUntil waits until time t on the run's clock.
func (p *play) sleepUntil(ctx context.Context, t time.Duration) error {
	return wait.For(ctx, t-p.cluster.Now())
}
