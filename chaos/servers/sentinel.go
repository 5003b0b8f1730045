package servers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

const (
	// failoverTimeout is Sentinel's failover-timeout, after which it stops waiting for the second replica.
	failoverTimeout = 4 * time.Second
	// failoverLimit is how long the Sentinels may take to agree on a new primary.
	failoverLimit = 2 * answerLimit
)

// formSentinel attaches both replicas to the primary, and returns once each Sentinel knows them and the other Sentinels.
func (g *group) formSentinel(ctx context.Context, primary, replica topology.Admin) error {
	conn, err := (&net.Dialer{Timeout: answerLimit}).DialContext(ctx, "tcp", primary.PeerAddr)
	if err != nil {
		return fmt.Errorf("%w: clients must reach the servers at the addresses that the Sentinels report: %w", experiment.ErrUnsupported, err)
	}
	if err := errors.Join(conn.Close(), g.replicateToBoth(ctx, primary, replica)); err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(primary.PeerAddr)
	if err != nil {
		return err
	}
	const quorum = 2
	for _, command := range [][]any{
		{"SENTINEL", "DEBUG", "tilt-trigger", answerLimit.Milliseconds()}, // by default, a stall of 2s suspends a Sentinel for 30s
		{"SENTINEL", "MONITOR", experiment.MasterName, host, port, quorum},
		{"SENTINEL", "SET", experiment.MasterName, "failover-timeout", failoverTimeout.Milliseconds()},
		// A busy machine must not cause a failover that the schedule lacks.
		{"SENTINEL", "SET", experiment.MasterName, "down-after-milliseconds", answerLimit.Milliseconds()},
	} {
		if err := g.tellSentinels(ctx, command...); err != nil {
			return err
		}
	}
	return g.awaitDiscovery(ctx)
}

// replicateToBoth makes replica and the spare server the replicas of primary.
func (g *group) replicateToBoth(ctx context.Context, primary, replica topology.Admin) error {
	return administer(ctx, []Peer{g.spare}, func(spare []topology.Admin) error {
		if err := errors.Join(
			replica.Do(ctx, "CONFIG", "SET", "masterauth", ""), // a restart may bring back that of cutOff
			spare[0].Do(ctx, "CONFIG", "SET", "replica-priority", 0),
			syncWithoutDelay(ctx, replica),
		); err != nil {
			return err
		}
		return replicate(ctx, primary, replica, spare[0])
	})
}

func (g *group) tellSentinels(ctx context.Context, command ...any) error {
	return wait.All(len(g.sentinels), func(i int) error { return tellServer(ctx, g.sentinels[i], command...) })
}

// A sentinelReport is what one Sentinel knows about the primary.
type sentinelReport struct {
	IP    string `redis:"ip"`
	Port  string `redis:"port"`
	Flags string `redis:"flags"`
	// Replicas and Others are the numbers of replicas and of other Sentinels.
	Replicas int `redis:"num-slaves"`
	Others   int `redis:"num-other-sentinels"`
}

// names reports whether the Sentinel names the server as the primary.
func (r sentinelReport) names(server topology.Admin) bool {
	return server.PeerAddr == net.JoinHostPort(r.IP, r.Port)
}

// idle reports whether the Sentinel considers the primary healthy, and is not in a failover.
func (r sentinelReport) idle() bool { return r.Flags == "master" }

// awaitReports polls the Sentinels until done accepts their reports. what says what the caller waits for.
func (g *group) awaitReports(ctx context.Context, what string, done func([]sentinelReport) bool) error {
	return administer(ctx, g.sentinels, func(sentinels []topology.Admin) error {
		return wait.Until(ctx, failoverLimit, func(ctx context.Context) error {
			reports := make([]sentinelReport, len(sentinels))
			for i, sentinel := range sentinels {
				reply := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", experiment.MasterName)
				if err := cmp.Or(sentinel.Client.Process(ctx, reply), reply.Scan(&reports[i])); err != nil {
					return fmt.Errorf("waiting for %s: %w", what, err)
				}
			}
			if !done(reports) {
				return fmt.Errorf("waiting for %s: the Sentinels report %+v", what, reports)
			}
			return nil
		})
	})
}

