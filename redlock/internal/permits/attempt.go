package permits

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// A Choice is what one attempt of a call needs in order to choose among the permits.
type Choice struct {
	*waiting.Call
	// Acquire makes one attempt on the lock with this key. list becomes [quorum.Terms.List].
	Acquire func(ctx context.Context, key string, list *quorum.List) (*quorum.Claim, error)
	// Holders is set to the lock value of each permit's holder if all permits are taken.
	Holders []string
}

// Claim makes one attempt to acquire any of the permits.
//
// A new call first tries the permit that is most likely to be free. A waiting call first tries permit 0, because a refusal
// puts it on the waiter list of permit 0, which all permits share. If the first permit is refused, the call scans for free
// permits. Joining the list before the scan ensures that no release is missed: a release either notifies the call or has
// finished before the scan. A call that was notified of a release takes the same steps, so it is back on the list if another
// client gets the permit first.
//
// If a scan finds several free permits, the next calls in the queue try these permits first, without scanning again.
func (p *Set) Claim(ctx context.Context, c *Choice) (*quorum.Claim, error) {
	waits := c.Try.Waiter != nil
	if waits {
		if slot, found := p.reserveFree(); found {
			claim, err := c.Acquire(ctx, p.Keys[slot], p.ListOf(slot))
			if p.unreserve(slot); refusalOf(err) == nil {
				c.MoreFree = true // more permits may have been released since the scan
				return claim, err
			}
			p.setFree(nil) // the last scan is out of date
		}
	}
	slot, found := 0, true
	if !waits {
		slot, found = p.reserveAny(p.Clock.Now())
	}
	var refusal *quorum.MissError
	if found {
		claim, err := c.Acquire(ctx, p.Keys[slot], p.ListOf(slot))
		if !waits {
			p.unreserve(slot)
		}
		if refusal = refusalOf(err); refusal == nil {
			c.MoreFree = true // without a scan, assume that more permits are free
			return claim, err
		}
	}
	if waits && !refusal.Unlisted {
		p.Queues.Enlisted(c.Call)
	}
	return p.claimFree(ctx, c, refusal)
}

// refusalOf returns err as a MissError if another client holds the permit or competes for it, so that trying a different
// permit may help. It returns nil for success and for all other errors, which would affect every permit.
func refusalOf(err error) *quorum.MissError {
	failure, isFailure := errors.AsType[*quorum.MissError](err)
	if isFailure && (failure.Cause() == quorum.Held || failure.Cause() == quorum.Split) {
		return failure
	}
	return nil
}

// maxTries is the maximum number of free permits that claimScanned tries to acquire after one scan.
const maxTries = 3

// claimFree scans for free permits, and tries to acquire one of them. refusal is the error from the permit that the call
// tried first, or nil. If the scan found free permits but other clients competed for them, the error is a split vote, which
// makes a waiting call retry soon.
func (p *Set) claimFree(ctx context.Context, c *Choice, refusal *quorum.MissError) (*quorum.Claim, error) {
	scan, err := p.peek(ctx, c, refusal)
	if err != nil {
		return nil, err
	}
	claim, err := p.claimScanned(ctx, c, scan)
	// A call that does not wait gets no second attempt, so it must not rely on one node's view: scan all nodes.
	if claim == nil && err == nil && c.Try.Waiter == nil {
		replies, err := p.Engine.LookAtAll(ctx, p.Keys, c.Params.Timeout)
		if err != nil {
			return nil, err
		}
		p.recordReplies(scan, replies)
		scan.allNodes = true
		if claim, err = p.claimScanned(ctx, c, scan); err != nil {
			return nil, err
		}
	}
	if claim != nil || err != nil {
		return claim, err
	}
	if len(scan.free) == 0 && !(scan.reserved && c.Try.Waiter == nil) {
		c.MoreFree, c.Holders = false, scan.holders
		return nil, scan.held
	}
	return nil, p.splitVote(scan.refusals)
}

// claimScanned tries up to maxTries of the permits that scan found free, until it acquires one. It returns nil, nil if all
// of them are refused.
func (p *Set) claimScanned(ctx context.Context, c *Choice, scan *scanResult) (*quorum.Claim, error) {
	free := scan.free
	c.MoreFree = len(free) > 1
	p.setFree(nil)
	for i, slot := range free[:min(len(free), maxTries)] {
		if !p.reserve(slot) {
			continue // another call of this Locker is already trying this permit
		}
		claim, err := c.Acquire(ctx, p.Keys[slot], p.ListOf(slot))
		p.unreserve(slot)
		refusal := refusalOf(err)
		if refusal == nil {
			p.setFree(free[i+1:])
			return claim, err
		}
		scan.refusals = append(scan.refusals, refusal)
		if refusal.Cause() == quorum.Held && !refusal.AtHome { // the permit is held, but the scanned node lacks its key
			scan.free = slices.DeleteFunc(slices.Clone(scan.free), func(other int) bool { return other == slot })
			scan.markTaken(slot, refusal.Holder, refusal.RetryAfter)
			if c.Try.Waiter == nil && !scan.allNodes {
				break // claimFree scans all nodes next
			}
		}
	}
	return nil, nil
}

