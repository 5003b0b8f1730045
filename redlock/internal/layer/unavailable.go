package layer

import (
	"errors"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// NodesAreSilent reports whether a lock attempt has failed with err because nodes or their replicas did not reply, so that an
// attempt for any other name would wait for them too, and fail.
//
// That is not so if the nodes have only refused the attempt or are in quarantine, which they say at once. Nor is it so if the
// attempt would have had a quorum without permanent errors, such as WRONGTYPE and NOPERM, which may concern only one name.
func NodesAreSilent(err error) bool {
	miss, is := errors.AsType[*quorum.MissError](err)
	if !is || !errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrBusy) {
		return false
	}
	silent, permanent := 0, 0
	for _, node := range miss.Nodes {
		_, quarantined := errors.AsType[*quorum.QuarantineError](node)
		switch {
		case node.Permanent:
			permanent++
		case !quarantined && (node.Code == "" || node.Code == "REPLICAS" || node.Code == "LAG"):
			silent++
		}
	}
	return silent > 0 && (permanent == 0 || len(miss.Nodes)-permanent > miss.Size-miss.Need)
}