// awaitDiscovery waits until each Sentinel knows both replicas and both other Sentinels.
func (g *group) awaitDiscovery(ctx context.Context) error {
	return g.awaitReports(ctx, "the discovery of all servers", func(reports []sentinelReport) bool {
		return !slices.ContainsFunc(reports, func(r sentinelReport) bool { return r.Replicas != 2 || r.Others != 2 })
	})
}

// sentinelFailover makes the Sentinels promote a replica that is cut off, and kills the primary. At the end, the restarted old
// primary becomes a replica.
//
// The primary dies last, as if the Sentinels had lost contact with it before its clients did. If it died first, the election
// would take seconds, and most programs would have finished with the locks that it loses. The other replica keeps acknowledging
// writes, so a lock that waits for one replica loses grants too.
func (n *processNode) sentinelFailover(ctx context.Context, primary, replica topology.Admin, l *loss) (end groupStep, err error) {
	if err := cutOff(ctx, replica); err != nil {
		return nil, err
	}
	writesSince, err := countWrites(ctx, primary)
	if err := errors.Join(err, l.run(ctx, primary)); err != nil {
		return nil, err
	}
	lostWrites, err := writesSince(primary)
	if err := cmp.Or(err, n.group.awaitPromotion(ctx, replica)); err != nil {
		return nil, err
	}
	n.swap()
	if err := n.killOldPrimary(ctx); err != nil {
		return nil, err
	}
	l.end()
	if err := n.group.awaitReports(ctx, "agreement on the new primary", func(reports []sentinelReport) bool {
		return !slices.ContainsFunc(reports, func(r sentinelReport) bool { return !r.names(replica) || !r.idle() })
	}); err != nil {
		return nil, err
	}
	newWrites, err := countWrites(ctx, replica)
	return func(promoted, old topology.Admin) error {
		writes, err := newWrites(promoted)
		if lostWrites > 1 || writes > 0 { // the probe is one of the lost writes
			n.recorder.Append(experiment.Event{Kind: experiment.FaultMet, Fault: experiment.SentinelFailover, Node: n.name})
		}
		return errors.Join(err, n.group.replicateToBoth(ctx, promoted, old))
	}, errors.Join(err, verifyPrimary(ctx, replica), verifyLacks(ctx, replica, l.probe))
}

// cutOff disconnects a replica from its primary, and gives it a wrong password so that it cannot reconnect. A pause, as in
// stallReplication, would also block the Sentinels.
func cutOff(ctx context.Context, replica topology.Admin) error {
	return errors.Join(replica.Do(ctx, "CONFIG", "SET", "masterauth", "cut-off"), replica.Do(ctx, "CLIENT", "KILL", "TYPE", "master"))
}

// awaitPromotion tells the last Sentinel to fail over, and returns once any Sentinel names the replica as the primary.
//
// The Sentinel that leads a failover lists the old primary for another second or more, until the other replica has followed.
// Many clients, such as redis-py, ask only the first Sentinel, and would find the new primary too late if that one led.
func (g *group) awaitPromotion(ctx context.Context, replica topology.Admin) error {
	var refusal error
	leader := len(g.sentinels) - 1
	err := g.awaitReports(ctx, "a promotion", func(reports []sentinelReport) bool {
		promoted := slices.ContainsFunc(reports, func(r sentinelReport) bool { return r.names(replica) })
		if !promoted && reports[leader].idle() { // it refuses until it has heard from a restarted replica
			refusal = tellServer(ctx, g.sentinels[leader], "SENTINEL", "FAILOVER", experiment.MasterName)
		}
		return promoted
	})
	if err != nil {
		return errors.Join(err, refusal)
	}
	return nil
}

// countWrites returns a function that returns the number of writes to the server since. The server has to count them,
// because the clients bypass the proxies.
func countWrites(ctx context.Context, s topology.Admin) (since func(topology.Admin) (int64, error), err error) {
	const writes = "rdb_changes_since_last_save"
	before, err := s.Counter(ctx, writes)
	return func(s topology.Admin) (int64, error) {
		after, err := s.Counter(ctx, writes)
		return after - before, err
	}, err
}
