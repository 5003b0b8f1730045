package servers

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// failover promotes the replica for all clients, and kills the primary. At the end, the restarted old primary becomes the
// replica. The kill comes last, because it can take longer than a program holds the lock that the promotion loses.
func (n *processNode) failover(ctx context.Context, primary, replica topology.Admin, l *loss) (end groupStep, err error) {
	if err := n.promote(ctx, primary, replica, l, n.links); err != nil {
		return nil, err
	}
	record := n.watch(experiment.Failover, (*processLink).commands)
	return func(promoted, old topology.Admin) error {
		record()
		return replicate(ctx, promoted, old)
	}, n.killOldPrimary(ctx)
}

// killOldPrimary kills the standby server after a promotion, and verifies that it is gone.
func (n *processNode) killOldPrimary(ctx context.Context) error {
	err := n.group.standby.Down(ctx, experiment.Kill)
	if err == nil && n.group.standby.Alive() {
		err = errors.New("the primary was killed and is alive")
	}
	return err
}

// splitBrain promotes the replica, and leaves every second client with the old primary. At the end, these clients
// follow the others, and the old primary becomes the replica.
func (n *processNode) splitBrain(ctx context.Context, primary, replica topology.Admin, l *loss) (end groupStep, err error) {
	var sides [2][]*processLink
	for client, l := range n.links {
		sides[client%2] = append(sides[client%2], l)
	}
	moved, stayed := sides[0], sides[1]
	if err := n.promote(ctx, primary, replica, l, moved); err != nil {
		return nil, err
	}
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
func (n *processNode) failback(ctx context.Context, primary, replica topology.Admin, l *loss) (end groupStep, err error) {
	if err := n.promote(ctx, primary, replica, l, n.links); err != nil {
		return nil, err
	}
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

// stallReplication stops the replica from applying and acknowledging writes, and runs the loss. The primary still lists the
// replica as online, as it does at the start of a network partition.
func stallReplication(ctx context.Context, primary, replica topology.Admin, l *loss) error {
	// No proxy stands between the servers of a fleet, but a pause also holds the commands from the primary. The promotion
	// discards them, and ends the pause.
	if err := replica.Do(ctx, "CLIENT", "PAUSE", (l.fault.By + l.fault.LoseGrant + 10*answerLimit).Milliseconds(), "WRITE"); err != nil {
		return err
	}
	return l.run(ctx, primary)
}

// promote makes a replica that lags behind the node's primary, without telling the old one, and moves the links to it. It
// verifies that the replica has missed the writes of the loss.
func (n *processNode) promote(ctx context.Context, primary, replica topology.Admin, l *loss, links []*processLink) error {
	if err := stallReplication(ctx, primary, replica, l); err != nil {
		return err
	}
	if err := errors.Join(replica.Promote(ctx), replica.Do(ctx, "CLIENT", "UNPAUSE")); err != nil {
		return err
	}
	n.swap()
	repoint(links, n.group.active)
	l.end()
	return errors.Join(verifyPrimary(ctx, replica), verifyLacks(ctx, replica, l.probe))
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
