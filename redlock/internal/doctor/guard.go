package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// A NodeGuard is a node's guard state, and what follows from it. The zero value has the State VotingUnknown.
type NodeGuard struct {
	quorum.NodeGuard
	State VotingState
}

// MayGrant reports whether the restart guard lets the node grant the next lock that a client requests.
func (g NodeGuard) MayGrant() bool { return g.State == Voting || isDueToOpen(g) }

// A QuarantineAdvice says what to do about a quarantine, in errors, log warnings and findings.
type QuarantineAdvice struct {
	// OnGroups is true if a node is a replicated group, whose holders continue during a quarantine, and may be unknown to the new
	// primary.
	OnGroups bool
	// NeedsForce is true if Bootstrap would refuse unless it is forced, because the nodes are not all new.
	NeedsForce bool
}

// Text returns the advice. endless says whether only Bootstrap can end the quarantine.
func (a QuarantineAdvice) Text(endless bool) string {
	const bootstrap = "run `redlock bootstrap` or Locker.Bootstrap if no client holds a lock"
	switch {
	case endless && a.NeedsForce:
		return "run `redlock bootstrap --force` or Locker.Bootstrap with Forced once no client holds a lock"
	case endless:
		return bootstrap
	case a.OnGroups:
		return "holders keep their locks, so wait: a forced Bootstrap can give a lock a second holder"
	case a.NeedsForce:
		return waitForQuarantine
	}
	return "wait, or " + bootstrap
}

// AllNew reports whether all nodes have replied and have never voted, so that Bootstrap needs no force.
func AllNew(guards []NodeGuard) bool {
	return !slices.ContainsFunc(guards, func(g NodeGuard) bool { return g.State != NeverVoted })
}

// A VotingState says whether a node votes, and if not, why.
type VotingState uint8

// Package redlock documents these states.
const (
	VotingUnknown VotingState = iota
	Voting
	NeverVoted
	Restarted
	DataLost
)

// votingState returns the state that follows from a node's reply.
func votingState(s quorum.NodeGuard) VotingState {
	switch {
	case s.Err != nil:
		return VotingUnknown
	case s.Open && !s.Term.IsDue():
		return Voting
	case s.Opened:
		return Restarted
	case s.Forgot:
		return DataLost
	}
	return NeverVoted
}

// UntilQuorum returns the time until at least need nodes vote, or [quorum.NoExpiry] if that takes a call of Bootstrap.
// quarantined has one error for each node in quarantine. But quarantined is empty if enough nodes vote already, or if so
// many nodes do not reply that the end of the quarantine would not restore a quorum. failed has the errors of the nodes that
// do not reply or do not accept this client.
func UntilQuorum(guards []NodeGuard, need int) (left time.Duration, quarantined, failed []error) {
	var waits []time.Duration
	for _, g := range guards {
		switch {
		case g.State == VotingUnknown:
			failed = append(failed, g.Err)
		case g.MayGrant():
			need--
		default:
			waits = append(waits, g.Left)
			quarantined = append(quarantined, &quorum.NodeError{Node: g.Node, Err: g.QuarantineError(g.Left)})
		}
	}
	left, ok := quorum.QuarantineEnd(waits, need)
	if !ok || need <= 0 {
		return 0, nil, failed
	}
	return left, quarantined, failed
}

// Guards adds the voting state to each of the engine's guard states.
func Guards(states []quorum.NodeGuard) (guards []NodeGuard) {
	for _, s := range states {
		guards = append(guards, NodeGuard{s, votingState(s)})
	}
	return guards
}

// acceptsClient finds nodes that refuse this client, or whose restart guard state cannot be read.
func acceptsClient(s nodeFacts) []Finding {
	if s.guard.Err == nil || s.failed() != nil {
		return nil
	}
	found, fix := s.explain(s.guard.Err, "grant the Redis user the missing permission, or run all clients with redlock.WithGuard(redlock.GuardOff)")
	if fleet, is := errors.AsType[*quorum.FleetError](s.guard.Err); is {
		return finding(Fault, "fleet", fleet.Error(),
			"clients with this list of nodes are refused, because different lists would let two clients hold the same lock",
			"give all clients the same list, and change it only with redlock reconfigure")
	}
	if s.NoInfoInScripts {
		found, fix = noInfoInScripts, "use a service that allows it; without the restart guard, a lock can have two holders after a restart"
	}
	return finding(Fault, "guard", failureKind(s.guard.Err)+found, "the node grants no locks", fix)
}

