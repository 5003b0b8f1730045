package termmodel

// normalize removes what cannot affect the future, so that more states with the same future are equal.
func (m *model) normalize(s *state) {
	m.normalizeRequests(s)
	m.normalizeLinks(s)
	servers := s.servers[:m.servers]
	s.trimBacklogs(servers)
	s.lowerOffsets(servers)

	// Replication IDs are only compared, so they are numbered in order of appearance.
	var names [freshID + 1]replID
	var last replID
	rename := func(id *replID) {
		if *id != 0 && names[*id] == 0 {
			last++
			names[*id] = last
		}
		*id = names[*id]
	}
	for i := range servers {
		v := &servers[i]
		v.term.changed, v.term.outlasts = m.relevant(v), v.term.outlasts&s.valid
		if m.mayWriteCanary(v) {
			v.term.changed = syncsChanged
		} else if v.term.changed != 0 {
			v.term = term{changed: replIDChanged} // the next greeting begins a term, whatever the cause
		}
		if v.secondOffset == 0 && v.data().marker.replID != v.replID2 {
			v.replID2 = 0 // it can neither serve a PSYNC nor make an heir
		}
		rename(&v.replID)
		rename(&v.replID2)
	}
	rename(&s.file.replID)
	s.eachCopy(func(d *data) {
		d.marker.replID = names[d.marker.replID]
		d.outlasts &= s.valid
		if d.outlasts == 0 && m.Flaw != RenewalWithoutLease {
			d.holder = 0
		}
	})
}

// relevant returns the changes of v if they end its term. Otherwise the next greeting only records them.
func (m *model) relevant(v *server) changes {
	if m.endsTerm(v.term.changed, v.data().marker.alone) {
		return v.term.changed
	}
	return 0
}

func (m *model) normalizeRequests(s *state) {
	for c := client(1); c <= 2; c++ {
		r := s.requestOf(c)
		if s.valid&c.pending() == 0 || !m.confirmable(s, r, 0) { // a request that would fail now would also fail later
			*r = request{}
			s.valid &^= c.pending()
		}
		r.changed = 0
		if r.missing == 0 {
			r.offset = 0
		}
	}
}

// trimBacklogs drops the writes that precede every offset from which a partial synchronization is possible.
func (s *state) trimBacklogs(servers []server) {
	earliest := uint8(maxStream)
	for i := range servers {
		v := &servers[i]
		usesID2 := false
		ask := func(id replID, offset uint8) {
			if id != 0 && v.continues(id, offset) {
				earliest = min(earliest, offset)
			}
			usesID2 = usesID2 || id == v.replID2 && offset < v.secondOffset
		}
		ask(s.file.replID, s.file.offset)
		for j := range servers {
			if j != i {
				ask(servers[j].replID, servers[j].offset)
			}
		}
		if !usesID2 {
			v.secondOffset = 0
		}
	}
	for i := range servers {
		v := &servers[i]
		v.first = max(v.first, min(earliest, v.offset))
		clear(v.stream[:v.first])
	}
}

// lowerOffsets counts offsets from the oldest write that is kept. A server that shares its history with nobody has its
// own count.
func (s *state) lowerOffsets(servers []server) {
	base := uint8(maxStream)
	if s.file.replID != 0 {
		base = s.file.offset
	}
	var shares [maxServers]bool
	for i := range servers {
		if shares[i] = s.sharesHistory(servers, i); shares[i] {
			base = min(base, servers[i].first)
		}
	}
	s.file.offset -= min(s.file.offset, base)
	for i := range servers {
		if shares[i] {
			s.lower(address(i+1), base)
		} else {
			s.lower(address(i+1), servers[i].offset)
		}
	}
}

func (s *state) sharesHistory(servers []server, i int) bool {
	v := &servers[i]
	for j := range servers {
		if w := &servers[j]; j != i && (w.replID == v.replID || w.replID2 == v.replID && w.secondOffset > 0) {
			return true
		}
	}
	return v.secondOffset > 0 || v.replID == s.file.replID
}

// lower subtracts n from all offsets of the server at a.
func (s *state) lower(a address, n uint8) {
	if n == 0 {
		return
	}
	v := s.at(a)
	kept := copy(v.stream[:], v.stream[n:v.offset+1])
	clear(v.stream[kept:])
	for _, offset := range []*uint8{&v.first, &v.offset, &v.secondOffset} {
		*offset -= min(*offset, n)
	}
	for i := range s.requests {
		if r := &s.requests[i]; r.server == a {
			r.offset -= min(r.offset, n)
		}
	}
}
