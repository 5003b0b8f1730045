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
	// downAfter is how long the primary must be silent before the Sentinels replace it. It applies only during a fault. At
	// other times they wait for answerLimit, so that a busy machine causes no failover that the schedule lacks.
	downAfter = time.Second
	// failoverTimeout is Sentinel's failover-timeout. A split vote is repeated after twice this time.
	failoverTimeout = 4 * time.Second
	// failoverLimit is how long the Sentinels may take to agree on a new primary. It allows for several split votes.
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
	} {
		if err := g.tellSentinels(ctx, command...); err != nil {
			return err
		}
	}
	return errors.Join(g.setDownAfter(ctx, answerLimit), g.awaitDiscovery(ctx))
}

// replicateToBoth makes replica and the spare server the replicas of primary.
func (g *group) replicateToBoth(ctx context.Context, primary, replica topology.Admin) error {
	return administer(ctx, []Peer{g.spare}, func(spare []topology.Admin) error {
		replicas := []topology.Admin{replica, spare[0]}
		for _, r := range replicas { // the Sentinels may promote either
			if err := syncWithoutDelay(ctx, r); err != nil {
				return err
			}
		}
		return replicate(ctx, primary, replicas...)
	})
}

func (g *group) tellSentinels(ctx context.Context, command ...any) error {
	return wait.All(len(g.sentinels), func(i int) error { return tellServer(ctx, g.sentinels[i], command...) })
}

func (g *group) setDownAfter(ctx context.Context, d time.Duration) error {
	return g.tellSentinels(ctx, "SENTINEL", "SET", experiment.MasterName, "down-after-milliseconds", d.Milliseconds())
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

// names returns the index of the server that the Sentinel names as the primary, or -1.
func (r sentinelReport) names(servers []topology.Admin) int {
	return slices.IndexFunc(servers, func(s topology.Admin) bool { return s.PeerAddr == net.JoinHostPort(r.IP, r.Port) })
}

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

// sentinelFailover kills the primary while both replicas lag behind, and returns once the Sentinels have promoted one of
// them. At the end, the restarted old primary becomes a replica.
func (n *processNode) sentinelFailover(ctx context.Context, primary topology.Admin, lag time.Duration) (end groupStep, err error) {
	var lostWrites int64
	var newWrites func(topology.Admin) (int64, error)
	err = administer(ctx, []Peer{n.group.standby, n.group.spare}, func(replicas []topology.Admin) error {
		lost, err := stallReplication(ctx, primary, 0, replicas...)
		if err != nil {
			return err
		}
		if lostWrites, err = n.killAheadOfReplicas(ctx, primary, replicas, lag); err != nil {
			return err
		}
		promoted, err := n.group.awaitFailover(ctx, replicas)
		if err != nil {
			return err
		}
		if promoted == 1 {
			n.group.standby, n.group.spare = n.group.spare, n.group.standby
		}
		n.swap()
		newWrites, err = countWrites(ctx, replicas[promoted])
		return errors.Join(err, verifyPrimary(ctx, replicas[promoted]), verifyLacks(ctx, replicas[promoted], lost))
	})
	return func(promoted, old topology.Admin) error {
		writes, err := newWrites(promoted)
		if lostWrites > 0 || writes > 0 {
			n.recorder.Append(experiment.Event{Kind: experiment.FaultMet, Fault: experiment.SentinelFailover, Node: n.name})
		}
		return errors.Join(err, n.group.replicateToBoth(ctx, promoted, old))
	}, err
}

// killAheadOfReplicas lets the primary run for lag while its replicas are stalled, and then kills it. It returns the number
// of writes in that time, which the replicas never receive.
func (n *processNode) killAheadOfReplicas(ctx context.Context, primary topology.Admin, replicas []topology.Admin, lag time.Duration) (int64, error) {
	writesSince, err := countWrites(ctx, primary)
	if err := errors.Join(err, wait.For(ctx, lag)); err != nil {
		return 0, err
	}
	writes, err := writesSince(primary)
	if err := errors.Join(err, n.killPrimary(ctx)); err != nil {
		return 0, err
	}
	for _, r := range replicas { // closing the link discards the writes that the pause has held
		if err := errors.Join(r.Do(ctx, "CLIENT", "KILL", "TYPE", "master"), r.Do(ctx, "CLIENT", "UNPAUSE")); err != nil {
			return 0, err
		}
	}
	return writes, nil
}

// awaitFailover lets the Sentinels replace the dead primary, and returns the index of the replica that all of them name.
func (g *group) awaitFailover(ctx context.Context, replicas []topology.Admin) (promoted int, err error) {
	if err := g.setDownAfter(ctx, downAfter); err != nil {
		return 0, err
	}
	err = g.awaitReports(ctx, "a promotion", func(reports []sentinelReport) bool {
		return slices.ContainsFunc(reports, func(r sentinelReport) bool { return r.names(replicas) >= 0 })
	})
	if err := errors.Join(err, g.setDownAfter(ctx, answerLimit)); err != nil {
		return 0, err
	}
	// On a busy machine, a second failover may have begun. The flags of a Sentinel show it until it is over.
	err = g.awaitReports(ctx, "agreement on the new primary", func(reports []sentinelReport) bool {
		promoted = reports[0].names(replicas)
		return promoted >= 0 && !slices.ContainsFunc(reports, func(r sentinelReport) bool { return r.names(replicas) != promoted || r.Flags != "master" })
	})
	return promoted, err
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
