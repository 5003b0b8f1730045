package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// A heldLock is a lock that a majority of the nodes has for one holder.
type heldLock struct {
	Name       string      `json:"name"`
	Holder     string      `json:"holder"`
	Remaining  cli.Millis  `json:"remaining_ms"`
	Nodes      int         `json:"nodes"`
	ThirdParty bool        `json:"foreign,omitempty"`
	Shared     bool        `json:"shared,omitempty"`
	Seen       *cli.Millis `json:"seen_ms,omitempty"`

	// value is the string that the nodes store. It is unique to each exclusive lease.
	value string
}

// newHeldLock converts s to a list entry. held is false if the lock is free, or if the key never expires and so is not a
// lock.
func newHeldLock(s redlock.Status) (lock heldLock, held bool) {
	if !s.Held || s.Remaining < 0 {
		return heldLock{}, false
	}
	lock.value, lock.Nodes = mostVotes(s.Nodes)
	lock.Name, lock.Holder, lock.Remaining = s.Name, s.Holder, cli.Millis(s.Remaining)
	lock.Shared, lock.ThirdParty = s.Shared, !s.Shared && !redlock.IsOwnValue(lock.value)
	return lock, true
}

// A ListDocument is the list of held locks. It is the output of redlock list --json.
type ListDocument struct {
	Locks []heldLock `json:"locks"`
	// Uncertain has the names of the locks that may be held, as far as the nodes can tell.
	Uncertain []string       `json:"uncertain,omitempty"`
	Majority  int            `json:"majority"`
	Complete  bool           `json:"complete"`
	Nodes     []searchedNode `json:"nodes"`
}

func newListDocument(locks []heldLock, uncertain []string, nodes []searchedNode) ListDocument {
	return ListDocument{
		Locks: append([]heldLock{}, locks...), Uncertain: uncertain, Majority: quorum.Majority(len(nodes)), Nodes: nodes,
		Complete: len(uncertain) == 0 && coversAllLocks(nodes),
	}
}

// String returns the table of locks, and warnings about locks that may be missing.
func (d ListDocument) String() string {
	var text strings.Builder
	watched := slices.ContainsFunc(d.Locks, func(l heldLock) bool { return l.Seen != nil })
	if len(d.Locks) > 0 {
		t := cli.Table{{"NAME", "HOLDER", "EXPIRES IN", "NODES"}}
		if watched {
			t[0] = append(t[0], "SEEN FOR")
		}
		for _, l := range d.Locks {
			row := []string{
				cli.Printable(l.Name), cli.HolderCell(l.Holder), formatRemaining(&l.Remaining), fmt.Sprintf("%d of %d", l.Nodes, len(d.Nodes)),
			}
			if l.Seen != nil {
				row = append(row, time.Duration(*l.Seen).Round(time.Second).String())
			}
			t = append(t, row)
		}
		text.WriteString(t.String() + "\n")
	}
	if len(d.Uncertain) > 0 {
		t := cli.Table{{"MAY BE HELD"}}
		for _, name := range d.Uncertain {
			t = append(t, []string{cli.Printable(name)})
		}
		text.WriteString(t.String() + "\n")
	}
	var causes cli.Causes
	for _, n := range d.Nodes {
		if n.Unreadable > 0 {
			causes.Add(n.Node, fmt.Sprintf("the Redis user cannot read %s, so locks may be missing", cli.Plural(n.Unreadable, "key")))
		}
		causes.Add(n.Node, cmp.Or(n.Error, n.absence, n.quarantine))
	}
	fmt.Fprintf(&text, "Found %s.", cli.Plural(len(d.Locks), "held lock"))
	if !d.Complete {
		text.WriteString(" Locks may be missing: too many nodes have failed or are in quarantine.")
	}
	return text.String() + "\n" + causes.String()
}
