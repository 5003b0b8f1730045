// Package explain turns the errors of Redis, of the network and of lookups into errors that say what failed, whether a retry
// can help, and what an operator should do. Nothing here decides whether a lock is granted.
package explain

import (
	"errors"
	"fmt"
	"strings"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A Topology is the way in which the servers behind a node are deployed.
type Topology uint8

const (
	// Single is one independent server.
	Single Topology = iota
	// Group is a primary with replicas, at a fixed address or behind the application's Sentinel client.
	Group
	// Sentinel is a group whose primary the Sentinels of a URL name.
	Sentinel
	// Cluster is the group that serves one hash tag of a Cluster.
	Cluster
)

// A Node holds the facts about a node on which its errors depend.
type Node struct {
	Name     string
	Topology Topology
	// Replicas is the number of replicas that the client has declared.
	Replicas int
	// LockPrefix is put before the key of each lock.
	LockPrefix string
}

// Failure converts err to a NodeError with the server's error code and advice, and removes arguments that the server has echoed.
// primary is the server that the node uses, or nil if its address is fixed.
func (n *Node) Failure(err error, primary *lookup.Candidate) error {
	err = Presentable(err)
	d := Classify(err)
	if guard, is := errors.AsType[*guardError](err); is && guard.advice != "" {
		d.Advice = guard.advice
	} else if denied := deniedCommand.FindStringSubmatch(err.Error()); len(denied) == 2 && !strings.Contains(rights, "+"+denied[1]+" ") {
		d.Advice = "grant the user +" + denied[1]
	}
	return n.advise(err, d, primary)
}

// FailureOf is like Failure, for the error of a single operation. If op needs a fencing token or is a reader's, the advice
// also names the permissions for that.
func (n *Node) FailureOf(op *quorum.Op, err error, primary *lookup.Candidate) error {
	err = Presentable(err)
	d := Classify(err)
	if d.Code == "NOPERM" && (op.WantsToken() || op.Kind == quorum.Raise) {
		d.Advice += ", and for fencing tokens " + tokenRights
	}
	if d.Code == "NOPERM" && op.Shared {
		d.Advice = "for shared leases, grant the user ~" + wire.KeyPrefix + n.LockPrefix + "readers:*; for any lock, " + d.Advice
	}
	return n.advise(err, d, primary)
}

// FailureOfTool is like Failure, for the error of an administrative tool. If needed is not empty, its first element names the
// permissions that the failed command needs.
func (n *Node) FailureOfTool(err error, needed []string, primary *lookup.Candidate) error {
	if d := Classify(err); d.Code == "NOPERM" && len(needed) > 0 {
		d.Advice = "grant the user " + needed[0]
		return n.advise(Presentable(err), d, primary)
	}
	return n.Failure(err, primary)
}

func (n *Node) advise(err error, d Diagnosis, primary *lookup.Candidate) error {
	switch n.Topology {
	case Group:
		d = n.onGroup(err, d)
	case Sentinel:
		d = underSentinel(n.onGroup(err, d))
	case Cluster:
		d = onCluster(err, n.onGroup(err, d))
	}
	if connecting, is := errors.AsType[*dial.TargetError](err); is {
		primary = connecting.Target
	}
	if primary != nil {
		err = fmt.Errorf("primary %v: %w", primary, err)
	}
	if d.Advice != "" {
		err = fmt.Errorf("%w (%s)", err, d.Advice)
	}
	return &quorum.NodeError{Node: n.Name, Code: d.Code, Permanent: d.Permanent, Err: err, Advice: d.Advice}
}

// onGroup corrects d, the diagnosis that err would have on a single server.
func (n *Node) onGroup(err error, d Diagnosis) Diagnosis {
	if replicas, is := errors.AsType[*grouprules.ReplicasError](err); is {
		return Diagnosis{Code: "REPLICAS", Advice: replicas.Advice(n.Replicas)}
	}
	if _, is := errors.AsType[*grouprules.PendingError](err); is {
		return Diagnosis{Code: "TERM"}
	}
	if errors.Is(err, grouprules.ErrNoTimeLeft) {
		return Diagnosis{Code: "LAG"} // without a code, the engine would take the server for down, although it has replied
	}
	switch {
	case n.Replicas > 0:
		d.Advice = strings.TrimSuffix(d.Advice, withoutGuard) // a group with replicas cannot do without the restart guard
	case d.Advice == advice.UnsupportedGroup:
		d.Advice += withoutGuard
	}
	return d
}

// underSentinel corrects d, a diagnosis for a group at a fixed address.
func underSentinel(d Diagnosis) Diagnosis {
	switch {
	case d.Code == "NOAUTH" || d.Code == "WRONGPASS":
		d.Advice = "in a Sentinel URL, the password before the @ is for the Sentinels, and the options username= and " +
			"password= are for the primary; in these options, write a + as %2B"
	case strings.Contains(d.Advice, "write redis"):
		d.Advice = strings.ReplaceAll(d.Advice, "://", "+sentinel://") +
			"; a URL cannot mix the two, so the Sentinels and the primary must both use TLS, or neither"
	}
	return d
}

// onCluster corrects d, the diagnosis that err would have on a group at a fixed address.
func onCluster(err error, d Diagnosis) Diagnosis {
	switch _, ofLookup := errors.AsType[*lookup.Error](err); {
	case strings.Contains(d.Advice, "write redis"):
		d.Advice = strings.ReplaceAll(d.Advice, "://", "+cluster://")
		if !ofLookup && strings.Contains(d.Advice, "write redis+cluster://") {
			d.Advice += "; if the URL's own addresses use TLS, set tls-cluster yes, so that the servers announce their TLS ports"
		}
	case ofLookup:
	case d.Code == "MOVED", d.Code == "ASK", d.Code == "TRYAGAIN":
		return Diagnosis{Code: d.Code, Advice: "the tag's slot is moving to another server"}
	case d.Code == "CLUSTERDOWN":
		return Diagnosis{Code: d.Code, Advice: "some shard has no primary, or this server cannot reach most of the primaries; " +
			"with cluster-require-full-coverage no, the failure of another shard does not stop the tag's shard"}
	}
	return d
}
