package termmodel

// This file models what clients do: greetings, batches, WAIT and confirmations.

// guard adds the calls of the guard script on the primary at a.
func (m *model) guard(s *state, a address) {
	// INFO may list a replica that has left, and a replica may have data long before its first acknowledgement. So both
	// outcomes are always possible. So is a new term in place of a canary, which is all that released clients know.
	m.greet(s, a, false)
	if m.mayWriteCanary(s.at(a)) {
		m.reconnection(s, a)
	}
	if m.mayWorkAlone(s, a) {
		m.greet(s, a, true)
	}
	if k := s.at(a).data().marker; m.Flaw == UncheckedBeat && k.run != 0 && k.beat != allStarted {
		k.beat = allStarted
		m.add(s, step{text: "a proxy delivers an update of the beat to $server", server: a}).at(a).setMarker(k)
	}
}

func (m *model) greet(s *state, a address, alone bool) {
	begins := m.needsNewTerm(s.at(a))
	text := "$server is greeted and continues its term"
	switch {
	case begins && alone:
		text = "$server is greeted and begins a term, working alone"
	case begins:
		text = "$server is greeted and begins a term"
	case alone:
		text = "$server is greeted and continues its term, working alone"
	}
	t := m.add(s, step{text: text, server: a})
	if begins {
		t.at(a).term = term{outlasts: s.valid}
	}
	m.record(t, a, alone)
}

// record stores the present values of INFO on the primary at a, which makes all its links old.
func (m *model) record(s *state, a address, alone bool) {
	v := s.at(a)
	v.term.changed, v.term.canary, v.term.wasAlone = 0, canary{}, v.term.wasAlone || alone
	v.setMarker(m.marker(a, v.replID, alone))
}

// batches adds the batches that c can send to the primary at a.
func (m *model) batches(s *state, c client, a address) {
	v := s.at(a)
	d := v.data()
	if d.holder == c {
		t := m.add(s, step{text: "$client releases on $server", client: c, server: a, cost: budget{batches: 1}})
		t.valid &^= c.lease() | c.pending()
		t.at(a).write(data{marker: d.marker})
	}
	m.promise(s, c, a, d.marker.alone)
	if v.term.wasAlone && !d.marker.alone {
		m.promise(s, c, a, true)
	}
}

// promise executes an acquire or a renewal, for which c gives up its earlier request. alone is what the greeting of the
// connection said. If a quarantine or another client's key is in the way, time passes until that is over.
func (m *model) promise(s *state, c client, a address, alone bool) {
	v := s.at(a)
	d := v.data()
	r := request{server: a, offset: v.offset + 1, missing: m.acknowledgements(alone), alone: alone, changed: v.term.changed}
	renews := m.mayRenew(s, c, d)
	if v.term.canary.written && m.countsDuringCanary(renews) {
		r.changed = 0 // the connection was greeted under the counters of the canary
	}
	if !m.termContinues(s, &r) {
		return
	}
	r.event = eventOf(v, &r, renews)
	expired := c.pending()
	if !renews {
		expired |= v.term.outlasts
	}
	if d.holder != c {
		expired |= d.outlasts
	}
	t := m.add(s, step{text: describePromise(v, c, renews), client: c, server: a, cost: budget{batches: 1}})
	t.eachSet(func(p *promises) { *p &^= expired })
	t.valid |= c.pending()
	t.at(a).write(data{c, d.outlasts&^expired | c.pending(), d.marker})
	*t.requestOf(c) = r
}

func describePromise(v *server, c client, renews bool) string {
	d := v.data()
	switch {
	case renews && d.holder == c:
		return "$client renews on $server"
	case renews:
		return "$client renews on $server, where an unconfirmed write has restored its key"
	case v.term.outlasts != 0:
		return "the quarantine of $server ends, and $client acquires there"
	case d.holder != c && d.outlasts != 0:
		return "the key expires on $server, and $client acquires there"
	}
	return "$client acquires on $server"
}

// confirm adds the confirmation of the request of c, which may come at any time after WAIT has returned.
func (m *model) confirm(s *state, c client) {
	r := s.requestOf(c)
	if !m.confirmable(s, r, r.missing) {
		return
	}
	t := m.add(s, step{text: "$server confirms, and $client holds the lock", client: c, server: r.server, event: r.event})
	t.grantLease(c)
	v := t.at(r.server)
	if k := v.data().marker; k.run != 0 {
		k.beat = allStarted
		v.setMarker(k)
	}
}

// grantLease makes the pending promise of c its lease.
func (s *state) grantLease(c client) {
	s.eachSet(func(p *promises) {
		*p &^= c.lease()
		if *p&c.pending() != 0 {
			*p ^= c.pending() | c.lease()
		}
	})
}

// eventOf returns what the confirmation of r by v would achieve.
func eventOf(v *server, r *request, renews bool) Event {
	switch {
	case renews && v.term.canary.written:
		return RenewalDuringProbe
	case renews && v.term.outlasts != 0:
		return RenewalInQuarantine
	case renews:
		return noEvent
	case r.alone:
		return GrantByLoneHeir
	case v.term.wasAlone:
		return GrantAfterRejoin
	case r.server != 1:
		return GrantAfterFailover
	}
	return noEvent
}
