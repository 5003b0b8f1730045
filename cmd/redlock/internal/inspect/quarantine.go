package inspect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// isQuarantined reports whether a node does not vote, as far as is known.
func isQuarantined(g redlock.NodeGuard) bool {
	return g.State != redlock.Voting && g.State != redlock.VotingUnknown
}

// quarantineOf returns how much longer a node is in quarantine. It returns nil if the node is not in quarantine, or stays in
// quarantine until an operator lets it vote.
func quarantineOf(g redlock.NodeGuard) *cli.Millis {
	if !isQuarantined(g) {
		return nil
	}
	return finite(g.Quarantine)
}

// staysInQuarantine reports whether a node has quarantine time left. A node without any grants the next lock that a client
// requests.
func staysInQuarantine(g redlock.NodeGuard) bool { return isQuarantined(g) && g.Quarantine != 0 }

// describeQuarantine says for how long a node is in quarantine, and why. It returns "" if the node grants locks.
func describeQuarantine(g redlock.NodeGuard) string {
	if !staysInQuarantine(g) {
		return ""
	}
	why := " (" + map[redlock.VotingState]string{
		redlock.NeverVoted: "new, or restarted without its data", // nothing on the server tells the two apart
		redlock.Restarted:  "restarted",
		redlock.DataLost:   "lost its data in a crash or by eviction, or was flushed or replaced",
	}[g.State] + ")"
	if g.State == redlock.Restarted && g.Cause != "" {
		why = ", because " + g.Reason
	}
	switch {
	case g.Pending:
		return "the next client that takes locks starts a quarantine" + why
	case g.Quarantine < 0:
		return "in quarantine until you run redlock bootstrap --force" + why
	}
	return fmt.Sprintf("in quarantine for another %v%s", wholeSeconds(cli.Millis(g.Quarantine)), why)
}

// errUnknownMaxTTL is why a node is no witness that a lock is free.
var errUnknownMaxTTL = errors.New("new, or restarted without its data, and no node knows the clients' MaxTTL: pass it as --max-ttl")

// doubtFreeLocks replaces the nil error of each lock that is not held, if only a guess of MaxTTL says that the nodes' quarantine is
// over. That is so if no node has stored a MaxTTL, and the user has given none.
func doubtFreeLocks(ctx context.Context, v connect.View, found []redlock.Status, errs []error) {
	guards, _ := v.Locker.Guards(ctx) // the caller notices if ctx is done
	doubt := &quorum.MissError{Reason: quorum.Inconclusive, Size: len(guards), Need: quorum.Majority(len(guards))}
	for _, g := range guards {
		if g.Open || g.MaxTTL >= redlock.MinTTL {
			return
		}
		if g.Err == nil {
			doubt.Nodes = append(doubt.Nodes, &quorum.NodeError{Node: g.Node, Err: errUnknownMaxTTL})
		}
	}
	for i, status := range found {
		if len(doubt.Nodes) > 0 && errs[i] == nil && !status.Held {
			errs[i] = fmt.Errorf("%w: %w", redlock.ErrNoQuorum, doubt)
		}
	}
}

// A causeDocument says why a replicated group is in quarantine.
type causeDocument struct {
	Name      string `json:"name"`
	Pending   bool   `json:"pending"`
	Recurring bool   `json:"recurring"`
}

// causeOf returns nil unless the node is a group that is in quarantine, or whose quarantines keep recurring.
func causeOf(g redlock.NodeGuard) *causeDocument {
	if g.Cause == "" || !staysInQuarantine(g) && !g.Recurring {
		return nil
	}
	return &causeDocument{Name: g.Cause, Pending: g.Pending, Recurring: g.Recurring}
}

// wholeSeconds rounds a remaining time, so that nodes whose quarantines began together show the same one.
func wholeSeconds(left cli.Millis) time.Duration {
	return max(time.Duration(left).Round(time.Second), time.Second)
}
