package layer

import (
	"context"
	"errors"
	"slices"

	"github.com/quorumlock/quorumlock/redlock"
)

// TotalOf is [Total] for the current Stats of lockers. A Locker that is closed still adds its counters, so that no sum decreases, but does
// not count as unavailable while another one is open.
func TotalOf(lockers []*redlock.Locker) redlock.Stats {
	var open, closed []redlock.Stats
	for _, locker := range lockers {
		if stats := locker.Stats(); !stats.Available && isClosed(locker) {
			closed = append(closed, stats)
		} else {
			open = append(open, stats)
		}
	}
	if len(open) == 0 {
		return Total(closed)
	}
	sum := Total(open)
	for _, stats := range closed {
		AddCounters(&sum, stats)
	}
	return sum
}

// isClosed reports whether locker is closed. It does no I/O, because an open Locker refuses to recover a lock without a label.
func isClosed(locker *redlock.Locker) bool {
	_, err := locker.Recover(context.Background(), "-", redlock.WithHolder(""))
	return errors.Is(err, redlock.ErrClosed)
}

// Total combines the Stats of several Lockers, as all exporters of metrics report them. It adds up the counters and gauges, except
// that Available and SpareServers describe the Locker that is worst off. A node that several Lockers use is listed once. all must not
// be empty.
func Total(all []redlock.Stats) redlock.Stats {
	sum := all[0]
	sum.Nodes = slices.Clone(sum.Nodes)
	for _, s := range all[1:] {
		sum.Available, sum.SpareServers = sum.Available && s.Available, min(sum.SpareServers, s.SpareServers)
		sum.Held += s.Held
		sum.Waiting += s.Waiting
		AddCounters(&sum, s)
		for _, node := range s.Nodes {
			if i := slices.IndexFunc(sum.Nodes, func(known redlock.NodeStats) bool { return known.Node == node.Node }); i >= 0 {
				sum.Nodes[i] = mergeNode(sum.Nodes[i], node)
			} else {
				sum.Nodes = append(sum.Nodes, node)
			}
		}
	}
	return sum
}

// AddCounters adds the counters of s that are exported as metrics to sum.
func AddCounters(sum *redlock.Stats, s redlock.Stats) {
	sum.Attempts += s.Attempts
	sum.Acquired += s.Acquired
	sum.AcquiredShared += s.AcquiredShared
	sum.Released += s.Released
	sum.Lost += s.Lost
	sum.Renewed += s.Renewed
	sum.RenewalsFailed += s.RenewalsFailed
	sum.MissedHeld += s.MissedHeld
	sum.MissedSplit += s.MissedSplit
	sum.MissedNoQuorum += s.MissedNoQuorum
	sum.MissedSlow += s.MissedSlow
	sum.MissedQuarantined += s.MissedQuarantined
	sum.MissedBusy += s.MissedBusy
}

// mergeNode combines two Lockers' views of one node. An idle Locker can miss a failure, so the state is that of a Locker that knows of
// one. Both Lockers count the same events, so each counter is the greater of the two.
func mergeNode(a, b redlock.NodeStats) redlock.NodeStats {
	if a.Condition == redlock.NodeGranting && b.Condition != redlock.NodeGranting {
		a, b = b, a
	}
	a.Clock.Steps = max(a.Clock.Steps, b.Clock.Steps)
	p, q := &a.Quarantines, b.Quarantines
	p.FirstUse, p.Restarted, p.DataLost = max(p.FirstUse, q.FirstUse), max(p.Restarted, q.Restarted), max(p.DataLost, q.DataLost)
	p.NewPrimary, p.Eviction, p.Reconnection = max(p.NewPrimary, q.NewPrimary), max(p.Eviction, q.Eviction), max(p.Reconnection, q.Reconnection)
	p.StatisticsReset, p.SlotMigration = max(p.StatisticsReset, q.StatisticsReset), max(p.SlotMigration, q.SlotMigration)
	p.Unknown = max(p.Unknown, q.Unknown)
	return a
}
