package judge

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Answering holds the parameters of a run that [TrueAnswers] and [PromptAnswers] need. Both invariants also need the nodes'
// own records ([experiment.Changed]).
type Answering struct {
	_ struct{}

	// Nodes is the number of nodes. Votes is the number of votes that a lease needs. Default: a majority.
	Nodes, Votes int
	// Limit is the time within which a call must return, typically a few round trips. Timeout is how long a client waits
	// for a node's reply, or 0 if that is unknown.
	Limit, Timeout time.Duration
	// Late means that messages may take longer than Timeout without a fault. A client may then treat a healthy node as
	// unreachable, so [experiment.IsContended] answers are not checked.
	Late bool
	// Margin is how much longer or shorter a node may keep a key than the key's TTL, because of the error of the node's
	// clock.
	Margin time.Duration
	// Recovery is how long a client may take, after a fault, until it uses the node's replies again. Recovery includes any
	// quarantine after a restart.
	Recovery time.Duration
}

// TrueAnswers holds if refused calls that try once ([experiment.Event].Once) got a correct answer:
//   - [experiment.IsHeld]: each node of a majority stored the same value at some time during the call, not necessarily at
//     the same time. For a call that acquires a permit, this must be true for every permit.
//   - [experiment.IsContended]: no value stayed on one majority during the whole call. Only nodes that were able to reply
//     count (see [PromptAnswers]), because the client could not read the other nodes. For a call that acquires a permit,
//     this must be true for at least one permit.
func TrueAnswers(a Answering) experiment.Invariant {
	return newInvariant("true-answers", `a single attempt fails with "held" or "contended" only if that is true`, a.judge(func(c finishedCall) string {
		majority := a.Nodes/2 + 1
		switch c.ended.Answer {
		case experiment.IsHeld:
			for _, key := range c.keys {
				if most := c.most(key, c.begun.At, c.ended.At, func(string, valuePeriod) bool { return true }); most < majority {
					return fmt.Sprintf("was told that the lock is held, but no value of %q was on more than %d of %d nodes", key, most, a.Nodes)
				}
			}
		case experiment.IsContended:
			if !a.Late && !slices.ContainsFunc(c.keys, func(key string) bool { return !c.isHeld(key, majority, c.begun.At, c.ended.At) }) {
				return "was told that no client has a majority, but one had a majority throughout"
			}
		}
		return ""
	}))
}

// PromptAnswers holds if a call that tries once ([experiment.Event].Once) returns within a few round trips after a majority
// of the nodes can determine its result. That is the case if the nodes of the majority are able to reply, and for all of
// that time
//   - either all of them have the same value, so that the lock is held,
//   - or none of them has a value from another call, and no client acquires the lock, so that it is free.
//
// A node is able to reply to a client if no fault has affected the node, the client or the link between them for the last
// [Answering].Recovery. For a call that acquires several locks, each lock must be free or held. For a call that acquires a
// permit, one permit must be free, or all must be held. Such a call may take three times as long, because it tries one
// permit, searches for free permits, and then tries those.
//
// A client's first two calls may take 50ms longer: the first call has to connect, and the round-trip times to the nodes are
// known only after the second.
//
// Only the period that begins with the call is checked, because the nodes may already have replied before a later period. A
// call for a job ([experiment.Event].Job) retries after a split vote, so later periods are checked for it too. It may first
// finish its backoff, which takes up to 250ms.
//
// Regardless of the nodes, a call that makes one attempt must return within four timeouts: it may try one node before the
// others, and may first wait for another call of its client that does the same. If that other call may be waiting for an
// unresponsive node, only this bound applies. Calls within a second of the end of a quarantine are not checked, because
// they may wait for the quarantine to expire.
func PromptAnswers(a Answering) experiment.Invariant {
	about := fmt.Sprintf("a single attempt returns within %v if the replies of a majority decide it", a.Limit)
	return newInvariant("prompt-answers", about, a.judge(func(c finishedCall) string {
		took, patience := c.ended.At-c.begun.At, a.Limit
		if c.begun.Kind == experiment.PermitInvoked {
			patience *= 3
		}
		if c.begun.Lease <= 2 {
			patience += firstCallAllowance
		}
		if !c.begun.Once || took <= patience {
			return ""
		}
		votes, from := max(a.Nodes/2+1, a.Votes), c.begun.At
		known := c.known(votes, from, from+patience)
		if known == "" && c.begun.Job {
			patience += maxSplitVoteBackoff
			for _, from = range c.changes(c.ended.At - patience) {
				if known = c.known(votes, from, from+patience); known != "" {
					break
				}
			}
		}
		if known == "" || c.isBehindOthers() {
			return a.overdue(c)
		}
		return fmt.Sprintf("took %v, although for %v, starting at %v, a majority could have replied that %s", took, patience, from, known)
	}))
}

// overdue describes the violation if a call that makes one attempt took longer than several timeouts.
func (a Answering) overdue(c finishedCall) string {
	took, one := c.ended.At-c.begun.At, c.begun.Kind == experiment.AcquireInvoked && !c.begun.Job
	if !one || a.Timeout == 0 || took <= 4*a.Timeout+a.Limit || c.outages.hit(c.begun.Client, "", c.begun.At, c.ended.At) {
		return ""
	}
	return fmt.Sprintf("took %v, though no node may take longer than %v", took, a.Timeout)
}

const firstCallAllowance = 50 * time.Millisecond

