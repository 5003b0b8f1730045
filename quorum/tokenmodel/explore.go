package tokenmodel

// A Report is what an exploration found.
type Report struct {
	// States is the number of distinct states. States that differ only in numbering count once.
	States int
	// Steps is the number of transitions, including those from a state to itself.
	Steps int
	// Depth is the length of the longest of the shortest paths to each state.
	Depth int
	// Seen counts, for each Event, the transitions in which it occurred.
	Seen [eventKinds]uint64
	// Violation is a shortest trace that breaks a promise, or nil if there is none.
	Violation *Trace
}

// Explore visits every reachable state of w breadth-first, until a promise is broken or no state is left. It returns an
// error if w is invalid.
//
// Visited states are stored as 64-bit hashes. With n states, the probability that a collision hides a state is below
// n*n/2^65: less than one in 10,000 for 50 million states.
//
// # The protocol
//
// Each node keeps a counter per lock, and a floor: the minimum for locks whose counter has expired.
//
//   - A vote sets a free key to the client's value, and the counter to any larger number. The reply contains that
//     number.
//   - A client's token is the largest counter it has seen.
//   - R1: a raise sets the counter to the token if that is larger, but only if the key is still the client's.
//   - R2: a node counts only if its counter was exactly the token while the key was the client's. If a client sees a
//     larger counter, that becomes its token, and nodes that counted before no longer do.
//   - The client returns the token when a majority of nodes counts, each by a vote that has not expired.
//   - A node that forgot does not vote until all earlier votes have expired. Then it adopts the largest floor of a
//     majority of other nodes, none of which is waiting in the same way.
func Explore(w World) (Report, error) {
	if err := w.validate(); err != nil {
		return Report{}, err
	}
	e := explorer{w: &w, reached: make(map[uint64]uint64)}
	return e.run(), nil
}

type explorer struct {
	w       *World
	reached map[uint64]uint64 // by the fingerprint of a state, that of the state it was first reached from; 0 for the start
	report  Report
	next    []packed // states that were reached first by the steps of this round
}

func (e *explorer) run() Report {
	var start state
	e.reach(start.pack(e.w), 0)
	for len(e.next) > 0 && e.report.Violation == nil {
		now := e.next
		e.next = nil
		for _, p := range now {
			e.leave(p)
		}
		if len(e.next) > 0 {
			e.report.Depth++
		}
	}
	e.report.States = len(e.reached)
	return e.report
}

// reach remembers the state if it is new.
func (e *explorer) reach(p packed, parent uint64) {
	fingerprint := p.fingerprint()
	if _, known := e.reached[fingerprint]; !known {
		e.reached[fingerprint] = parent
		e.next = append(e.next, p)
	}
}

// leave takes each step that leads out of a state.
func (e *explorer) leave(p packed) {
	from := p.unpack(e.w)
	parent := p.fingerprint()
	e.w.expand(&from, func(st step, to *state) {
		if e.report.Violation != nil {
			return
		}
		e.report.Steps++
		for seen, event := eventsOf(st), 0; seen != 0; seen, event = seen>>1, event+1 {
			e.report.Seen[event] += uint64(seen & 1)
		}
		if st.kind == returns && e.w.wrong(&from, st.client) != "" {
			e.report.Violation = e.trace(parent)
		} else if to != nil {
			e.reach(to.pack(e.w), parent)
		}
	})
}
