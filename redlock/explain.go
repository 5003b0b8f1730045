package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// notices holds the rate-limited log warnings that explain why calls wait although no client holds the lock, and why leases
// are lost. Each reason has its own rate limit, so that one warning cannot suppress another. For example, a quarantine
// warning often follows right after an outage warning.
type notices struct {
	busy, late, endless, lost, raised notice.Notice
	// outages and quarantines have one rate limit for each cause.
	outages, quarantines notice.ByCause
	noCredentials        sync.Once
}

// reportTo sends the warnings that say why no lock can be acquired to log, unless it is nil.
func (n *notices) reportTo(log *slog.Logger) {
	n.busy.Log, n.late.Log, n.outages.Log, n.quarantines.Log = log, log, log, log
}

// explainWait logs a warning if a waiting call is blocked by something other than normal contention, such as unreachable
// nodes. failure is the result of the call's last attempt, or nil. No hook replaces these warnings, because none covers all
// their causes.
func (l *Locker) explainWait(c *call, failure *quorum.MissError) {
	if failure != nil && cameLate(failure) {
		if c.lateAttempts++; c.lateAttempts >= lateWarnThreshold {
			l.notices.late.Warn(fmt.Sprintf("redlock: cannot acquire locks, retrying: the nodes reply too slowly for a TTL of %v; "+
				"use a longer TTL, or find the slow nodes with `redlock doctor`", c.cfg.ttl), "round_trip", l.engine.Latency())
		}
		return
	}
	c.lateAttempts = 0
	switch {
	case failure == nil || failure.Cause() == quorum.Split:
	case isEndless(failure):
		l.notices.endless.Warn("redlock: waiting for a lock whose key has no TTL: if the key is another program's data, use "+
			"another lock name; if its holder is dead, delete the key on every node", "name", strings.Clone(c.name))
	case failure.Cause() == quorum.Busy:
		l.notices.busy.Warn("redlock: cannot acquire locks, retrying: this process is too busy to reach the nodes in time; "+
			"make fewer concurrent calls, or give it more CPU time", "waiting", l.queues.Waiting())
	case failure.Cause() == quorum.NoQuorum && c.attempts > 1:
		// Skip the first attempt: it returns before the last node has failed, so the warning would omit that node.
		l.explainOutage("redlock: cannot acquire locks, retrying: ", failure)
	case failure.Cause() == quorum.InQuarantine:
		if i := slices.IndexFunc(failure.Unwrap(), inQuarantine); i >= 0 {
			l.explainQuarantine(failure.Nodes[i].Node, failure.RetryAfter)
		}
	}
}

// explainFailure logs a warning if err, the engine's error with which a call gives up, would stop any lock. The caller may
// drop the error, as a job does that skips its run. The engine reports quarantines by itself.
func (l *Locker) explainFailure(ctx context.Context, err error) {
	const stopped = "redlock: cannot acquire locks: "
	failure, is := errors.AsType[*quorum.MissError](err)
	switch isOutage := is && failure.Cause() == quorum.NoQuorum; {
	case is && !isOutage, notice.IsLeftToCaller(ctx):
	case isOutage:
		l.explainOutage(stopped, failure)
	case conflict(err) != nil:
		l.notices.outages.For("conflict").Warn(stopped+"the nodes cannot be used together", "err", err)
	}
}

// lateWarnThreshold is the number of consecutive attempts with late votes after which a warning is logged. Fewer late
// attempts may be a coincidence.
const lateWarnThreshold = 3

// cameLate reports whether the attempt would have got the lock if the nodes had replied earlier.
func cameLate(failure *quorum.MissError) bool {
	return failure.Cause() == quorum.Slow || failure.Cause() == quorum.Split && failure.Late > failure.Size-failure.Need
}

// isEndless reports whether another client holds the lock without a TTL.
func isEndless(failure *quorum.MissError) bool {
	return failure.Cause() == quorum.Held && failure.RetryAfter == quorum.NoExpiry
}

// explainOutage logs a warning that begins with prefix, and lists all nodes that do not reply, or reply with an error.
func (l *Locker) explainOutage(prefix string, failure *quorum.MissError) {
	var code string // the greatest, so that the order of the replies does not matter
	for _, node := range failure.Nodes {
		if node.Code > code && !inQuarantine(node) {
			code = node.Code
		}
	}
	outage := l.notices.outages.For(code)
	if !outage.Due() {
		return
	}
	failed := slices.DeleteFunc(l.withAllFailures(failure).Unwrap(), inQuarantine)
	who := fmt.Sprintf("%d of %d nodes failed, and the quorum is %d", len(failed), failure.Size, failure.Need)
	if failure.Size == 1 {
		who = "the only node failed"
	}
	outage.Warn(prefix+who+outageAdvice(failed), "err", nodesText(failed))
}

// nodesText returns the errors of nodes as one line, which is empty if there are none.
func nodesText(failed []error) string {
	if err := quorum.JoinNodeErrors(failed...); err != nil {
		return err.Error()
	}
	return ""
}

// withAllFailures returns a copy of failure that also lists the nodes that are known to be failing, but for which the
// attempt did not wait. An operator then sees all broken nodes at once, instead of finding the next one after each repair.
func (l *Locker) withAllFailures(failure *quorum.MissError) *quorum.MissError {
	all := *failure
	all.Nodes = nil
	for _, node := range l.engine.Nodes() {
		i := slices.IndexFunc(failure.Nodes, func(failed *quorum.NodeError) bool { return failed.Node == node.Name })
		if i >= 0 { // prefer the attempt's own error, which may be an error reply such as LOADING
			all.Nodes = append(all.Nodes, failure.Nodes[i])
		} else if failed, is := errors.AsType[*quorum.NodeError](node.Err); is {
			all.Nodes = append(all.Nodes, failed)
		}
	}
	return &all
}

