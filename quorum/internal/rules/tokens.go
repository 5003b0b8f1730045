package rules

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/plurality"
)

const (
	// MaxToken is greater than every fencing token.
	MaxToken = 1 << 53
	// MaxTokenLead is the most by which a node lets a client's proposal for a token exceed the node's time.
	MaxTokenLead = time.Second
)

// A Counter is the fencing counter that one node has returned for a claim, or 0.
type Counter struct {
	Value uint64
	// Held is true if the node certainly still has the claim's value. Otherwise the node may have forgotten the counter, or have
	// issued it to the next holder.
	Held bool
}

// SettleToken returns the candidate for a claim's fencing token: the greatest of the counters, which has one element per node,
// and at least atLeast. The candidate is settled if a majority has exactly that counter while it holds the claim's value. Any later
// claim needs a vote from one of those nodes, and so gets a greater counter. Otherwise the client must ask the nodes to raise their
// counters to the candidate, and try again. The candidate 0 means that the nodes do not support tokens.
func SettleToken(counters []Counter, atLeast uint64) (token uint64, settled bool) {
	token = max(greatest(counters), atLeast)
	nodes := 0
	for _, c := range counters {
		if c.Value == token && c.Held {
			nodes++
		}
	}
	return token, token == 0 || nodes >= Majority(len(counters))
}

// LeastNewToken returns atLeast for a claim that is resumed without its token. counters must have been read from a majority, so
// that the greatest of them is at least the last token issued for the key. As in a grant, the client's proposal is capped by the
// nodes' time, because a proposal from the far future would exhaust the tokens of every key.
func LeastNewToken(counters []Counter, proposal uint64, nodeTime time.Duration) uint64 {
	return max(greatest(counters)+1, min(proposal, tokenCeiling(nodeTime)))
}

// LatestToken returns the counter on which a majority agrees while it holds the value, or 0. Every earlier token of the value was
// on a majority too, and counters do not decrease, so the result is at least as great. agree is the greatest number of nodes that
// have the same counter.
func LatestToken(counters []Counter) (token uint64, agree int) {
	common, agree := plurality.Of(counters, func(c Counter) (uint64, bool) { return c.Value, c.Held })
	if agree < Majority(len(counters)) {
		return 0, agree
	}
	return common.Value, agree
}

func greatest(counters []Counter) (value uint64) {
	for _, c := range counters {
		value = max(value, c.Value)
	}
	return value
}

// tokenCeiling returns the greatest proposal that a node accepts at this time since 1970. Counters are in microseconds.
func tokenCeiling(nodeTime time.Duration) uint64 {
	return min(uint64(max(nodeTime+MaxTokenLead, 0)/time.Microsecond), MaxToken-1)
}
