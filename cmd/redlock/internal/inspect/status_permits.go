package inspect

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// permitStatuses returns the status of every possible permit of the lock, indexed by slot. Each permit is a separate lock,
// so only reading all of them shows whether any is held. nodes must be the nodes of locker. permitStatuses closes each node
// that fails on the first permit, because a hung node would cost a second in every further batch.
func permitStatuses(ctx context.Context, locker *redlock.Locker, nodes []quorum.Node, name string) ([]redlock.Status, []error) {
	names := make([]string, redlock.MaxPermits)
	for slot := range names {
		names[slot] = redlock.PermitName(name, slot)
	}
	// Read permit 0 on its own first, so that only this one call has to wait for the connections to the nodes.
	found, errs := statusesOf(ctx, locker, names[:1])
	for i, node := range found[0].Nodes {
		if node.Err != nil && whyNoLock(node) == "" {
			// This relies on redisnode.Node, which fails requests at once after Close. The quorum.Node interface does not
			// guarantee that behavior.
			_ = nodes[i].Close()
		}
	}
	for some := range slices.Chunk(names[1:], statusBatchSize) {
		others, more := statusesOf(ctx, locker, some)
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
	// known is true if, for every listed permit, enough nodes replied to decide whether it is held.
	known bool
}

// A PermitDocument is the state of one permit of a lock.
type PermitDocument struct {
	Slot      int         `json:"slot"`
	Name      string      `json:"name"`
	Verdict   verdict     `json:"verdict"`
	Holder    string      `json:"holder,omitempty"`
	Remaining *cli.Millis `json:"remaining_ms,omitempty"`
}

// newPermitsDocument lists every permit whose slot is below limit, and the held permits with higher slots. limit may be nil.
func newPermitsDocument(name string, found []redlock.Status, errs []error, limit *int) PermitsDocument {
	d := PermitsDocument{Name: name, Permits: []PermitDocument{}, known: true}
	if limit != nil {
		d.limit = *limit
	}
	for slot, status := range found {
		s := newStatusDocument(status, errs[slot])
		if s.Verdict == VerdictHeld {
			d.Held++
		} else if slot >= d.limit {
			continue
		}
		d.known = d.known && s.Verdict != verdictUnknown
		d.Permits = append(d.Permits, PermitDocument{slot, redlock.PermitName(name, slot), s.Verdict, s.Holder, s.Remaining})
	}
	return d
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
	if !d.known && d.limit > 0 {
		text += " More may be held: too many nodes have failed or are in quarantine to tell."
	}
	return fmt.Sprintf("%s\n%s\n", t, text)
}
