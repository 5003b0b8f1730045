package tokenmodel

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// walk visits about a thousand states of the world on random paths.
func walk(t *testing.T, w *World, visit func(s *state)) {
	t.Helper()
	if err := w.validate(); err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 40 {
		var s state
		for range 30 {
			visit(&s)
			var after []state
			w.expand(&s, func(_ step, to *state) {
				if to != nil {
					after = append(after, *to)
				}
			})
			if len(after) == 0 {
				break
			}
			s = after[r.IntN(len(after))]
		}
	}
}

// renumbered returns the state with its nodes and clients randomly permuted.
func (s *state) renumbered(w *World, r *rand.Rand) state {
	next := state{last: s.last, forgot: s.forgot}
	clients, nodes := r.Perm(w.Clients), r.Perm(w.Nodes)
	for a, to := range clients {
		next.clients[to] = s.clients[a]
		for j, at := range nodes {
			next.votes[to][at] = s.votes[a][j]
		}
	}
	for j, at := range nodes {
		next.nodes[at] = s.nodes[j]
		if holder := s.nodes[j].holder; holder != 0 {
			next.nodes[at].holder = uint8(clients[holder-1]) + 1
		}
	}
	return next
}

// outcomes returns the state's successors in canonical form.
func (s *state) outcomes(w *World) []packed {
	all := make(map[packed]bool)
	w.expand(s, func(_ step, to *state) {
		if to != nil {
			all[to.pack(w)] = true
		}
	})
	return slices.SortedFunc(maps.Keys(all), func(p, q packed) int { return slices.Compare(p[:], q[:]) })
}

var walked = map[string]World{
	"without clocks": {Nodes: 3, Clients: 3, HandOver: true},
	"one forgets":    {Nodes: 5, Clients: 2, Clocks: true, Order: ReturnOrder, Forgets: 2, HandOver: true},
	"lean":           {Nodes: 5, Clients: 3, Clocks: true, Order: ReturnOrder, Forgets: 1, Lean: true},
	"a ceiling":      {Nodes: 4, Clients: 3, Ceiling: 4},
}

// The explorer treats two states as one if they differ only in the numbering of nodes and clients. This shortcut is sound
// only if both states have the same canonical (packed) form and the same successors.
func TestPack_GivesSameStateWhenNodesAndClientsAreRenumbered(t *testing.T) {
	for name, w := range walked {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(3, 4))
			walk(t, &w, func(s *state) {
				other := s.renumbered(&w, r)
				if s.pack(&w) != other.pack(&w) {
					t.Fatalf("equivalent states have different canonical forms:\n%+v\n%+v", *s, other)
				}
				if !slices.Equal(s.outcomes(&w), other.outcomes(&w)) {
					t.Fatalf("equivalent states have different successors:\n%+v\n%+v", *s, other)
				}
			})
		})
	}
}

// The search queue stores packed states, so packing and unpacking must lose nothing.
func TestPack_UnpackRestoresEquivalentState(t *testing.T) {
	for name, w := range walked {
		t.Run(name, func(t *testing.T) {
			walk(t, &w, func(s *state) {
				p := s.pack(&w)
				back := p.unpack(&w)
				if back.pack(&w) != p || !slices.Equal(back.outcomes(&w), s.outcomes(&w)) {
					t.Fatalf("%+v became %+v", *s, back)
				}
			})
		})
	}
}
