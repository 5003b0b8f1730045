package rules

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Healing decides, during one extension or takeover, whether to restore the key on the nodes that lack it. That is allowed only
// after a majority has confirmed the value in this same round, which proves that no other client has held the lock in between.
// Without that proof, a heal would be a new acquire under an old value and an old token.
type Healing struct {
	holders Tally
	resumes bool
}

// NewHealing returns the Healing of a round on n nodes. resumes is true for the extension with which a client resumes a value.
func NewHealing(n int, resumes bool) Healing {
	return Healing{holders: Tally{Size: n, Need: Majority(n)}, resumes: resumes}
}

// Count counts a node's reply to the round's own request; the reply to a heal is never counted. lacks is true if the node is to
// be healed once proof is Reached. A client that resumes heals no node, because the previous owner may be releasing the key.
func (h *Healing) Count(v Verdict) (lacks bool, proof Outcome) {
	return v == Free && !h.resumes, h.holders.Vote(v.Holds())
}

// HealDeadline returns the deadline of a heal that is sent now, which is never later than the claim's expiry. ok is false if the
// claim has expired, so that no heal may be sent.
func HealDeadline(now, validUntil clock.Instant, timeout time.Duration) (notAfter clock.Instant, ok bool) {
	return min(now.Add(timeout), validUntil), now.Before(validUntil)
}
