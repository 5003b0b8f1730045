package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// Recover takes over a lock that is held under the caller's own holder label. Unlike [Locker.Resume], it needs no ticket.
// Use it when an owner with a fixed name has restarted, or when several processes act for one owner, as in package gateway.
// Set the label with [WithHolder]. Every client that uses the same label can take the lock over, so callers that must
// exclude each other need different labels.
//
// The new lease has its own token. It lasts for a full TTL, or for the rest of the earlier lease if that is longer. Each
// node replaces the earlier lease in one step, so no other client can get the lock in between. Late requests for the earlier
// lease, such as a release, do not affect the new one.
//
// With [WithPermits] it takes over the permit that is held under the label, so that a worker gets its number back. If the
// label holds several permits, Recover takes the permit with the smallest number. [WithStillHeld] has no effect then, because a
// node in quarantine may have a permit that the label held earlier. If you know the permit, pass its [PermitName] instead.
//
// A process that still has the earlier lease notices at its next renewal, and may consider that lease valid until then. So
// make sure that the process has stopped its work.
//
// Errors: [ErrLost] if the lock is not held under this label: it may be free. [*HeldError] if another client holds it.
// [ErrNoQuorum] or the error of ctx, after which you can call Recover again; no other client gets the lock before the
// earlier lease would have expired. The ErrNoQuorum is a [*QuarantineError] if nodes in quarantine may have forgotten the
// lease, or may have a stale copy of it (see [WithStillHeld]). [*ConfigError], also if there is no label or an empty one. [ErrClosed].
func (l *Locker) Recover(ctx context.Context, name string, opts ...AcquireOption) (*Lease, error) {
	c, err := l.begin(ctx, name, opts)
	if err != nil {
		return nil, err
	}
	defer l.calls.Done()
	if err := c.cfg.checkTransfer(); err != nil {
		return nil, err
	}
	if !c.cfg.labelled || c.cfg.holder == "" {
		return nil, errNoHolder
	}
	slot, own, err := l.findAnyOwn(ctx, name, c.cfg)
	if err != nil {
		return nil, err
	}
	lock, searches := PermitName(name, slot), 1+slot/keysPerSearch
	if took := l.since(c.Started); took > time.Duration(searches)*l.cfg.nodeTimeout(c.cfg.ttl) {
		// This process has stalled. Meanwhile the owner may have given up on this call and acquired the lock again, and a
		// late takeover would replace that newer lease.
		return nil, fmt.Errorf("%w for %q: the nodes' replies were processed too late, %v after the call", ErrNoQuorum, name, took)
	}
	l.counters.attempts.Add(1)
	c.cfg.kind.pin(l, c, lock)
	params := l.claimParams(&c.Call, waiting.Try{}, c.list)
	params.StillHeld = params.StillHeld && c.cfg.permits == 1 // the caller asserts nothing about a permit that the search has chosen
	value := newValue(c.Holder, c.AnySlot && own.haveAnySlotMark())
	claim, err := l.engine.TakeOver(ctx, c.lock, own.likelyValues(), own.left, value, params)
	if err != nil {
		return nil, l.fromEngine(lock, err)
	}
	c.attempts++
	return l.startLease(ctx, c, claim, origin{how: byRecover})
}

// FindTicket returns a ticket for the lease on name that is held under the label holder (see [WithHolder]), and the longest
// time that the lease can still last unless it is extended. Like [Locker.Recover], it is for owners with a fixed name, but
// it does not change the lease: pass the ticket to [Locker.Resume]. Unlike [Locker.Status] it returns as soon as a majority
// of the nodes has replied with the same lease. That majority may include nodes in quarantine, so the lease and its time may be
// outdated; see [Locker.ConfirmTicket].
//
// Errors: [ErrLost] if the lock is not held under this label; [*HeldError] if another client holds it; [ErrNoQuorum], also
// if a failed Recover has left different leases of this label on the nodes (call Recover again to fix that), and as a
// [*QuarantineError] if nodes in quarantine may have forgotten the lease; [*ConfigError]; [ErrClosed]; the error of ctx.
func (l *Locker) FindTicket(ctx context.Context, name, holder string) (ticket string, left time.Duration, err error) {
	cfg, err := l.validateCall(ctx, name, []AcquireOption{WithHolder(holder)})
	if err != nil {
		return "", 0, err
	}
	if holder == "" {
		return "", 0, errNoHolder
	}
	s := l.searchOwn(ctx, name, cfg, (*ownVotes).valueKnown)
	if !s.found() {
		return "", 0, l.notOwn(ctx, cfg, s)
	}
	value, nodes := s.own.mostCommon()
	if nodes < s.own.label.Need {
		return "", 0, fmt.Errorf("%w for %q: the nodes store different leases with this holder label", ErrNoQuorum, name)
	}
	return newTicket(0, l.keyOf(name), value), s.own.left, nil
}

