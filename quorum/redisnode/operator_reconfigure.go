package redisnode

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/operator"
)

// A Reconfiguration moves one server from one fleet (set of nodes) to another. Call Inspect, Drain, and then Finish once
// every lock has expired. Each step is idempotent, and another process may repeat it.
//
// A Reconfiguration has its own connection. Its Redis user needs HGETALL and CLIENT KILL in addition to the permissions
// of a lock client.
type Reconfiguration struct{ steps *operator.Reconfiguration }

// A ReconfigurePhase says how far a server's move to another fleet has progressed.
type ReconfigurePhase uint8

// The phases, in order.
const (
	// ReconfigureNotStarted means that the server knows nothing of the move.
	ReconfigureNotStarted ReconfigurePhase = ReconfigurePhase(operator.ReconfigureNotStarted)
	// ReconfigureDrained means that the server grants no locks and refuses new clients.
	ReconfigureDrained ReconfigurePhase = ReconfigurePhase(operator.ReconfigureDrained)
	// ReconfigureWaiting means that the old client connections are closed too, so no lock can be extended. The remaining
	// locks expire.
	ReconfigureWaiting ReconfigurePhase = ReconfigurePhase(operator.ReconfigureWaiting)
	// ReconfigureDone means that the server grants locks in the new fleet.
	ReconfigureDone ReconfigurePhase = ReconfigurePhase(operator.ReconfigureDone)
)

// A ReconfigureState is what a server knows about its fleets.
type ReconfigureState struct {
	Phase ReconfigurePhase
	// Passed is the time since ReconfigureWaiting began, by the server's clock. It is 0 if the server has restarted since.
	Passed time.Duration
	// MaxTTL is the longest lock TTL that any client has reported to the server. Top is an upper bound of all fencing token
	// counters on the server.
	MaxTTL time.Duration
	Top    uint64
	// Open means that the server votes.
	Open bool
	// Time is the server's clock: the time since 1970.
	Time time.Duration
	// Sizes holds the number of nodes of each fleet that the server knows, by field of redlock:meta: "cfg", and
	// "cfg:<namespace>". A size of 0 means that the server has left that fleet.
	Sizes map[string]int
}

func newReconfigureState(s operator.ReconfigureState) ReconfigureState {
	return ReconfigureState{
		Phase: ReconfigurePhase(s.Phase), Passed: s.Passed, MaxTTL: s.MaxTTL, Top: s.Top, Open: s.Open, Time: s.Time, Sizes: s.Sizes,
	}
}

// A NewFleet holds the conditions and parameters with which a server is opened in its new fleet.
type NewFleet struct {
	// Size is the number of nodes of the new fleet. Fields names the fields of redlock:meta in which to store Size, in
	// addition to the size fields that exist already.
	Size   int
	Fields []string
	// Wait is the minimum [ReconfigureState.Passed] before the server is opened. Floor is an upper bound of all fencing
	// tokens issued so far; the server issues only larger tokens.
	Wait  time.Duration
	Floor uint64
}

// Reconfigure returns a [Reconfiguration], without I/O. target names the change: it must be the same on all servers, and in
// every repetition. The caller must close the Reconfiguration before it closes the node. On a replicated group, every step
// fails.
func (n *Node) Reconfigure(target string) *Reconfiguration {
	return &Reconfiguration{n.singleServer().Reconfigure(target)}
}

// Inspect returns the server's state and changes nothing.
func (r *Reconfiguration) Inspect(ctx context.Context) (ReconfigureState, error) {
	state, err := r.steps.Inspect(ctx)
	return newReconfigureState(state), err
}

// Drain takes the server out of its fleet: the server grants no locks, refuses new clients, and closes existing
// connections, so that no client can extend a lock. This also closes the connections of applications that use the server
// for other purposes. Drain then starts the timer that [ReconfigureState.Passed] reports.
func (r *Reconfiguration) Drain(ctx context.Context) (ReconfigureState, error) {
	return r.DrainFor(ctx, 0)
}

// DrainFor is Drain, and makes the server report at least maxTTL as its MaxTTL until it is opened. Pass the longest MaxTTL of all
// servers, so that a change that is interrupted still waits long enough if some of them lose their data.
func (r *Reconfiguration) DrainFor(ctx context.Context, maxTTL time.Duration) (ReconfigureState, error) {
	state, err := r.steps.Drain(ctx, maxTTL)
	return newReconfigureState(state), err
}

// Finish opens the server in its new fleet if enough time has passed. Otherwise it changes nothing.
func (r *Reconfiguration) Finish(ctx context.Context, s NewFleet) (ReconfigureState, error) {
	state, err := r.steps.Finish(ctx, operator.NewFleet(s))
	return newReconfigureState(state), err
}

// Close closes the connection.
func (r *Reconfiguration) Close() error { return r.steps.Close() }
