package redlock

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/plurality"
	"github.com/quorumlock/quorumlock/quorum"
)

// ownVotes collects what the nodes store under one holder label. The nodes can have different values with the same label,
// because a node may have missed a takeover. ownVotes does no I/O and reads no clock.
type ownVotes struct {
	holder string
	// label has a vote of each node that has replied: yes if the node's value has the label.
	label quorum.Tally
	// replied[i] is true if node i has replied.
	replied []bool
	// onOpenNodes has the values with the label that nodes outside of quarantine have replied with.
	onOpenNodes []string
	// values[i] is the value on node i. It is empty if the node has not replied, or has no value with the label.
	values []string
	// left is the longest remaining TTL of values, which bounds how long the lease can last.
	left time.Duration
	// pending is the number of nodes that have neither replied nor failed.
	pending int
}

func newOwnVotes(nodes int, holder string) *ownVotes {
	return &ownVotes{
		holder: holder, label: quorum.Tally{Size: nodes, Need: quorum.Majority(nodes)},
		replied: make([]bool, nodes), values: make([]string, nodes), pending: nodes,
	}
}

// add counts a node's answer to an Inspect.
func (v *ownVotes) add(node int, reply quorum.Answer) {
	v.pending--
	if !reply.Answered() {
		return
	}
	isOwn := reply.Verdict == quorum.Other && holderOf(reply.Holder) == v.holder
	v.label.Vote(isOwn)
	v.replied[node] = true
	if isOwn {
		v.values[node], v.left = reply.Holder, max(v.left, reply.Remaining)
	}
	if isOwn && (reply.Guard == nil || reply.Guard.Open) {
		v.onOpenNodes = append(v.onOpenNodes, reply.Holder)
	}
}

// labelKnown reports whether the replies decide if a majority has the label.
func (v *ownVotes) labelKnown() bool { return v.label.Outcome() != quorum.Undecided }

// valueKnown reports whether the replies also decide if a single value with the label has a majority.
func (v *ownVotes) valueKnown() bool {
	_, nodes := v.mostCommon()
	return v.labelKnown() && (nodes >= v.label.Need || nodes+v.pending < v.label.Need)
}

// mostCommon returns the value that the most nodes have replied with, and the number of these nodes.
func (v *ownVotes) mostCommon() (value string, nodes int) {
	return plurality.Of(v.values, func(value string) (string, bool) { return value, value != "" })
}

// likelyValues returns values, with the most common value as a guess for each node that has not replied. It prefers the values
// of open nodes, which are not stale. A guess is no vote, but it is safe for a takeover: if it is wrong, that node refuses.
func (v *ownVotes) likelyValues() []string {
	guess, nodes := plurality.Of(v.onOpenNodes, func(value string) (string, bool) { return value, true })
	if nodes == 0 {
		guess, _ = v.mostCommon()
	}
	values := slices.Clone(v.values)
	for i, replied := range v.replied {
		if !replied {
			values[i] = guess
		}
	}
	return values
}

// haveAnySlotMark reports whether all values with the label were acquired with [WithAnySlot].
func (v *ownVotes) haveAnySlotMark() bool {
	return !slices.ContainsFunc(v.values, func(value string) bool { return value != "" && !hasAnySlotMark(value) })
}

// found reports whether a majority of the nodes holds the lock under the caller's label.
func (s search) found() bool { return s.err == nil && s.own.label.Outcome() == quorum.Reached }