// failure returns the error for an attempt that failed for the reason why.
func (p *Set) failure(why quorum.MissReason) *quorum.MissError {
	return &quorum.MissError{Reason: why, RetryAfter: quorum.NoExpiry, Size: p.Engine.Size(), Need: p.Engine.Need()}
}

// splitVote returns the error for an attempt that got none of the permits that appeared to be free. It keeps what the
// refusals of the individual permits say about possible holders, about readers, and about nodes in quarantine.
func (p *Set) splitVote(refusals []*quorum.MissError) *quorum.MissError {
	split := p.failure(quorum.Split)
	for _, refusal := range refusals {
		split.Suspects = append(split.Suspects, refusal.Suspects...)
		split.Readers = split.Readers || refusal.Readers
		if refusal.Contended {
			split.Reason, split.Contended, split.RetryAfter, split.Nodes = quorum.InQuarantine, true, refusal.RetryAfter, refusal.Nodes
		}
	}
	return split
}

// A scanResult is the result of reading the keys of all permits from the nodes.
type scanResult struct {
	// free lists the slots that appear to be free, in random order. Slots whose key is on a minority of the nodes come last.
	free []int
	// refusals has the errors of the permits that the attempt has tried.
	refusals []*quorum.MissError
	// holders[slot] is the lock value of the permit's holder, or empty if the permit appears to be free.
	holders []string
	// allNodes is true if the scan read all nodes instead of one.
	allNodes bool
	// reserved is true if a free permit was left out of free because another call of this Locker is trying to acquire it.
	reserved bool
	// held is the error to return if no permit is free. It describes the permit that expires first.
	held *quorum.MissError
}

// markTaken records that holder has the permit, which expires after left.
func (s *scanResult) markTaken(slot int, holder string, left time.Duration) {
	s.holders[slot] = holder
	if s.held.Holder == "" || left < s.held.RetryAfter {
		s.held.Holder, s.held.RetryAfter = holder, left
	}
	s.held.Readers = s.held.Readers || holder == quorum.SharedValue
}

// peek scans the permits on a single node. refusal is the error from the permit that the call tried first, or nil.
func (p *Set) peek(ctx context.Context, c *Choice, refusal *quorum.MissError) (*scanResult, error) {
	engine := p.Engine
	replies, err := engine.Look(ctx, p.scanned, c.Params.Timeout)
	for tries := 1; errors.Is(err, quorum.ErrBusy) && tries < waiting.TriesWhileBusy; tries++ {
		replies, err = engine.Look(ctx, p.scanned, c.Params.Timeout)
	}
	switch {
	case err == nil:
	case ctx.Err() != nil || errors.Is(err, quorum.ErrClosed):
		return nil, err
	case errors.Is(err, quorum.ErrBusy):
		return nil, p.failure(quorum.Busy)
	default:
		return nil, p.failure(quorum.NoQuorum) // no node has replied
	}
	scan := &scanResult{held: p.failure(quorum.Held)}
	p.recordReplies(scan, replies)
	if refusal != nil { // keep whether a single node refused, and whether the call is on its waiter list
		scan.held.AtHome, scan.held.Unlisted = refusal.AtHome, refusal.Unlisted
		scan.refusals = append(scan.refusals, refusal)
	}
	if len(scan.free) == 0 {
		p.checkPermitCount(replies)
	}
	return scan, nil
}

// recordReplies replaces the contents of scan with replies, which has one entry per permit.
func (p *Set) recordReplies(scan *scanResult, replies []quorum.Answer) {
	scan.reserved, scan.free, scan.holders, scan.held.Holder, scan.held.RetryAfter = false, nil, make([]string, p.N), "", quorum.NoExpiry
	var doubtful []int
	for slot, reply := range replies[:p.N] {
		switch {
		case reply.Verdict != quorum.Free:
			scan.markTaken(slot, reply.Holder, reply.Remaining)
		case p.isReserved(slot):
			scan.reserved = true
		case reply.Holder != "":
			doubtful = append(doubtful, slot)
		default:
			scan.free = append(scan.free, slot)
		}
	}
	p.Queues.Shuffle(scan.free)
	p.Queues.Shuffle(doubtful)
	scan.free = append(scan.free, doubtful...)
	if scan.reserved && scan.held.RetryAfter == quorum.NoExpiry {
		scan.held.RetryAfter = 0
	}
}

// checkPermitCount calls Differs if a permit numbered N or higher is held. Its holder then uses more permits than this call.
func (p *Set) checkPermitCount(replies []quorum.Answer) {
	if i := slices.IndexFunc(replies[p.N:], func(reply quorum.Answer) bool { return reply.Verdict == quorum.Other }); i >= 0 {
		p.Differs(p.N+i, replies[p.N+i].Holder)
	}
}