// explainLoss logs a warning if a lease was lost although it should have been renewed. Without the warning the loss could
// go unnoticed, because the holder might check neither the lease's context nor the error of Release.
func (l *Lease) explainLoss(e LostEvent) {
	l.mu.Lock()
	renewed := l.cfg.renew && !l.renewalStopped
	l.mu.Unlock()
	if !renewed || l.cfg.maxHold > 0 && e.HeldFor >= l.cfg.maxHold || !l.locker.notices.lost.Due() {
		return
	}
	var failed []error
	for _, node := range l.locker.engine.Nodes() {
		failed = append(failed, node.Err)
	}
	attrs := []any{"err", e.Err}
	if nodes := nodesText(failed); nodes != "" {
		attrs = append(attrs, "nodes", nodes)
	}
	l.locker.notices.lost.Warn("redlock: a held lock was lost, and another client may acquire it: stop the work when the lease's "+
		"context is canceled, and check the nodes with `redlock doctor`", attrs...)
}

// explainQuarantine logs one warning that lists all nodes in quarantine, although the engine reports them one at a time.
// reported is one of them. left is the time until they vote, or [quorum.NoExpiry] if they wait for Bootstrap.
func (l *Locker) explainQuarantine(reported string, left time.Duration) {
	why := l.engine.ExplainQuarantine(reported, left)
	nodes, next := l.engine.Nodes(), l.quarantineAdvice().Text(left == quorum.NoExpiry)
	cause := cmp.Or(why.Remedy, why.Reason) // the reason of a recurring quarantine has a count
	if countGranting(nodes) >= l.engine.Need() {
		cause += othersAreQuorum // this warning must not suppress that of an outage
		if left == quorum.NoExpiry {
			next = othersAreQuorum + "; " + next
		} else {
			next = othersAreQuorum + ": wait before you restart another node"
		}
	}
	warning := l.notices.quarantines.For(cause)
	if !warning.Due() {
		return
	}
	var names []string
	var causes []error
	shown, differ := &quorum.QuarantineError{Left: left}, false
	for _, node := range nodes {
		if !node.Quarantined {
			continue
		}
		cause := l.engine.ExplainQuarantine(node.Name, left)
		if len(names) == 0 {
			shown = cause
		}
		differ = differ || *cause != *shown
		names, causes = append(names, node.Name), append(causes, &NodeError{Node: node.Name, Err: cause})
	}
	attrs := []any{"nodes", strings.Join(names, ", ")}
	if differ {
		attrs = append(attrs, "causes", nodesText(causes))
	}
	warning.Warn(fmt.Sprintf("redlock: nodes grant no locks while they are %v; %s", shown, next), attrs...)
}

const othersAreQuorum = "the other nodes are a quorum, so locking continues"

// countGranting returns how many nodes grant locks. The engine has asked all nodes before it reports a quarantine.
func countGranting(nodes []quorum.NodeState) (n int) {
	for _, node := range nodes {
		if node.Condition == quorum.NodeGranting && node.Err == nil {
			n++
		}
	}
	return n
}

// inQuarantine reports whether a node's error means that the node is reachable but in quarantine.
func inQuarantine(err error) bool {
	_, is := errors.AsType[*quorum.QuarantineError](err)
	return is
}

// logWarnings makes each Redis node log its warning about an unsafe deployment, if it ever has one.
func (l *Locker) logWarnings(nodes []quorum.Node) {
	for _, node := range nodes {
		if n, is := node.(*redisnode.Node); is {
			n.OnWarning(func(warning string) {
				warn := func() { usercode.Logger(nil).Warn("redlock: "+warning, "node", n.Name()) }
				if warning == advice.NoCredentials { // the nodes of a Cluster's tags would all repeat it
					l.notices.noCredentials.Do(warn)
				} else {
					warn()
				}
			})
			n.OnRaisedMaxTTL(l.warnOfRaisedMaxTTL)
			n.OnNewInstallation(func(from, to string) {
				usercode.Logger(nil).Error("redlock: the node's addresses now lead to another Redis installation: unless you have rebuilt it, "+
					"correct them at once, because a lock can have a holder in each installation", "node", n.Name(), "from", from, "to", to)
			})
		}
	}
}

// warnOfRaisedMaxTTL logs what it costs that this Locker has raised the MaxTTL that a node stores. from is the previous value. If
// the node had none, only a value above the default is worth a warning.
func (l *Locker) warnOfRaisedMaxTTL(from time.Duration) {
	to := l.cfg.maxTTL
	change := fmt.Sprintf("this client has raised the nodes' MaxTTL from %v to %v", from, to)
	if from < MinTTL { // operator tools that know no MaxTTL leave a shorter placeholder
		if to <= DefaultMaxTTL {
			return
		}
		change = fmt.Sprintf("this client has stored a MaxTTL of %v on a node that had none", to)
	}
	l.notices.raised.Warn(fmt.Sprintf("redlock: %s, so after a restart or failover a node grants no locks to any client for %v: "+
		"if that is not intended, give all clients a shorter MaxTTL, and run `redlock lower-ttl`",
		change, l.cfg.drift.Quarantine(to).Round(100*time.Millisecond)))
}

func warnOfUnguardedNode(err *NodeError) {
	usercode.Logger(nil).Warn("redlock: a node cannot grant locks, so the quorum tolerates one failure fewer", "node", err.Node, "err", err.Err)
}

func warnOfSharedServer(node, other string) {
	usercode.Logger(nil).Warn("redlock: two tags are on the same shard of the Cluster, so one failover pauses both of their votes: "+
		"choose tags on different shards, which `redlock doctor` shows", "node", node, "other", other)
}