const waitForQuarantine = "wait, because the quarantine ends by itself"

// mayVote reports a node that is in quarantine. observations.quarantines checks whether the remaining nodes form a quorum.
func mayVote(s nodeFacts) []Finding {
	if isDueToOpen(s.guard) {
		return finding(Note, "due", "the quarantine is over",
			"none: the node grants the next lock that a client requests", "none needed")
	}
	if s.Replicated && (s.guard.State == Restarted || s.guard.State == Voting && s.guard.Term.Avoidable) {
		return groupMayVote(s)
	}
	const risk = "the node grants no locks until then, so fewer failures are tolerated"
	left := timeLeft(s.guard.Left)
	switch s.guard.State {
	case NeverVoted:
		fix := waitForQuarantine
		switch endless := s.guard.Left == quorum.NoExpiry; {
		case endless && s.allNew:
			fix = "if no client holds a lock, run redlock bootstrap"
		case endless:
			fix = "once no client holds a lock, run redlock bootstrap --force"
		case s.allNew:
			fix += "; if all nodes are new and no client holds a lock, redlock bootstrap ends it at once"
		}
		return finding(Warning, "never-voted", "in quarantine "+left+": new, or restarted without its data", risk, fix)
	case Restarted:
		return finding(Warning, "restarted",
			"in quarantine "+left+": restarted", risk,
			"wait before you restart the next node")
	case DataLost:
		return finding(Warning, "data-lost",
			"in quarantine "+left+": lost its data in a crash or by eviction, or was flushed or replaced", risk,
			"wait, and find out why the server lost its data")
	case Voting, VotingUnknown:
	}
	return nil
}

// groupMayVote reports the quarantine of a group that has voted before, whether it is running, pending or probably avoidable.
func groupMayVote(s nodeFacts) []Finding {
	switch g := s.guard; {
	case g.State == Voting:
		return finding(Note, "unconfirmed", "a replica has connected, and no client that takes locks has checked the group since",
			"probably none: the next client starts a quarantine only if the other replicas have not stayed attached", "none needed")
	case g.Term.IsDue() && s.Group != nil && s.Group.Unused:
		return nil // isInUse reports that, with the steps that spare the running clients
	case g.Term.IsDue():
		return finding(Warning, "pending-quarantine", "a quarantine is pending, because "+g.QuarantineReason(),
			"the next client that takes locks starts the quarantine, and gets no lock until it is over",
			pendingFix(g.MaxTTL)+"; to prevent more, "+g.Term.Pending.Remedy())
	default:
		return finding(Warning, "restarted", "in quarantine "+timeLeft(g.Left)+", because "+g.QuarantineReason(),
			"the group grants no new locks until then; holders keep renewing theirs",
			"wait; to prevent more, "+cmp.Or(g.Term.Remedy(), g.Term.Cause.Remedy()))
	}
}

// pendingFix says how to start a pending quarantine on a group that has stored maxTTL. The command repeats that value, because
// its default could raise the stored MaxTTL, and so lengthen every quarantine.
func pendingFix(maxTTL time.Duration) string {
	const wait = "let clients wait for it"
	if maxTTL < time.Second { // a placeholder, or too short for a command
		return wait
	}
	return fmt.Sprintf("start it now with redlock run --ttl %v --max-ttl %v --wait 5m ANY-NAME -- true, or %s",
		min(maxTTL, 10*time.Second), maxTTL, wait)
}

// staysOutOfQuarantine reports a group whose quarantines keep recurring, even between two of them.
func staysOutOfQuarantine(s nodeFacts) []Finding {
	t := s.guard.Term
	if !t.Recurs() {
		return nil
	}
	return finding(Warning, "recurring-quarantine",
		fmt.Sprintf("quarantines keep recurring: %d in a row (cause: %v)", t.Repeats, cmp.Or(t.RestartedBy, t.Cause)),
		"waiting does not help, because each new quarantine stops new locks again", t.Remedy())
}

