package termmodel

// This file models the canary, with which a term can outlast the reconnection of a replica.

// A canary is a write that the guard script makes after a replica has attached. The zero value means that there is none.
type canary struct {
	written bool
	// acks counts the links whose acknowledgement verifies the canary. It still counts a link that has left, because INFO
	// may go on listing that link.
	acks uint8
}

// A link is what a primary knows about the connection of a replica.
type link struct {
	// isNew is true if the link has attached after the primary's counters were stored.
	isNew bool
	// acked is true once the link has acknowledged the canary.
	acked bool
}

// reconnection adds the calls of the guard script that do not begin a term on the primary at a, although a replica has attached.
func (m *model) reconnection(s *state, a address) {
	switch v := s.at(a); {
	case !v.term.canary.written:
		m.add(s, step{text: "$server is greeted and writes a canary", server: a}).at(a).term.canary.written = true
	case m.verified(v.term.canary):
		t := m.add(s, step{text: "$server finds that a majority has stayed attached", server: a, event: TermOutlastsReconnection})
		m.record(t, a, false)
	}
}

// acknowledgeCanary adds the acknowledgement of a canary by the replica at a. A real replica must apply all earlier writes first.
// The model leaves that out, because the rules do not rely on it.
func (m *model) acknowledgeCanary(s *state, a address) {
	v := s.at(a)
	p := s.at(v.source).term.canary
	if !p.written || m.verified(p) || v.link.acked || !m.verifies(v.link) {
		return
	}
	t := m.add(s, step{text: "$server acknowledges the canary of $other", server: a, other: v.source})
	t.at(a).link.acked = true
	t.at(v.source).term.canary.acks++
}

// countAttachment records that a replica or a backup has attached to the primary at p.
func (m *model) countAttachment(s *state, p address, counter changes) {
	s.change(p, counter)
	if !m.canarySurvivesAttachment() {
		s.at(p).term.canary = canary{}
	}
}

// normalizeLinks forgets what is known about links unless a canary can use it.
func (m *model) normalizeLinks(s *state) {
	for a := address(1); a <= m.servers; a++ {
		switch v := s.at(a); {
		case v.source == 0 || !m.mayWriteCanary(s.at(v.source)):
			v.link = link{}
		case !s.at(v.source).term.canary.written:
			v.link.acked = false
		}
	}
}
