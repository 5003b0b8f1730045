package inspect

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock"
)

// permitStatuses returns the status of every possible permit of the lock, indexed by slot. Each permit is a separate lock,
// so only reading all of them shows whether any is held. If the first permit's status is unknown, permitStatuses closes the
// nodes that have failed, because a hung node would cost a second in every further batch.
func permitStatuses(ctx context.Context, v connect.View, name string) ([]redlock.Status, []error) {
	names := make([]string, redlock.MaxPermits)
	for slot := range names {
		names[slot] = redlock.PermitName(name, slot)
	}
	// Read permit 0 on its own first, so that only this one call has to wait for the connections to the nodes.
	found, errs := statusesOf(ctx, v, names[:1], true)
	for i, node := range found[0].Nodes {
		if errs[0] != nil && node.Err != nil && whyNoLock(node) == "" {
			// This relies on redisnode.Node, which fails requests at once after Close. The quorum.Node interface does not
			// guarantee that behavior.
			_ = v.Nodes[i].Close()
		}
	}
	for some := range slices.Chunk(names[1:], statusBatchSize) {
		others, more := statusesOf(ctx, v, some, false)
		found, errs = append(found, others...), append(errs, more...)
	}
	return found, errs
}

// A PermitsDocument is the output of redlock status --permits --json.
type PermitsDocument struct {
	Name    string           `json:"name"`
	Held    int              `json:"held"`
	Permits []PermitDocument `json:"permits"`

	// limit is the value of --permits, or 0 without that flag.
	limit int
	// causes names the nodes that have failed.
	causes string
}

// A PermitDocument is the state of one permit of a lock.
type PermitDocument struct {
	Slot      int         `json:"slot"`
	Name      string      `json:"name"`
	Verdict   verdict     `json:"verdict"`
	Holder    string      `json:"holder,omitempty"`
	Remaining *cli.Millis `json:"remaining_ms,omitempty"`
}

// newPermitsDocument lists every permit whose slot is below limit, and the permits with higher slots that are or may be
// held. It leaves out an unknown permit above 0 that no node stores, because all of them are unknown during an outage. limit may
// be nil.
func newPermitsDocument(name string, found []redlock.Status, errs []error, limit *int) PermitsDocument {
	d := PermitsDocument{Name: name, Permits: []PermitDocument{}}
	if limit != nil {
		d.limit = *limit
	}
	for slot, status := range found {
		s := newStatusDocument(status, errs[slot])
		if s.Verdict == VerdictHeld {
			d.Held++
		} else if mayBeHeld := s.Verdict == verdictUnknown && (s.votes > 0 || slot == 0); !mayBeHeld && slot >= d.limit {
			continue
		}
		d.Permits = append(d.Permits, PermitDocument{slot, redlock.PermitName(name, slot), s.Verdict, s.Holder, s.Remaining})
	}
	return d
}

// isKnown reports whether, for every listed permit, enough nodes replied to decide whether it is held.
func (d PermitsDocument) isKnown() bool { return countPermits(d.Permits, verdictUnknown) == 0 }

// isConclusive reports whether the verdicts of all listed permits are conclusive.
func (d PermitsDocument) isConclusive() bool {
	return !slices.ContainsFunc(d.Permits, func(p PermitDocument) bool { return !p.Verdict.isConclusive() })
}

func countPermits(permits []PermitDocument, v verdict) (count int) {
	for _, p := range permits {
		if p.Verdict == v {
			count++
		}
	}
	return count
}

// String returns a line for each permit, and how many are held.
func (d PermitsDocument) String() string {
	t := cli.Table{{"SLOT", "STATE", "HOLDER", "EXPIRES IN"}}
	for _, p := range d.Permits {
		row := []string{strconv.Itoa(p.Slot), string(p.Verdict)}
		if p.Verdict == VerdictHeld {
			row = append(row, cli.HolderCell(p.Holder), formatRemaining(p.Remaining))
		}
		t = append(t, row)
	}
	text := fmt.Sprintf("%d of the %d permits of %q are held.", d.Held, d.limit, cli.Redact(d.Name))
	if last := d.Permits[len(d.Permits)-1].Slot; d.limit == 0 {
		text = fmt.Sprintf("Held permits of %q: %d.", cli.Redact(d.Name), d.Held)
	} else if last >= d.limit {
		text = fmt.Sprintf("%d permits of %q are held. A client uses a larger number than %d: at least %d.", d.Held, cli.Redact(d.Name), d.limit, last+1)
	}
	if !d.isKnown() {
		text += " More may be held: too many nodes have failed or are in quarantine to tell."
	}
	return fmt.Sprintf("%s\n%s\n%s", t, text, d.causes)
}
