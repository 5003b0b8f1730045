package sim

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// SimulatedRedis is a [experiment.Cluster] of small in-memory Redis servers. The clients use the real client library.
// Use [NewSimulatedRedis].
type SimulatedRedis struct {
	simulation
	worked []atomic.Int64 // operations that each server has carried out for clients
	caches bool           // the run tests caches
}

// NewSimulatedRedis returns a cluster that must be created, run and closed inside one synctest bubble. The seed
// determines how long each message takes. Connections behave like TCP: bytes stay in order and arrive once. So it
// does not support [experiment.Duplicate], but it does support [experiment.RollBack] and [experiment.StandIn].
func NewSimulatedRedis(seed uint64, n Network) *SimulatedRedis {
	return &SimulatedRedis{simulation: newSimulation(seed, n)}
}

// Kind returns "simulated redis".
func (r *SimulatedRedis) Kind() string { return "simulated redis" }

// Start implements [experiment.Cluster].
func (r *SimulatedRedis) Start(_ context.Context, s experiment.Scenario, recorder *experiment.Recorder) error {
	if err := requireIndependent(s); err != nil {
		return err
	}
	r.recorder, r.caches = recorder, s.Load.Cache != nil
	r.worked = make([]atomic.Int64, s.Nodes)
	servers := make([]*fakeredis.Server, s.Nodes)
	for i := range servers {
		servers[i] = fakeredis.New(i, clock.Process(), fakeredis.Config{
			Seed: r.seed, Uptime: longUptime, Audit: func(e fakeredis.Execution) { r.audit(i, e) },
		})
		r.addNode(redisServer{servers[i]})
	}
	r.populate(s, func(client, node int) link {
		l := redisLink{Link: servers[node].Link(client)}
		l.SetWeather(r.weather)
		l.linkFaults = newLinkFaults(l.Link, client, node, recorder)
		scripts := faultproxy.Named("evalsha", "eval")
		l.DropReply = func(command []string) bool { return l.faults.Drops() && scripts(command) }
		return l
	})
	return nil
}

// audit records a change of a lock.
func (r *SimulatedRedis) audit(node int, e fakeredis.Execution) {
	if e.Client >= 0 {
		r.worked[node].Add(1)
	}
	if e.Changed() && !isRecordKey(e.Key) {
		r.recorder.Append(changeOf(node, e))
	}
}

// isRecordKey reports whether the key is an internal record of the lock, and not a lock itself.
func isRecordKey(key string) bool { return strings.HasPrefix(key, "redlock:") }

// changeOf converts a server's audit record into an event.
func changeOf(node int, e fakeredis.Execution) experiment.Event {
	event := experiment.Event{
		Kind: experiment.Changed, Node: experiment.NodeName(node), Name: e.Key,
		Op: e.Op, Value: e.Asked, Before: e.Before.Value,
	}
	if e.Op == "handover" || e.Asked == "" { // without a request, only the result tells the value
		event.Next = e.After.Value
	}
	switch {
	case !e.After.Exists:
	case e.After.Expires == 0:
		event.Remaining = -1
	default:
		event.Remaining = max(e.After.Expires-e.At, 0) // a key exists until the end of its last millisecond
	}
	return event
}

// Look implements [experiment.Cluster]. In a run with caches, it also records how many operations each server has
// carried out.
func (r *SimulatedRedis) Look(ctx context.Context) error {
	if err := r.simulation.Look(ctx); err != nil || !r.caches {
		return err
	}
	for i := range r.worked {
		r.recorder.Append(experiment.Event{Kind: experiment.Worked, Node: experiment.NodeName(i), Count: int(r.worked[i].Load())})
	}
	return nil
}

// libraryShutdown is how long the client library may continue in the background after it is closed.
const libraryShutdown = 10 * time.Second

// Close waits for the client library, and closes the servers.
func (r *SimulatedRedis) Close() error {
	time.Sleep(libraryShutdown)
	return r.closeNodes()
}

// A redisServer is the server of one node.
type redisServer struct{ *fakeredis.Server }

func (s redisServer) look(tell func(key, value string, remaining time.Duration)) {
	for _, held := range s.Keys() {
		if !isRecordKey(held.Key) {
			tell(held.Key, held.Value, held.Remaining)
		}
	}
}

// A redisLink connects a client to a server.
type redisLink struct {
	linkFaults
	*fakeredis.Link
}

func (l redisLink) join(m *experiment.Member) { m.Redis = append(m.Redis, l.Options()) }
