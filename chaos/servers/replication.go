package servers

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// failover kills the primary and promotes the replica. At the end, the restarted old primary becomes the replica.
func (n *processNode) failover(ctx context.Context, primary, replica topology.Admin, lag time.Duration) (end groupStep, err error) {
	lost, err := stallReplication(ctx, primary, lag, replica)
	if err != nil {
		return nil, err
	}
	if err := n.killPrimary(ctx); err != nil {
		return nil, err
	}
	if err := n.promote(ctx, replica, lost); err != nil {
		return nil, err
	}
	repoint(n.links, n.group.active)
	record := n.watch(experiment.Failover, (*processLink).commands)
	return func(promoted, old topology.Admin) error {
		record()
		return replicate(ctx, promoted, old)
	}, nil
}

// killPrimary kills the active server, and verifies that it is gone.
func (n *processNode) killPrimary(ctx context.Context) error {
	err := n.group.active.Down(ctx, experiment.Kill)
	if err == nil && n.group.active.Alive() {
		err = errors.New("the primary was killed and is alive")
	}
	return err
}

// splitBrain promotes the replica, and leaves every second client with the old primary. At the end, these clients
// follow the others, and the old primary becomes the replica.
func (n *processNode) splitBrain(ctx context.Context, primary, replica topology.Admin, lag time.Duration) (end groupStep, err error) {
	if err := n.promoteBesidePrimary(ctx, primary, replica, lag); err != nil {
		return nil, err
	}
	var sides [2][]*processLink
	for client, l := range n.links {
		sides[client%2] = append(sides[client%2], l)
	}
	moved, stayed := sides[0], sides[1]
	repoint(moved, n.group.active)
	movedBefore, stayedBefore := commandsOf(moved), commandsOf(stayed)
	return func(promoted, old topology.Admin) error {
		if err := errors.Join(verifyPrimary(ctx, old), verifyPrimary(ctx, promoted)); err != nil {
			return err
		}
		if commandsOf(moved) > movedBefore && commandsOf(stayed) > stayedBefore {
			n.recorder.Append(experiment.Event{Kind: experiment.FaultMet, Fault: experiment.SplitBrain, Node: n.name})
		}
		repoint(stayed, n.group.active)
		return replicate(ctx, promoted, old)
	}, nil
}

// failback promotes the replica for all clients. At the end, they return to the old primary, and the promoted server
// becomes its replica again.
func (n *processNode) failback(ctx context.Context, primary, replica topology.Admin, lag time.Duration) (end groupStep, err error) {
	if err := n.promoteBesidePrimary(ctx, primary, replica, lag); err != nil {
		return nil, err
	}
	repoint(n.links, n.group.active)
	record := n.watch(experiment.Failback, (*processLink).commands)
	return func(promoted, old topology.Admin) error {
		record()
		lost, err := writeProbe(ctx, promoted)
		if err != nil {
			return err
		}
		n.swap()
		if err := errors.Join(verifyPrimary(ctx, old), verifyLacks(ctx, old, lost)); err != nil {
			return err
		}
		repoint(n.links, n.group.active)
		return replicate(ctx, old, promoted)
	}, nil
}

// promoteBesidePrimary promotes a replica that lags behind, and does not tell the primary.
func (n *processNode) promoteBesidePrimary(ctx context.Context, primary, replica topology.Admin, lag time.Duration) error {
	lost, err := stallReplication(ctx, primary, lag, replica)
	if err != nil {
		return err
	}
	return n.promote(ctx, replica, lost)
}

// stallReplication stops the replicas from applying and acknowledging writes, and waits for lag. The primary still lists
// them as online, as it does at the start of a network partition. lost is a key that only the primary has.
func stallReplication(ctx context.Context, primary topology.Admin, lag time.Duration, replicas ...topology.Admin) (lost string, err error) {
	// No proxy stands between the servers of a fleet, but a pause also holds the commands from the primary. The promotion
	// discards them, and ends the pause.
	for _, replica := range replicas {
		if err := replica.Do(ctx, "CLIENT", "PAUSE", (lag + 10*answerLimit).Milliseconds(), "WRITE"); err != nil {
			return "", err
		}
	}
	if lost, err = writeProbe(ctx, primary); err != nil {
		return "", err
	}
	return lost, wait.For(ctx, lag)
}

// promote makes the stalled replica the node's primary, and verifies that it has missed the write of the key lost.
func (n *processNode) promote(ctx context.Context, replica topology.Admin, lost string) error {
	if err := errors.Join(replica.Promote(ctx), replica.Do(ctx, "CLIENT", "UNPAUSE")); err != nil {
		return err
	}
	n.swap()
	return errors.Join(verifyPrimary(ctx, replica), verifyLacks(ctx, replica, lost))
}

// replicate attaches the replicas to the primary, and returns once they have applied a new write.
func replicate(ctx context.Context, primary topology.Admin, replicas ...topology.Admin) error {
	if err := syncWithoutDelay(ctx, primary); err != nil {
		return err
	}
	if err := primary.AttachReplicas(ctx, replicas...); err != nil {
		return err
	}
	// After a diskless synchronization, a replica is online up to a second before the primary sends it new writes.
	if _, err := writeProbe(ctx, primary); err != nil {
		return err
	}
	return wait.All(len(replicas), func(i int) error { return replicas[i].AwaitCaughtUp(ctx, primary) })
}

// syncWithoutDelay makes the server start a full synchronization at once. By default, it waits five seconds for more replicas.
func syncWithoutDelay(ctx context.Context, s topology.Admin) error {
	return s.Do(ctx, "CONFIG", "SET", "repl-diskless-sync-delay", 0)
}

// repoint makes the endpoints lead to the server, and resets their open connections.
func repoint(links []*processLink, to Server) {
	for _, l := range links {
		l.proxy.Retarget(to.Addr())
		l.proxy.Reset()
	}
}

// commandsOf returns the number of commands that clients have sent on the links.
func commandsOf(links []*processLink) (sum int) {
	for _, l := range links {
		sum += l.commands()
	}
	return sum
}

// Probes are keys that show which writes a server has received. Their prefix keeps them from being reported as locks.
const (
	probePrefix = recordPrefix + "chaos:"
	probeTTL    = 10 * answerLimit
)

// writeProbe writes a new key to the server, and returns its name.
func writeProbe(ctx context.Context, s topology.Admin) (key string, err error) {
	key = probePrefix + rand.Text()
	return key, s.Do(ctx, "SET", key, "", "PX", probeTTL.Milliseconds())
}

// verifyLacks returns an error if the server has the key.
func verifyLacks(ctx context.Context, s topology.Admin, key string) error {
	found, err := s.Client.Exists(ctx, key).Result()
	if err == nil && found > 0 {
		err = errors.New("the primary has received a write that the fault should have lost")
	}
	return err
}

// verifyPrimary returns an error if the server is not a primary.
func verifyPrimary(ctx context.Context, s topology.Admin) error {
	role, err := s.Info(ctx, "role")
	if err == nil && role != "master" {
		err = fmt.Errorf("the server should be a primary, and has the role %q", role)
	}
	return err
}
