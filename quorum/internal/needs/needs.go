// Package needs looks up a quorum.Op in the table of operations, for the implementations of quorum.Node. Package rules cannot do
// that itself, because package quorum imports it.
package needs

import (
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// Of returns the conditions under which the reply to op counts. Without the restart guard, no node is in quarantine.
func Of(op *quorum.Op) rules.Needs {
	n := rules.Op{
		Kind: rules.Kind(op.Kind), Keeps: op.Kind == quorum.Release && op.TTL > 0,
		Guarded: op.Guarded, Confirmed: op.Confirmed, Resumes: op.Resumes, StillHeld: op.StillHeld,
	}.Needs()
	n.OpenNode = n.OpenNode && op.Guard != nil
	return n
}
