package doctor

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
)

// This file has the rules about the trial lock, and about the permissions of the lock's user on the node's own server.

// IsReply reports whether err is an error reply of a server, and not a failure to reach it.
func IsReply(err error) bool {
	var reply interface{ RedisError() }
	node, is := errors.AsType[*quorum.NodeError](err)
	return is && node.Code != "" || errors.As(err, &reply)
}

// A Prospect is what a node's guard state says about a trial lock there.
type Prospect struct {
	// Objects is true if the node has not replied, or has refused the request for its state.
	Objects bool
	// MayGrant and MayRenew are false if the node is known to grant, or to renew, no lock.
	MayGrant, MayRenew bool
}

// Prospects returns the Prospect of each of size nodes, and how many may grant a lock. states is empty without the restart guard.
func Prospects(states []quorum.NodeGuard, size int) (prospects []Prospect, granting int) {
	if len(states) == 0 {
		return slices.Repeat([]Prospect{{MayGrant: true, MayRenew: true}}, size), size
	}
	for _, g := range Guards(states) {
		p := Prospect{MayGrant: g.MayGrant(), MayRenew: true}
		if err := cmp.Or(g.Err, g.Refusal); err != nil {
			node, is := errors.AsType[*quorum.NodeError](err)
			lacksReplicas := is && (node.Code == "REPLICAS" || node.Code == "LAG")
			p = Prospect{Objects: true, MayRenew: IsReply(err) && !lacksReplicas}
		}
		if prospects = append(prospects, p); p.MayGrant {
			granting++
		}
	}
	return prospects, granting
}

// failureKind returns the words that introduce the error of a node.
func failureKind(err error) string {
	if IsReply(err) {
		return "replies with an error: "
	}
	return "unavailable: "
}

const lookUpReply = "the server is running: look up its reply in docs/reference/errors.md, and read its log"

// isExplained reports whether a rule for groups has found why the node fails, so that takesPart need not report it again.
func (s nodeFacts) isExplained() bool {
	return len(onGroup(canConfirm)(s)) > 0 || len(onGroup(hasDistinctReplicas)(s)) > 0 && s.lacksReplicas()
}

func takesPart(s nodeFacts) []Finding {
	const risk = "the node grants no locks, so fewer failures are tolerated"
	switch err := s.failed(); {
	case err == nil || s.isExplained():
		return nil
	case s.Plain.Answered():
		found, fix := s.explain(err, "grant the Redis user the missing permission")
		return finding(Fault, "rights", "cannot issue fencing tokens: "+found+s.lacking(),
			"the node grants no locks with fencing tokens", fix+", or use WithoutToken")
	case IsReply(err):
		found, fix := s.explain(err, lookUpReply)
		return finding(Fault, "silent", failureKind(err)+found+s.lacking(), risk, fix)
	default:
		found, fix := s.explain(err, "check that the server is running, and check its address")
		return finding(Fault, "silent", failureKind(err)+found, risk, fix)
	}
}

// explain splits a node's error into the Found and Fix texts of a finding. fix is the error's own advice. If the error has
// none, fix is the default text given in usual.
func (s nodeFacts) explain(err error, usual string) (found, fix string) {
	found = strings.TrimPrefix(err.Error(), "node "+s.Node+": ")
	if node, is := errors.AsType[*quorum.NodeError](err); is && node.Advice != "" {
		return strings.TrimSuffix(found, " ("+node.Advice+")"), node.Advice
	}
	return found, usual
}

// lacks says which of the commands and keys that locks need a server refuses, or returns "".
func lacks(server survey.Server) string {
	var parts []string
	if len(server.Denied) > 0 {
		parts = append(parts, "the Redis user lacks "+strings.Join(server.Denied, " "))
	}
	if len(server.Unknown) > 0 {
		parts = append(parts, "these commands are renamed or disabled: "+strings.Join(server.Unknown, ", "))
	}
	return strings.Join(parts, ", and ")
}

// lacking returns what the node's own server lacks, as the end of a text. An error inside a script does not name the command.
func (s nodeFacts) lacking() string {
	if missing := lacks(s.Survey.Primary); missing != "" {
		return "; " + missing
	}
	return ""
}

