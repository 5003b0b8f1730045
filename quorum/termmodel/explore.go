package termmodel

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
)

// A Report is the result of [Explore].
type Report struct {
	// States is the number of distinct states that were reached.
	States int
	// Seen counts the steps in which each event occurred.
	Seen map[Event]int
	// Violation leads to two valid leases. It is nil if no schedule of the world does.
	Violation Schedule
}

// A Schedule is a sequence of steps. The servers are A to D and the clients X and Y. At first A is the open primary, all
// replicas are up to date, and X holds the lock.
type Schedule []string

// String returns the numbered steps, one per line.
func (s Schedule) String() string {
	var b strings.Builder
	for i, line := range s {
		fmt.Fprintf(&b, "%2d. %s\n", i+1, line)
	}
	return b.String()
}

// A budget counts batches and faults.
type budget struct{ batches, faults uint8 }

// A step describes a transition. Its text is completed only if it is printed.
type step struct {
	text          string
	server, other address
	client        client
	cost          budget
	event         Event
}

func (p step) String() string {
	return strings.NewReplacer(
		"$server", string('A'+rune(p.server)-1), "$other", string('A'+rune(p.other)-1), "$client", string('X'+rune(p.client)-1),
	).Replace(p.text)
}

type successor struct {
	step  step
	state state
}

// A model generates the successors of states.
type model struct {
	World
	servers address
	next    []successor
}

// add appends a successor and returns its state, a copy of s that the caller changes before it calls add again.
func (m *model) add(s *state, p step) *state {
	m.next = append(m.next, successor{p, *s})
	return &m.next[len(m.next)-1].state
}

func (m *model) addFault(s *state, text string, a address) *state {
	return m.add(s, step{text: text, server: a, cost: budget{faults: 1}})
}

// successors returns every step that is possible in s. The result is valid until the next call.
func (m *model) successors(s *state, spent budget) []successor {
	m.next = m.next[:0]
	for a := address(1); a <= m.servers; a++ {
		if int(spent.faults) < m.Faults {
			m.faults(s, a)
		}
		if !s.at(a).primary {
			m.replicate(s, a)
			continue
		}
		m.guard(s, a)
		if int(spent.batches) < m.Batches {
			m.batches(s, 1, a)
			m.batches(s, 2, a)
		}
	}
	for c := client(1); c <= 2; c++ {
		if s.valid&c.pending() != 0 {
			m.confirm(s, c)
		}
	}
	for i := range m.next {
		n := &m.next[i]
		if int(spent.faults+n.step.cost.faults) == m.Faults {
			n.state.file = snapshot{} // no restart can follow
		}
		m.normalize(&n.state)
	}
	return m.next
}

// A visit records how the search reached a state: by which successor of which earlier visit, and at what cost.
type visit struct {
	parent, choice int
	spent          budget
}

// A search is a breadth-first search. It keeps only a 128-bit hash of each state.
type search struct {
	model
	seeds [2]maphash.Seed
	// known tells, for each number of batches, how many further faults a state was expanded with, plus one.
	known  map[[2]uint64][maxBatches + 1]uint8
	visits []visit
}