// isDueToOpen reports whether the node's quarantine has expired, so that the next client that acquires a lock will open the
// node for votes. A Check never opens a node.
func isDueToOpen(g NodeGuard) bool {
	return g.State != Voting && g.State != VotingUnknown && g.Left == 0
}

// timeLeft describes how long a quarantine lasts.
func timeLeft(d time.Duration) string {
	if d == quorum.NoExpiry {
		return "until you run redlock bootstrap --force"
	}
	return fmt.Sprintf("for another %v", max(d.Round(time.Second), time.Second))
}

// quarantines reports a fleet that cannot grant locks because too many nodes are in quarantine. It also warns if the
// restart guard is off.
func (x observations) quarantines() []Finding {
	if len(x.guards) == 0 {
		return finding(Warning, "guard-off", "the restart guard is off",
			"two clients can hold the same lock after a node restarts or is flushed",
			"turn the guard on, or set appendonly yes and appendfsync always on every server")
	}
	open, quarantined := 0, 0
	for i := range x.nodes {
		switch s := x.nodeFacts(i); {
		case !s.guard.MayGrant() && s.guard.State != VotingUnknown:
			quarantined++
		case s.guard.MayGrant() && s.failed() == nil:
			open++
		}
	}
	if open >= x.need || quarantined == 0 {
		return nil
	}
	return finding(Fault, "quarantine",
		fmt.Sprintf("no quorum: %d of %d nodes are in quarantine, %d can grant locks, and the quorum is %d", quarantined, len(x.guards), open, x.need),
		"no lock can be acquired until enough quarantines end", x.quarantineFix())
}

// quarantineFix says what to do if too many nodes are in quarantine.
func (x observations) quarantineFix() string {
	switch {
	case AllNew(x.guards):
		return "wait, or run redlock bootstrap if no client holds a lock"
	case x.needsBootstrap():
		return "run redlock bootstrap --force once no client holds a lock, because the quarantine does not end by itself"
	case slices.ContainsFunc(x.nodes, func(n quorum.NodeExamination) bool { return n.Replicated }):
		return QuarantineAdvice{OnGroups: true}.Text(false) + "; the quarantine ends by itself"
	}
	return waitForQuarantine
}

// needsBootstrap reports whether a quarantine that never ends by itself stands in the way of a quorum.
func (x observations) needsBootstrap() bool {
	if left, quarantined, _ := UntilQuorum(x.guards, x.need); len(quarantined) > 0 {
		return left == quorum.NoExpiry
	}
	return slices.ContainsFunc(x.guards, func(g NodeGuard) bool { return g.State != VotingUnknown && g.Left == quorum.NoExpiry })
}

// sameMaxTTL finds nodes that remember a longer MaxTTL than this client's.
func (x observations) sameMaxTTL() []Finding {
	longest, lowered := time.Duration(0), time.Duration(0)
	for _, g := range x.guards {
		if g.MaxTTL > longest {
			longest, lowered = g.MaxTTL, g.Lowered
		}
	}
	if longest <= x.MaxTTL {
		return nil
	}
	found := fmt.Sprintf("the nodes remember a MaxTTL of %v from another client, but this client uses %v", longest, x.MaxTTL)
	if lowered > 0 && lowered < longest {
		found = fmt.Sprintf("a client has raised the MaxTTL to %v again after it was lowered to %v", longest, lowered)
	}
	return finding(Warning, "max-ttl", found,
		fmt.Sprintf("a restarted node is in quarantine for %v; if all nodes restart at once, none remembers "+
			"the longer MaxTTL, and two clients can hold the same lock", x.Drift.Quarantine(longest).Round(100*time.Millisecond)),
		fmt.Sprintf("if locks need that long, set MaxTTL to %v in all clients; otherwise set it to %v in all clients, and then "+
			"run redlock lower-ttl --max-ttl %v", longest, x.MaxTTL, x.MaxTTL))
}

// spacing returns how long to wait between the restarts of two nodes, so that the first node votes again before the second
// restarts. It uses the largest MaxTTL that any node or this client knows of.
func (x observations) spacing() time.Duration {
	longest := x.MaxTTL
	for _, g := range x.guards {
		longest = max(longest, g.MaxTTL)
	}
	return (x.Drift.Quarantine(longest) + restartMargin).Round(time.Second)
}