// excuseDeniedName notes whether a node has denied access to key, the default key of the trial lock. That is no failure of the
// node, so if the Redis user lacks nothing else, the node counts as one that could not be tried.
func (x *observations) excuseDeniedName(key string) {
	isOfKey := func(rule string) bool { return strings.HasSuffix(rule, key) }
	for i := range x.nodes {
		n := &x.nodes[i]
		missing := n.Survey.Primary
		refusal, is := errors.AsType[*quorum.NodeError](n.Tried.Err)
		if x.IsNamed || !is || refusal.Code != "NOPERM" || !slices.ContainsFunc(missing.Denied, isOfKey) {
			continue
		}
		x.deniedName = true
		if len(missing.Unknown) == 0 && len(slices.DeleteFunc(slices.Clone(missing.Denied), isOfKey)) == 0 {
			n.Tried, n.Survey.RenewErr, n.Survey.ReleaseErr = quorum.Answer{Verdict: quorum.Free}, nil, nil
		}
	}
}

// asksForName reports that the trial lock needs another name.
func (x observations) asksForName() []Finding {
	if !x.deniedName {
		return nil
	}
	return finding(Warning, "test-name", "the Redis user may not use the name of the test lock, "+x.Name,
		"problems may be overlooked: acquiring, renewing and releasing a lock were not tried",
		"pass a name that the user may lock to WithCheckName, such as jobs:check if your locks begin with jobs:")
}

// triesFreeLock notes a trial that has found its lock taken, or that excuseDeniedName has excused.
func triesFreeLock(s nodeFacts) []Finding {
	if s.Tried.Verdict == quorum.Other {
		return unchecked("renewals and releases, because the test lock is held")
	}
	if s.Tried.Verdict == quorum.Free {
		return unchecked("whether locks work, because the name of the test lock is denied")
	}
	return nil
}

// lacksOtherRights reports whether the trial has passed, but only because it does not need everything that clients do. For example,
// an observer neither ends a quarantine nor records a term.
func (s nodeFacts) lacksOtherRights() bool {
	isUnexplained := s.failed() == nil && s.guard.Err == nil && s.Survey.RenewErr == nil && s.Survey.ReleaseErr == nil
	isNeeded := func(missing []string) bool {
		return slices.ContainsFunc(missing, func(rule string) bool { return rule != "+info" && rule != "INFO" }) // other rules report INFO
	}
	return isUnexplained && s.Tried.Verdict != quorum.Free && (isNeeded(s.Survey.Primary.Denied) || isNeeded(s.Survey.Primary.Unknown))
}

// trials reports the nodes that grant a lock, but cannot do all that follows.
func (x observations) trials() (found []Finding) {
	renewals := x.severityOf(func(s nodeFacts) bool { return s.Survey.RenewErr != nil })
	releases := x.severityOf(func(s nodeFacts) bool { return s.Survey.ReleaseErr != nil })
	terms := x.severityOf(func(s nodeFacts) bool { return s.Replicated && s.lacksOtherRights() })
	for i := range x.nodes {
		s := x.nodeFacts(i)
		for _, f := range slices.Concat(renews(s, renewals), releasesLock(s, releases), hasOtherRights(s, terms)) {
			f.Node = s.Node
			found = append(found, f)
		}
	}
	return found
}

// severityOf returns the severity of a failure of some nodes. It is a fault only if the other nodes are no quorum, because clients
// notice nothing otherwise.
func (x observations) severityOf(fails func(nodeFacts) bool) Severity {
	working := 0
	for i := range x.nodes {
		if s := x.nodeFacts(i); s.failed() == nil && !fails(s) {
			working++
		}
	}
	if working < x.need {
		return Fault
	}
	return Warning
}

func renews(s nodeFacts, severity Severity) []Finding {
	if s.Survey.RenewErr == nil {
		return nil
	}
	found, fix := s.explain(s.Survey.RenewErr, lookUpReply)
	return finding(severity, "renewal", "grants a lock, but cannot renew it: "+found+s.lacking(),
		"unless a majority of the nodes renews, every lock is lost when its TTL ends", fix)
}

func releasesLock(s nodeFacts, severity Severity) []Finding {
	if s.Survey.ReleaseErr == nil {
		return nil
	}
	found, fix := s.explain(s.Survey.ReleaseErr, lookUpReply)
	return finding(severity, "release", "grants a lock, but cannot release it: "+found+s.lacking(),
		"unless a majority of the nodes releases, every lock stays until its TTL ends", fix)
}

// hasOtherRights uses onGroups as the severity for a replicated group, where each client needs all rights to record the term.
func hasOtherRights(s nodeFacts, onGroups Severity) []Finding {
	const fix = "grant the missing permissions, and keep the commands under their own names"
	switch {
	case !s.lacksOtherRights():
		return nil
	case s.Replicated:
		return finding(onGroups, "rights", lacks(s.Survey.Primary), "the group grants and renews no locks for clients that take locks", fix)
	}
	return finding(Warning, "rights", lacks(s.Survey.Primary), "the node stops granting locks, at the latest after its next restart", fix)
}