// Explore visits every state of w, or stops at the first state with two valid leases. It fails if w is invalid or too
// large, or if ctx is canceled.
//
// # The rules
//
// A promise is a grant or a renewal. A client that connects to a primary first greets it with the guard script, which
// records the server's state in the marker, a hash that is replicated like any other key. In the lock, the guard script
// and the confirm script are one, quorum/redisnode/internal/lua/term.lua: a batch counts if that script returns the same term as before.
//
//   - A batch with promises is followed by WAIT for ⌈R/2⌉ replicas, and then by the confirm script. The promises count
//     only if the server is still in the term in which the connection was greeted. Releases do not wait.
//   - A term ends when master_replid, sync_full, sync_partial_ok or evicted_keys changes, or the marker is lost. Every
//     restart and every promotion changes master_replid.
//   - If only sync_full and sync_partial_ok have changed, the guard script may write a canary instead. The term continues if
//     ⌈R/2⌉ old links acknowledge the canary before the counters change again. A link is old if it was attached when the
//     counters were last stored. Until then the server confirms only what it would confirm during quarantine.
//   - A term begins with a quarantine, which outlasts all promises that were sent before. During quarantine the server
//     grants nothing. It renews a lease only for a client whose lease is still valid: the key proves nothing then,
//     because the lease may have been released or have expired while another server was the primary.
//   - With R = 1, an heir works alone: it needs no acknowledgement, and neither sync_full nor sync_partial_ok ends its
//     term. A primary is an heir if another process wrote its marker, that process did not work alone, the marker's
//     replication ID is this server's master_replid2, and this process started before the marker's beat.
//   - The beat is a time in the marker. Only the guard script and a successful confirm script write it.
//   - A greeting that finds a working replica removes "alone" from the marker for good, and records the counters without a
//     new quarantine. From then on the confirm script fails on connections that were greeted while the server worked alone.
//
// # Why the rules work
//
// A confirmed promise shows that a majority of the group followed its primary without interruption, from the start of
// the term until the promise was sent: a replica that attaches changes a counter. Two majorities share a server. So if
// another term confirmed an earlier promise, the present term began after that promise was sent, and the quarantine
// outlasts it.
//
// A verified canary keeps that argument intact. The old links show that a majority followed the primary until after the new
// link had attached, so no other primary confirmed anything meanwhile. From then on, the new link is as good as an old one.
//
// While an heir works alone, the only other server can confirm nothing, because it would need the heir as its replica.
// It can inherit only a marker that the heir wrote after its last lone promise.
func Explore(ctx context.Context, w World) (Report, error) {
	if err := w.validate(); err != nil {
		return Report{}, err
	}
	x := search{
		model:  model{World: w, servers: address(w.Replicas + 1)},
		seeds:  [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		known:  map[[2]uint64][maxBatches + 1]uint8{},
		visits: []visit{{}},
	}
	report := Report{Seen: map[Event]int{}}
	start := x.initial()
	x.isNew(&start, budget{})
	queue := []*state{&start}
	for i := 0; len(queue) > 0 && report.Violation == nil; i++ {
		if err := ctx.Err(); err != nil {
			return Report{}, fmt.Errorf("termmodel: after %d states: %w", len(x.known), err)
		}
		s := queue[0]
		if s.streamIsFull() {
			return Report{}, fmt.Errorf("termmodel: a backlog needs more than %d writes; use fewer batches or faults", maxStream-1)
		}
		queue[0] = nil
		queue = x.expand(i, s, queue[1:], &report)
	}
	report.States = len(x.known)
	return report, nil
}

// expand appends the new successors of s, the state of visit i, to the queue.
func (x *search) expand(i int, s *state, queue []*state, report *Report) []*state {
	bothLeases := client(1).lease() | client(2).lease()
	before := x.visits[i].spent
	next := x.successors(s, before)
	for choice := range next {
		n := &next[choice]
		if n.step.event != noEvent {
			report.Seen[n.step.event]++
		}
		spent := budget{before.batches + n.step.cost.batches, before.faults + n.step.cost.faults}
		if !x.isNew(&n.state, spent) {
			continue
		}
		x.visits = append(x.visits, visit{i, choice, spent})
		if n.state.valid&bothLeases == bothLeases {
			report.Violation = x.schedule(len(x.visits) - 1)
			break
		}
		kept := n.state
		queue = append(queue, &kept)
	}
	return queue
}

// isNew records s, and reports whether it must be expanded. A known state is expanded again if more of a budget is left.
func (x *search) isNew(s *state, spent budget) bool {
	hash := [2]uint64{maphash.Comparable(x.seeds[0], *s), maphash.Comparable(x.seeds[1], *s)}
	covered, left := x.known[hash], uint8(x.Faults)-spent.faults+1
	if covered[spent.batches] >= left {
		return false
	}
	for b := spent.batches; b <= maxBatches; b++ {
		covered[b] = max(covered[b], left)
	}
	x.known[hash] = covered
	return true
}

// schedule replays the steps that led to visit i.
func (x *search) schedule(i int) Schedule {
	var path []visit
	for ; i > 0; i = x.visits[i].parent {
		path = append(path, x.visits[i])
	}
	var lines Schedule
	s := x.initial()
	for _, v := range slices.Backward(path) {
		n := x.successors(&s, x.visits[v.parent].spent)[v.choice]
		lines, s = append(lines, n.step.String()), n.state
	}
	return lines
}
