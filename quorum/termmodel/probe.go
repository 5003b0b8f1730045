package termmodel

// This file models the probe, with which a term can outlast the reconnection of a replica.

// A probe is a write that the guard script makes after a replica has attached. The zero value means that there is none.
type probe struct {
	written bool
	// acks counts the links whose acknowledgement verifies the probe. It still counts a link that has left, because INFO
	// may go on listing that link.
	acks uint8
}

// A link is what a primary knows about the connection of a replica.
type link struct {
	// isNew is true if the link has attached after the primary's counters were stored.
	isNew bool
	// acked is true once the link has acknowledged the probe.
	acked bool
}

// reconnection adds the calls of the guard script that do not begin a term on the primary at a, although a replica has attached.
func (m *model) reconnection(s *state, a address) {
	switch v := s.at(a); {
	case !v.term.probe.written:
		m.add(s, step{text: "$server is greeted and writes a probe", server: a}).at(a).term.probe.written = true
	case m.verified(v.term.probe):
		t := m.add(s, step{text: "$server finds that a majority has stayed attached", server: a, event: TermOutlastsReconnection})
		m.record(t, a, false)
	}
}

// acknowledgeProbe adds the acknowledgement of a probe by the replica at a. A real replica must apply all earlier writes first.
// The model leaves that out, because the rules do not rely on it.
func (m *model) acknowledgeProbe(s *state, a address) {
	v := s.at(a)
	p := s.at(v.source).term.probe
	if !p.written || m.verified(p) || v.link.acked || !m.verifies(v.link) {
		return
	}
	t := m.add(s, step{text: "$server acknowledges the probe of $other", server: a, other: v.source})
	t.at(a).link.acked = true
	t.at(v.source).term.probe.acks++
}

// countAttachment records that a replica or a backup has attached to the primary at p.
func (m *model) countAttachment(s *state, p address, counter changes) {
	s.change(p, counter)
	if !m.probeSurvivesAttachment() {
		s.at(p).term.probe = probe{}
	}
}

// normalizeLinks forgets what is known about links unless a probe can use it.
func (m *model) normalizeLinks(s *state) {
	for a := address(1); a <= m.servers; a++ {
		switch v := s.at(a); {
		case v.source == 0 || !m.mayProbe(s.at(v.source)):
			v.link = link{}
		case !s.at(v.source).term.probe.written:
			v.link.acked = false
		}
	}
}