// maxSplitVoteBackoff is the longest backoff of a call for a job after a split vote.
const maxSplitVoteBackoff = 250 * time.Millisecond

// A finishedCall is a call that has returned, with the values that the nodes stored during the call.
type finishedCall struct {
	states
	outages      faultTimes
	nodes        []string
	begun, ended event
	keys         []string                // the locks for which it has asked
	all          map[event]event         // the starts of all calls so far, by client, lease and kind
	ends         map[event]time.Duration // of those that have ended
}

// judge returns a check that finds a violation in each call for which describe returns a text.
func (a Answering) judge(describe func(finishedCall) string) func(history, reporter) {
	return func(h history, report reporter) {
		var (
			begun = make(map[event]event)
			c     = finishedCall{states: statesOf(h, a.Margin), outages: outagesOf(h, a.Recovery), all: begun, ends: make(map[event]time.Duration)}
		)
		for i := range a.Nodes {
			c.nodes = append(c.nodes, experiment.NodeName(i))
		}
		start := func(kind experiment.Kind, client string, lease int) event {
			return begun[event{Kind: kind, Client: client, Lease: lease}]
		}
		for _, e := range h {
			c.ended, c.keys = e, nil
			switch e.Kind {
			case experiment.AcquireInvoked, experiment.PermitInvoked, experiment.AllInvoked:
				begun[event{Kind: e.Kind, Client: e.Client, Lease: e.Lease}] = e
				continue
			case experiment.Acquired, experiment.Refused:
				c.begun = start(experiment.AcquireInvoked, e.Client, e.Lease)
				c.ends[c.begun] = e.At
				c.keys = []string{e.Name}
			case experiment.PermitEnded:
				c.begun = start(experiment.PermitInvoked, e.Client, e.Lease)
				for slot := range c.begun.Count {
					c.keys = append(c.keys, experiment.PermitName(c.begun.Name, slot))
				}
			case experiment.AllEnded:
				c.begun = start(experiment.AllInvoked, e.Client, e.Lease)
				for i := range e.Count {
					c.keys = append(c.keys, start(experiment.AcquireInvoked, e.Client, e.Lease+i).Name)
				}
			default:
				continue
			}
			if text := describe(c); text != "" {
				report(e.At, fmt.Sprintf("%v for %q %s", e.ID(), c.keys, text), c.begun, e)
			}
		}
	}
}

// known describes the state of the locks (held or free) on which the given number of nodes agreed between from and to. The
// result is empty if they did not agree.
func (c finishedCall) known(votes int, from, to time.Duration) string {
	var free, held []string
	for _, key := range c.keys {
		switch {
		case c.isHeld(key, votes, from, to):
			held = append(held, key)
		case c.isFree(key, votes, from, to):
			free = append(free, key)
		}
	}
	enough := len(free)+len(held) == len(c.keys)
	if c.begun.Kind == experiment.PermitInvoked {
		enough = len(free) > 0 || len(held) == len(c.keys)
	}
	if !enough {
		return ""
	}
	return fmt.Sprintf("%q are held and %q free", held, free)
}

// isHeld reports whether that many nodes that were able to answer had the same value from from to to.
func (c finishedCall) isHeld(key string, votes int, from, to time.Duration) bool {
	return votes <= c.most(key, from, to, func(node string, one valuePeriod) bool {
		return one.from <= from && one.least >= to && c.couldReply(node, from, to)
	})
}

// isFree reports whether that many nodes that were able to answer had no value but those of the call, and nobody had a majority.
func (c finishedCall) isFree(key string, votes int, from, to time.Duration) bool {
	free := 0
	for _, node := range c.nodes {
		others := slices.ContainsFunc(c.during(key, node, from, to), func(one valuePeriod) bool {
			return one.from < c.begun.At || !strings.HasSuffix(one.value, "."+c.begun.Client)
		})
		if !others && c.couldReply(node, from, to) {
			free++
		}
	}
	return free >= votes && c.most(key, from, to, func(string, valuePeriod) bool { return true }) <= len(c.nodes)/2
}

// couldReply reports whether the node was able to answer the client from from to to.
func (c finishedCall) couldReply(node string, from, to time.Duration) bool {
	return !c.outages.hit(c.begun.Client, node, from, to)
}

// isBehindOthers reports whether an earlier call of the client for the same lock was under way when this one began, and may wait
// for a node that was not able to answer.
func (c finishedCall) isBehindOthers() bool {
	for _, other := range c.all {
		end, ended := c.ends[other]
		if other.Client != c.begun.Client || other.Name != c.begun.Name || other.At >= c.begun.At || ended && end < c.begun.At {
			continue
		}
		if slices.ContainsFunc(c.nodes, func(node string) bool { return !c.couldReply(node, other.At, c.begun.At) }) {
			return true
		}
	}
	return false
}

// changes returns the times from the start of the call to last after which a majority may know more than before.
func (c finishedCall) changes(last time.Duration) []time.Duration {
	var times []time.Duration
	add := func(at time.Duration) {
		if at >= c.begun.At && at < last {
			times = append(times, at+1)
		}
	}
	for _, o := range c.outages {
		add(o.to)
	}
	for _, key := range c.keys {
		for _, node := range c.nodes {
			for _, one := range c.during(key, node, c.begun.At, last) {
				add(one.from)
				add(one.most)
			}
		}
	}
	return times
}
