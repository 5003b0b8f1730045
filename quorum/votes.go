package quorum

import (
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/plurality"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// An Outcome is the result of the votes counted so far.
type Outcome uint8

const (
	// Undecided means that missing votes can still change the result.
	Undecided Outcome = Outcome(rules.Undecided)
	// Reached means that enough nodes said yes. No later vote changes that.
	Reached Outcome = Outcome(rules.Reached)
	// Missed means that too many nodes said no. No later vote changes that.
	Missed Outcome = Outcome(rules.Missed)
)

// String returns the outcome's name in lower case.
func (o Outcome) String() string {
	return nameOf(o, []string{Undecided: "undecided", Reached: "reached", Missed: "missed"})
}

// Majority returns the size of the smallest majority of n nodes, n/2+1: any two majorities share a node.
func Majority(n int) int { return rules.Majority(n) }

// A Tally counts the yes and no votes of Size nodes on one question, of which Need must say yes. It does no I/O and
// reads no clock. Its zero value, with no nodes and no need, is Reached.
//
// Invariants: 0 <= Yes, 0 <= No, Yes+No <= Size, as long as each node votes once.
type Tally struct {
	Size, Need int
	Yes, No    int
}

// Vote counts one node's vote and returns the outcome so far.
func (t *Tally) Vote(yes bool) Outcome { return Outcome((*rules.Tally)(t).Vote(yes)) }

// Outcome returns the result of the votes so far.
func (t Tally) Outcome() Outcome { return Outcome(rules.Tally(t).Outcome()) }

// ValidUntil returns the instant until which at least need of the promises hold, which is the need-th largest promise. A
// promise is the instant until which a node certainly keeps the key, or [clock.Never] for a node that has promised nothing.
// With fewer than need promises the result is Never.
//
// Because need is at least a majority, every other majority includes one of these nodes, so no other client can acquire the
// lock before the result. If all requests are sent at the same time, this is the published Redlock formula, TTL - elapsed -
// drift (https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/).
func ValidUntil(promises []clock.Instant, need int) clock.Instant {
	return rules.ValidUntil(promises, need)
}

// Standing returns the number of promises that hold at now.
func Standing(promises []clock.Instant, now clock.Instant) int {
	n := 0
	for _, until := range promises {
		if now.Before(until) {
			n++
		}
	}
	return n
}

// votes is the default voteCounter of a round. It does no I/O and reads no clock.
type votes struct {
	// mine is a tally with a yes vote for each node that holds the claim's value.
	mine Tally
	// answered is a tally with a yes vote for each node that replied and is not in quarantine.
	answered Tally
	// others holds the replies of the nodes that have a different value.
	others []Answer
	// refused holds the indexes of the nodes whose replies are in others.
	refused []int
	// quarantined holds the remaining quarantine of each node that replied Quarantined.
	quarantined []time.Duration
	// late counts the nodes that received the request after its NotAfter.
	late   int
	failed failures
	// candidate is the claim being acquired. Its outvote method is called once, as soon as a quorum is out of reach.
	// candidate is nil in other kinds of round.
	candidate *Claim
}

func newVotes(size, need int) *votes {
	return &votes{
		mine:     Tally{Size: size, Need: need},
		answered: Tally{Size: size, Need: need},
	}
}

// count implements voteCounter.
func (v *votes) count(x vote) (decided bool, then func()) {
	v.add(x.node, x.answer)
	if v.candidate != nil && v.mine.Outcome() == Missed {
		then, v.candidate = v.candidate.outvote, nil
	}
	return v.done(), then
}

// add counts the answer of the node with this index. Each node votes once.
func (v *votes) add(node int, ans Answer) {
	v.mine.Vote(rules.Verdict(ans.Verdict).Holds())
	v.answered.Vote(ans.Answered() && ans.Verdict != Quarantined)
	switch ans.Verdict {
	case Quarantined:
		v.quarantined = append(v.quarantined, ans.Remaining)
		v.failed.add(v.mine.Size, node, ans.Err)
	case Other:
		v.others = append(v.others, ans)
		v.refused = append(v.refused, node)
	case Late:
		v.late++
	case Failed:
		v.failed.add(v.mine.Size, node, ans.Err)
	}
}

// done reports whether the remaining votes can no longer change the result. A success is final as soon as the quorum is
// reached. A failure is final once its reason is known too: whether enough nodes replied, and whether another value has a
// majority.
func (v *votes) done() bool {
	switch v.mine.Outcome() {
	case Reached:
		return true
	case Missed:
		return v.answered.Outcome() == Missed || v.holderKnown()
	}
	return false
}

// upkeepPatience is the limit of a round on a value that was granted earlier; see decision.awaitPatiently. Once such a round has
// failed, it does not matter which competing value has a majority.
func (v *votes) upkeepPatience() liveness.Patience {
	if v.mine.Outcome() == Missed && v.answered.Outcome() == Reached {
		return liveness.ReplyNotNeeded
	}
	return liveness.UntilDeadline
}

// holderKnown reports whether enough nodes have replied, and the remaining votes cannot change whether another value has a
// majority.
func (v *votes) holderKnown() bool {
	if v.answered.Outcome() != Reached {
		return false
	}
	_, most := v.rival()
	return most >= Majority(v.mine.Size) || !rules.MayHaveMajority(most, v.mine.Size-v.mine.Yes-v.mine.No, v.mine.Size)
}

// failure returns the error for a round that has finished without a quorum.
func (v *votes) failure() *MissError {
	e := &MissError{
		Reason:     Split,
		RetryAfter: v.retryAfter(),
		Size:       v.answered.Size,
		Need:       v.answered.Need,
		Late:       v.late,
		Denied:     v.denied() - v.late,
		Nodes:      v.failed.list(),
		Readers:    slices.ContainsFunc(v.others, func(ans Answer) bool { return ans.Holder == SharedValue }),
	}
	if v.answered.Outcome() != Reached {
		e.Reason = v.failed.reason(v.answered)
		if opens, known := v.opensIn(); known {
			e.Reason, e.RetryAfter = InQuarantine, opens
		}
	} else if holder, n := v.rival(); n >= Majority(v.mine.Size) {
		e.Reason, e.Holder = Held, holder
	} else if v.mine.Yes+len(v.quarantined) >= v.mine.Need {
		e.Contended = len(v.others) > 0
		opens, _ := QuarantineEnd(v.quarantined, v.mine.Need-v.mine.Yes)
		e.Reason, e.RetryAfter = InQuarantine, min(e.RetryAfter, opens)
	}
	if e.Cause() == Split {
		e.Suspect, e.Suspects = v.suspects(e.Contended)
	}
	return e
}

// upkeepFailure is failure for a round on a value that was granted earlier. Such a round does not compete for a free lock, so
// it cannot end in a split vote.
func (v *votes) upkeepFailure() *MissError {
	e := v.failure()
	e.Contended, e.Holder, e.Suspect, e.Suspects = false, "", "", nil
	return e
}

// suspects returns the competing values that would have a majority if all nodes without a vote held them, too. first is the
// suspect that the most nodes hold. If every is true, all competing values count: once they have stayed, the end of a
// quarantine helps as much as their expiry, and the caller should learn of the quarantine instead of retrying.
func (v *votes) suspects(every bool) (first string, all []string) {
	unknown := v.answered.Size - v.answered.Yes
	for _, ans := range v.others {
		holders := plurality.Count(v.others, ans.Holder, otherValue)
		if (every || rules.MayHaveMajority(holders, unknown, v.mine.Size)) && !slices.Contains(all, ans.Holder) {
			all = append(all, ans.Holder)
		}
	}
	if len(all) > 0 {
		first, _ = v.rival()
	}
	return first, all
}

// opensIn returns the time until enough nodes have left quarantine for a quorum. It returns false if the quarantined nodes
// would not be enough.
func (v *votes) opensIn() (time.Duration, bool) {
	missing := v.answered.Need - (v.answered.Size - v.answered.No) // assumes that every outstanding node will reply
	return QuarantineEnd(v.quarantined, missing)
}

// lists reports whether the node may have added the caller to its wait list, which is possible if it refused or failed to
// reply.
func (v *votes) lists(node int) bool {
	return slices.Contains(v.refused, node) || v.failed != nil && v.failed[node] != nil
}

// rival returns the competing value that the most nodes hold, and the number of those nodes.
func (v *votes) rival() (value string, nodes int) {
	first, nodes := plurality.Of(v.others, otherValue)
	return first.Holder, nodes
}

// otherValue returns the value that a node holds, if its reply is Other.
func otherValue(ans Answer) (string, bool) { return ans.Holder, ans.Verdict == Other }

// firstOthers returns the number of nodes that answered with a competing value to a request that was sent only once.
func (v *votes) firstOthers() (nodes int) {
	for _, ans := range v.others {
		if !ans.Resent {
			nodes++
		}
	}
	return nodes
}

// retryAfter returns the time until the key will have expired on enough nodes for a quorum. Nodes that granted count as
// free now, because the attempt is being undone. Nodes that did not reply count as never free.
func (v *votes) retryAfter() time.Duration {
	if v.answered.Yes < v.mine.Need {
		return NoExpiry
	}
	left := make([]time.Duration, v.answered.Yes)
	for i, ans := range v.others {
		left[i] = ans.Remaining
	}
	slices.Sort(left)
	return left[v.mine.Need-1]
}

// denied is the number of nodes whose reply says that they do not hold the claim's value.
func (v *votes) denied() int { return v.answered.Yes - v.mine.Yes }

// failures holds each node's error, indexed by node, with nil for nodes that did not fail. The slice itself is nil until a
// node fails.
type failures []*NodeError

// add records the error of a node. size is the total number of nodes.
func (f *failures) add(size, node int, why error) {
	if *f == nil {
		*f = make(failures, size)
	}
	(*f)[node] = nodeError("", why)
}

// reason explains why too few nodes replied. It returns [Busy] if a quorum would have been possible without the ErrBusy
// failures, which are this process's fault, and [NoQuorum] otherwise.
func (f failures) reason(answered Tally) MissReason {
	for _, e := range f {
		if e != nil && errors.Is(e.Err, ErrBusy) {
			answered.No--
		}
	}
	if answered.Outcome() == Missed {
		return NoQuorum
	}
	return Busy
}

// list returns the non-nil errors in node order.
func (f failures) list() []*NodeError {
	return slices.DeleteFunc(slices.Clone(f), func(e *NodeError) bool { return e == nil })
}
