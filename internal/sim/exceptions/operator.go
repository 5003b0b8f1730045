package exceptions

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

// command runs one of the operator's commands, interrupts it at times, and reports whether it has succeeded.
func (w *world) command(r *rng.Rand, name string, run func(context.Context) error) bool {
	limit := time.Minute
	if r.Share(0.3) {
		limit = r.UpTo(oneOf(r, 60*time.Millisecond, 2*longTTL))
	}
	ctx, cancel := context.WithTimeout(w.ctx, limit)
	defer cancel()
	w.judge.note("the operator runs %s", name)
	err := run(ctx)
	if err != nil {
		w.judge.note("%s fails: %.200v", name, err)
		return false
	}
	w.judge.note("%s succeeds", name)
	w.judge.count("successful commands")
	return true
}

// provokeStep may inject a fault after a step of a command.
func (w *world) provokeStep(r *rng.Rand, s *server) {
	if r.Share(0.4) {
		w.snapshot(s)
	}
	if l, pick := oneOf(r, w.losses...), r.Roll(); r.Share(0.15) {
		time.AfterFunc(r.UpTo(2*longTTL), func() { w.crash(s, l, pick, 100*time.Millisecond) })
	}
}

// observe does what the commands doctor, status and list do, with any policy and any MaxTTL.
func (w *world) observe(r *rng.Rand) {
	var nodes []quorum.Node
	for _, opts := range w.options(observerClient, w.list()) {
		node, err := redisnode.New(opts, clock.System())
		if err != nil {
			panic(err) // the options are valid
		}
		node.ObserveOnly()
		nodes = append(nodes, node)
	}
	policy := oneOf(r, redlock.GuardDefault, redlock.GuardStrict, redlock.GuardTrustPersistence)
	maxTTL := oneOf(r, time.Second, longTTL, 2*longTTL)
	locker, err := redlock.NewWithNodes(nodes, redlock.WithGuard(policy), redlock.WithMaxTTL(maxTTL), redlock.WithTTL(maxTTL))
	if err != nil {
		panic(err) // the options are valid
	}
	defer locker.Close() //nolint:errcheck // nothing depends on it
	name := oneOf(r, "doctor", "status", "list")
	w.judge.note("the operator runs %s with policy %v and MaxTTL %v", name, policy, maxTTL)
	w.judge.count("read-only commands")
	// The judge checks the effects of these calls, not their results.
	switch name {
	case "doctor":
		_, _ = locker.Check(w.ctx, redlock.WithCheckTime(100*time.Millisecond))
	case "status":
		_, _ = locker.Status(w.ctx, lockName)
	}
	_, _ = locker.Guards(w.ctx)
}

// restart runs the command restart for one node.
func (w *world) restart(r *rng.Rand) {
	s := oneOf(r, w.servers...)
	settings := reconfigure.Restarting{
		Nodes: w.options(operatorClient, w.list()), Node: s.number, Outage: r.Share(0.7), Patience: 2 * longTTL,
		Progress: func(e reconfigure.RestartEvent) {
			if !e.Stopped || r.Share(0.4) {
				return
			}
			// The command may miss a whole process of the server.
			blind := r.UpTo(oneOf(r, shortTTL, 3*longTTL))
			w.cut(r, operatorClient, s, blind)
			if l, downtime := oneOf(r, w.losses...), r.UpTo(time.Second); r.Share(0.8) {
				time.AfterFunc(blind-r.UpTo(min(blind, time.Second)), func() { w.crash(s, l, 0, downtime) })
			}
		},
	}
	w.command(r, fmt.Sprint("restart of node ", s.number), func(ctx context.Context) error { return reconfigure.Restart(ctx, settings) })
}

// lowerMaxTTL runs the command lower-ttl.
func (w *world) lowerMaxTTL(r *rng.Rand) bool {
	return w.command(r, "lower-ttl", func(ctx context.Context) error {
		_, err := reconfigure.LowerMaxTTL(ctx, reconfigure.Lowering{
			Nodes: w.options(operatorClient, w.list()), MaxTTL: shortTTL,
			Progress: func(time.Duration) { w.snapshot(oneOf(r, w.servers...)) },
		})
		return err
	})
}

// A mover is an operator who moves the clients between two lists of nodes.
type mover struct {
	*world
	lockers *lockerSet
	// from and to are the lists of the latest change, and complete is true if that change has succeeded.
	from, to []int
	complete bool
	// drained has the time at which a command has last reported each node as drained, by the node's name.
	drained map[string]time.Time
}

// move repeats the latest change or reverses it. After a success, it restarts the clients with the new list.
func (m *mover) move(r *rng.Rand) {
	// As the guide says, the operator repeats a change that has failed, or after which clients are refused.
	if m.complete && !m.judge.inQuarantine() && r.Share(0.7) || r.Share(0.1) {
		m.from, m.to = m.to, m.from
	}
	settings := reconfigure.Settings{
		From: m.options(operatorClient, m.from), To: m.options(operatorClient, m.to), MaxTTL: longTTL,
		Progress: func(e reconfigure.Event) {
			m.drained[e.Drained] = time.Now()
			m.provokeStep(r, oneOf(r, m.servers...))
		},
	}
	if r.Share(0.5) && m.keepsLongestTTL() {
		settings.MaxTTL = time.Second
	}
	began, name := time.Now(), fmt.Sprintf("reconfigure from %v to %v with MaxTTL %v", m.from, m.to, settings.MaxTTL)
	if m.complete = m.command(r, name, func(ctx context.Context) error { return reconfigure.Run(ctx, settings) }); !m.complete {
		return
	}
	changed := !slices.Equal(m.list(), m.to)
	m.judge.reconfigured(m.to, m.reachableRemoved(began))
	for client := range lockClients {
		if changed || r.Share(0.5) {
			m.restartClient(r, m.lockers, client, longTTL)
		}
	}
}

// keepsLongestTTL reports whether a command can learn the clients' MaxTTL from the nodes, and if so keeps faults away until it
// has asked. A node that is drained must know the value, even if no client has ever used it.
func (m *mover) keepsLongestTTL() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := slices.ContainsFunc(m.servers, func(s *server) bool {
		meta := s.Process().Hash(metaKey)
		stored, _ := time.ParseDuration(meta["tmax"] + "ms")
		drained := meta["cfg"] == "0" && m.drained[s.Link(operatorClient).Options().Addr].After(s.crashed.Add(inFlight))
		return !s.down && (stored >= longTTL || drained)
	})
	if known {
		m.calmUntil = time.Now().Add(4 * inFlight)
	}
	return known
}

// inFlight is longer than any round trip on a link without faults.
const inFlight = 100 * time.Millisecond

// reachableRemoved returns the removed nodes that have been running since before the given time.
func (m *mover) reachableRemoved(since time.Time) []int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(m.from), func(i int) bool {
		s := m.servers[i]
		return slices.Contains(m.to, i) || s.down || s.crashed.After(since) || s.restarted.After(since)
	})
}
