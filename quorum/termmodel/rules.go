package termmodel

import (
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
)

// This file holds the rules under test: the decisions of the guard script and of the confirm script, which it restates, and those
// of the client, for which it calls package grouprules.

// endsTerm reports whether the changes since a greeting end the term. alone says whether the server worked alone at
// that greeting.
func (m *model) endsTerm(changed changes, alone bool) bool {
	if alone {
		changed &^= syncsChanged
	}
	if m.Flaw == FullSyncIgnored {
		changed &^= fullSyncChanged
	}
	if m.Flaw == PartialSyncIgnored {
		changed &^= partialSyncChanged
	}
	if m.Flaw == EvictionIgnored {
		changed &^= evictedChanged
	}
	return changed != 0
}

// needsNewTerm reports whether the guard script begins a term, and with it a quarantine, unless a canary is verified.
func (m *model) needsNewTerm(v *server) bool {
	k := v.data().marker
	return k.replID != v.replID || m.endsTerm(v.term.changed, k.alone)
}

// mayWriteCanary reports whether the guard script may write a canary instead of beginning a term: only the counters of
// attachments have changed.
func (m *model) mayWriteCanary(v *server) bool {
	covered := syncsChanged
	if m.Flaw == ProbeCoversEviction {
		covered |= evictedChanged
	}
	return m.needsNewTerm(v) && v.data().marker.replID == v.replID && v.term.changed&^covered == 0
}

// verifies reports whether an acknowledgement of the canary counts if it arrives on l.
func (m *model) verifies(l link) bool { return !l.isNew || m.Flaw == NewLinkVerifies }

// verified reports whether p shows that a majority has stayed attached.
func (m *model) verified(p canary) bool {
	return p.acks >= uint8(m.servers/2) || m.Flaw == ListedLinkVerifies
}

// canarySurvivesAttachment reports whether a canary still counts after a further link has attached.
func (m *model) canarySurvivesAttachment() bool { return m.Flaw == StaleProbe }

// The operations that make promises.
var (
	acquire = &quorum.Op{Kind: quorum.Acquire, Guard: new(quorum.Guard)}
	renewal = &quorum.Op{Kind: quorum.Extend, Guard: new(quorum.Guard)}
)

// counts reports whether the client counts the answer to op, given the term checks around it and the number of acknowledgements
// that WAIT has missed.
func (m *model) counts(op *quorum.Op, before, after quorum.Term, alone bool, missing uint8) bool {
	needed := int(m.acknowledgements(alone))
	check := func(t quorum.Term) grouprules.Check {
		return grouprules.Check{Term: t, Needed: needed, Online: m.Replicas, Members: m.Replicas}
	}
	plan := grouprules.Plan{}.With(op, 0, check(before))
	confirmation := grouprules.Confirmation{Acknowledged: needed - int(missing), After: check(after)}
	action, _ := grouprules.Judge(plan, check(before), &confirmation, m.Replicas).Apply(op, grouprules.Executed, grouprules.History{})
	return action == grouprules.Count || action == grouprules.CountInOrder
}

// countsDuringCanary reports whether a promise can be confirmed if it was sent while a canary was pending.
func (m *model) countsDuringCanary(renews bool) bool {
	op, pending := acquire, quorum.Term{Pending: quorum.TermReconnection}
	if renews {
		op = renewal
	}
	return m.counts(op, pending, pending, false, 0) || m.Flaw == GrantDuringProbe
}

// mayWorkAlone reports whether the guard script lets the primary at a work alone, provided that INFO lists no replica
// that has acknowledged anything.
func (m *model) mayWorkAlone(s *state, a address) bool {
	if m.Flaw == AnyPrimaryAlone && !s.hasReplicas(a) {
		return true
	}
	v := s.at(a)
	k := v.data().marker
	if k.run == a || k.run == 0 {
		return k.alone || m.Flaw == AloneAgain && v.term.wasAlone
	}
	return m.inherits(k, v.replID2, k.beat&a.bit() != 0)
}

// inherits reports whether a primary is the heir of the other process that wrote its marker k.
func (m *model) inherits(k marker, replID2 replID, startedBeforeBeat bool) bool {
	return (m.Replicas == 1 || m.Flaw == HeirOfLargerGroup) &&
		(!k.alone || m.Flaw == HeirOfLonePrimary) &&
		(replID2 != 0 && replID2 == k.replID || m.Flaw == NoReplIDTest) &&
		(startedBeforeBeat || m.Flaw == NoStartTimeTest)
}

// acknowledgements returns the argument of WAIT.
func (m *model) acknowledgements(alone bool) uint8 {
	if alone || m.Flaw == NoWait {
		return 0
	}
	return uint8(grouprules.Needed(m.Replicas))
}

// termContinues reports whether the confirm script succeeds for r.
func (m *model) termContinues(s *state, r *request) bool {
	v := s.at(r.server)
	k := v.data().marker
	return k.replID == v.replID && !m.endsTerm(r.changed, r.alone) && (k.alone == r.alone || m.Flaw == AloneNotRechecked)
}

// confirmable reports whether r is confirmed if its WAIT returns now, with that many acknowledgements missing.
func (m *model) confirmable(s *state, r *request, missing uint8) bool {
	var before, after quorum.Term
	if m.Flaw != CheckBeforeWait && !m.termContinues(s, r) {
		after.ID = "another term"
	}
	return m.counts(acquire, before, after, r.alone, missing)
}

// mayRenew reports whether a server may confirm a renewal of c during quarantine.
func (m *model) mayRenew(s *state, c client, d data) bool {
	return s.valid&c.lease() != 0 || m.Flaw == RenewalWithoutLease && d.holder == c
}

// marker returns the marker that the guard script writes. Where nobody can inherit, only the replication ID matters.
func (m *model) marker(a address, id replID, alone bool) marker {
	if m.Replicas > 1 && m.Flaw != HeirOfLargerGroup {
		return marker{replID: id, alone: alone}
	}
	return marker{run: a, replID: id, alone: alone, beat: allStarted}
}