// errNoHolder rejects a call without an explicit holder label. An empty label would match the locks of other libraries, and
// the default label is shared by all callers in a process.
var errNoHolder = configError(errors.New("the holder's label is missing or empty: set it with WithHolder"))

// keysPerSearch is the number of permits that findAnyOwn reads in one batch.
const keysPerSearch = 128

// findAnyOwn searches the name's permits, and returns the lowest slot that is held under the caller's label. Explaining why a
// permit is not held under the label takes further round trips, so findAnyOwn does that only if it has found none.
func (l *Locker) findAnyOwn(ctx context.Context, name string, cfg *leaseConfig) (slot int, own *ownVotes, err error) {
	searches := make([]search, cfg.permits)
	for slot := range searches {
		searches[slot].name = PermitName(name, slot)
	}
	for batch := range slices.Chunk(searches, keysPerSearch) {
		l.engine.Together(ctx, len(batch), func(ctx context.Context, i int) {
			batch[i] = l.searchOwn(ctx, batch[i].name, cfg, (*ownVotes).labelKnown)
		})
		for _, s := range batch {
			if s.found() {
				return slot, s.own, nil
			}
			slot++
		}
	}
	for batch := range slices.Chunk(searches, keysPerSearch) {
		errs := make([]error, len(batch))
		l.engine.Together(ctx, len(batch), func(ctx context.Context, i int) { errs[i] = l.notOwn(ctx, cfg, batch[i]) })
		for _, failed := range errs {
			if searchRank(failed) > searchRank(err) {
				err = failed
			}
		}
	}
	return 0, nil, err
}

// searchRank ranks the errors of notOwn, so that findAnyOwn can report the least conclusive one. From lowest to highest:
// another client holds the permit; the permit may be free; too few nodes replied to know.
func searchRank(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, ErrHeld):
		return 1
	case errors.Is(err, ErrLost):
		return 2
	}
	return 3
}

// A search is what the nodes have replied when asked whether they hold a lock under the caller's label.
type search struct {
	name    string
	own     *ownVotes
	replies []quorum.NodeAnswer
	// err is the engine's error if the search was interrupted.
	err error
}

// searchOwn reads a lock from the nodes until enough returns true, or all have replied or failed.
func (l *Locker) searchOwn(ctx context.Context, name string, cfg *leaseConfig, enough func(*ownVotes) bool) search {
	own := newOwnVotes(l.engine.Size(), cfg.holder)
	replies, err := l.engine.InspectUntil(ctx, l.keyOf(name), l.cfg.nodeTimeout(cfg.ttl), func(node int, reply quorum.Answer) bool {
		own.add(node, reply)
		return enough(own)
	})
	return search{name: name, own: own, replies: replies, err: err}
}

// notOwn returns the error for a search that has not found the lock under the caller's label. It is an ErrLost or a HeldError
// only if the nodes prove that the caller does not hold the lock.
func (l *Locker) notOwn(ctx context.Context, cfg *leaseConfig, s search) error {
	name, replies := s.name, s.replies
	if s.err != nil {
		return l.fromEngine(name, s.err)
	}
	if noQuorum := noQuorumError(replies); noQuorum != nil {
		return noQuorumFor(name, noQuorum, "")
	}
	onlyOwn := func(value string) string {
		if holderOf(value) != cfg.holder {
			return ""
		}
		return cfg.holder
	}
	if err := l.engine.RuleOut(ctx, l.keyOf(name), l.cfg.nodeTimeout(cfg.ttl), replies, onlyOwn); err != nil {
		return l.fromEngine(name, err)
	}
	status := l.statusOf(name, replies)
	if !status.Held && mayHideHolder(replies) {
		if all, err := l.Status(ctx, name); err == nil && all.Holder != cfg.holder {
			status = all
		}
	}
	if status.Held {
		return &HeldError{Name: status.Name, Holder: status.Holder, Shared: status.Shared}
	}
	return fmt.Errorf("%w: %q is not held under this label", ErrLost, name)
}

// mayHideHolder reports whether some node has the key, and the search has ended before all nodes replied.
func mayHideHolder(replies []quorum.NodeAnswer) bool {
	return slices.ContainsFunc(replies, func(r quorum.NodeAnswer) bool { return r.Verdict == quorum.Other }) &&
		slices.ContainsFunc(replies, func(r quorum.NodeAnswer) bool { return !r.Answered() && r.Err == nil })
}
