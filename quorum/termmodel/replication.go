package termmodel

// This file models Redis: replication, and the faults of servers.

// replicate adds the steps of the replica at a that are not faults.
func (m *model) replicate(s *state, a address) {
	v := s.at(a)
	if v.source == 0 {
		for p := address(1); p <= m.servers; p++ {
			if s.at(p).primary {
				m.attach(s, a, p)
			}
		}
		return
	}
	m.acknowledgeCanary(s, a)
	if v.offset < s.at(v.source).offset {
		t := m.add(s, step{text: "$server applies the next write of $other", server: a, other: v.source})
		t.at(a).write(s.at(v.source).stream[v.offset+1])
		t.acknowledge(v.source, v.offset+1, v.offset+1)
	}
}

// attach connects the replica at a to the primary at p. A full synchronization is always possible, because the backlog
// may have overflowed.
func (m *model) attach(s *state, a, p address) {
	if s.at(p).continues(s.at(a).replID, s.at(a).offset) {
		t := m.add(s, step{text: "$server attaches to $other with a partial synchronization", server: a, other: p})
		t.at(a).replID, t.at(a).source, t.at(a).link = s.at(p).replID, p, link{isNew: true}
		m.countAttachment(t, p, partialSyncChanged)
		t.acknowledge(p, 0, s.at(a).offset)
	}
	t := m.add(s, step{text: "$server attaches to $other with a full synchronization", server: a, other: p})
	t.at(a).load(s.at(p).snapshot())
	t.at(a).source, t.at(a).link = p, link{isNew: true}
	m.countAttachment(t, p, fullSyncChanged)
	t.acknowledge(p, 0, s.at(p).offset)
}

// continues reports whether v, as a primary, accepts a PSYNC with the replication ID and offset.
func (v *server) continues(id replID, offset uint8) bool {
	known := id == v.replID || id == v.replID2 && offset < v.secondOffset
	return known && v.first <= offset && offset <= v.offset
}

// acknowledge records that a replica of p has sent an acknowledgement for a range of offsets. WAIT may see it at any
// later time, whatever has become of the replica. A replica that attaches again counts again, as with a half-open link.
func (s *state) acknowledge(p address, from, to uint8) {
	for i := range s.requests {
		if r := &s.requests[i]; r.server == p && r.missing > 0 && from <= r.offset && r.offset <= to {
			r.missing--
		}
	}
}

// change records that a field in the INFO of the server at a has changed.
func (s *state) change(a address, field changes) {
	s.at(a).term.changed |= field
	for i := range s.requests {
		if r := &s.requests[i]; r.server == a {
			r.changed |= field
		}
	}
}

func (s *state) hasReplicas(p address) bool {
	for i := range s.servers {
		if s.servers[i].source == p {
			return true
		}
	}
	return false
}

// faults adds the faults that can strike the server at a.
func (m *model) faults(s *state, a address) {
	v := s.at(a)
	if m.Kinds&Promote != 0 && !v.primary {
		m.addFault(s, "$server is promoted", a).at(a).promote()
	}
	if m.Kinds&Demote != 0 && v.primary {
		m.addFault(s, "$server is demoted", a).demote(a)
	}
	if m.Kinds&Demote != 0 && v.source != 0 {
		m.addFault(s, "$server loses its link to the primary", a).at(a).source = 0
	}
	if m.Kinds&Snapshot != 0 {
		m.addFault(s, "$server saves a snapshot", a).file = v.snapshot()
	}
	m.restarts(s, a)
	if m.Kinds&Replace != 0 {
		t := m.addFault(s, "$server is replaced by an empty standby", a)
		t.restart(a, snapshot{replID: freshID})
		t.eachCopy(func(d *data) {
			if d.marker.run != 0 {
				d.marker.beat |= a.bit()
			}
		})
	}
	if v.primary {
		m.primaryFaults(s, a)
	}
}

func (m *model) primaryFaults(s *state, a address) {
	d := s.at(a).data()
	evict := func(text string, rest data) {
		if m.Kinds&Evict != 0 && rest != d {
			t := m.addFault(s, text, a)
			t.at(a).write(rest)
			t.change(a, evictedChanged)
		}
	}
	evict("$server evicts the lock", data{marker: d.marker})
	evict("$server evicts the marker", data{holder: d.holder, outlasts: d.outlasts})

	if m.Kinds&Snapshot != 0 {
		t := m.addFault(s, "a backup attaches to $server, and saves a snapshot", a)
		t.file = s.at(a).snapshot()
		m.countAttachment(t, a, fullSyncChanged)
	}
	if m.Kinds&FreeBacklog != 0 && !s.hasReplicas(a) {
		t := m.addFault(s, "$server frees its backlog", a)
		v := t.at(a)
		clear(v.stream[:v.offset])
		v.replID, v.replID2, v.secondOffset, v.first = freshID, 0, 0, v.offset
		t.change(a, replIDChanged)
	}
}

func (m *model) restarts(s *state, a address) {
	from := func(f snapshot, asReplica, asPrimary string) {
		if m.Kinds&RestartAsReplica != 0 {
			m.addFault(s, asReplica, a).restart(a, f)
		}
		if m.Kinds&RestartAsPrimary != 0 {
			t := m.addFault(s, asPrimary, a)
			t.restart(a, f)
			t.at(a).promote() // Redis 7 takes master_replid2 from the file, as a promotion does
		}
	}
	from(snapshot{replID: freshID}, "$server restarts empty, as a replica", "$server restarts empty, as a primary")
	from(s.at(a).snapshot(), "$server restarts with its data, as a replica", "$server restarts with its data, as a primary")
	if s.file.replID != 0 {
		from(s.file, "$server restarts from the snapshot, as a replica", "$server restarts from the snapshot, as a primary")
	}
}

func (v *server) promote() {
	if v.replID != freshID { // an empty server that was just started has no earlier history
		v.replID2, v.secondOffset = v.replID, v.offset+1
	}
	v.primary, v.source, v.replID = true, 0, freshID
	v.term = term{changed: replIDChanged}
}

// demote makes the server at a a replica that is not attached. Its own replicas are disconnected, and its requests fail.
func (s *state) demote(a address) {
	v := s.at(a)
	v.primary, v.replID2, v.secondOffset, v.term = false, 0, 0, term{}
	for i := range s.servers {
		if s.servers[i].source == a {
			s.servers[i].source = 0
		}
	}
	for c := client(1); c <= 2; c++ {
		if s.requestOf(c).server == a {
			s.valid &^= c.pending()
		}
	}
}

// restart replaces the process at a by a new one, which loads f and is a replica.
func (s *state) restart(a address, f snapshot) {
	s.demote(a)
	s.at(a).load(f)
	s.eachCopy(func(d *data) {
		d.marker.beat &^= a.bit()
		if d.marker.run == a {
			d.marker.run = exited
		}
	})
}
