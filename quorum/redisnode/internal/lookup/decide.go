package lookup

import (
	"cmp"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// An answer is the result of asking one address.
type answer struct {
	Reply
	from string
	// listed is false if from is a learned address.
	listed bool
	err    error
}

// A Candidate is an address that may lead to the primary. It is immutable.
type Candidate struct {
	Addr string
	// Origin says where Addr came from, as in "named by Sentinel s1:26379".
	Origin string
	// Preferred is true for the best candidate of a lookup, whether or not that candidate has failed.
	Preferred bool
	// RunID is empty, or the run_id that the server must have before it may be used.
	RunID string
	// Slots is the map of slots from a Cluster server that has named Addr.
	Slots []redis.ClusterSlot

	// majority is true if a majority of the listed addresses has named Addr.
	majority bool
	// namedBy holds the addresses of the servers that have named Addr, ids their IDs, and epoch their highest epoch.
	namedBy, ids []string
	epoch        int64
	generation   int
}

// String returns the address and its origin.
func (c *Candidate) String() string { return c.Addr + " (" + c.Origin + ")" }

// HasMajority reports whether a majority of the listed addresses has named the candidate.
func (c *Candidate) HasMajority() bool { return c.majority }

// SameInstallation reports whether both candidates, which come from the same Finder, are of one installation.
func (c *Candidate) SameInstallation(other *Candidate) bool { return c.generation == other.generation }

// IsNewerThan reports whether Sentinels have named the candidate after a failover from other.
func (c *Candidate) IsNewerThan(other *Candidate) bool {
	return c.SameInstallation(other) && other.epoch != NoEpoch && c.epoch > other.epoch
}

// A memory is what a Finder knows about its installation.
type memory struct {
	ids, learned []string
	// confirmed is true once a majority has reported ids, or a connection has worked. Until then, ids are a first impression,
	// which the next lookup discards.
	confirmed bool
	// generation counts how often ids were replaced by those of another installation.
	generation int
	// previous is the primary that has worked last, or nil.
	previous *Candidate
}

// A decision is the result of a lookup.
type decision struct {
	// candidates are ordered from best to worst.
	candidates []*Candidate
	// memory replaces the Finder's memory.
	memory memory
	// failures explain why there are no candidates.
	failures []Failure
}

func (d *decision) hasMajority() bool { return len(d.candidates) > 0 && d.candidates[0].majority }

// decide applies the rule of this package to the answers that have arrived so far.
func (c *Config) decide(m memory, answers []answer) decision {
	replies := slices.DeleteFunc(slices.Clone(answers), func(a answer) bool { return a.err != nil })
	majority := findMajority(replies, len(c.Listed))
	var believed []answer
	switch {
	case majority != nil:
		m.adopt(majority)
		believed = slices.Concat(majority, belonging(m.ids, c.dissenting(replies, majority)))
	case m.confirmed && len(m.ids) > 0:
		believed = belonging(m.ids, replies)
		m.ids = union(m.ids, idsOf(believed))
	default:
		believed = firstImpression(replies)
		m.ids = idsOf(believed)
	}
	m.learn(believed)

	d := decision{memory: m, candidates: m.withoutOutdated(c.rank(believed, majority, m.generation))}
	if previous := m.fallback(d.candidates); previous != nil {
		d.candidates = append(d.candidates, previous)
	}
	if len(d.candidates) == 0 {
		d.failures = explain(answers, believed)
		return d
	}
	d.candidates[0].Preferred = true
	return d
}

// findMajority returns the replies of more than half of the listed addresses if they name one primary, or nil. Servers of two
// installations can name the same address while it changes hands; they do not agree.
func findMajority(replies []answer, listed int) []answer {
	for i, first := range replies {
		var agreeing []answer
		for _, r := range replies[i:] {
			if r.listed && r.Primary == first.Primary && !contradictsAny(r, agreeing) {
				agreeing = append(agreeing, r)
			}
		}
		if len(agreeing) > listed/2 {
			return agreeing
		}
	}
	return nil
}

func contradictsAny(r answer, others []answer) bool {
	return slices.ContainsFunc(others, func(other answer) bool { return r.contradicts(&other.Reply) })
}

// belonging returns the replies that share an ID with ids.
func belonging(ids []string, replies []answer) []answer {
	return slices.DeleteFunc(slices.Clone(replies), func(r answer) bool { return !shareID(ids, r.IDs) })
}

// dissenting returns the replies whose primary may be tried if that of the majority fails.
func (c *Config) dissenting(replies, majority []answer) []answer {
	epoch := slices.MaxFunc(majority, func(a, b answer) int { return cmp.Compare(a.Epoch, b.Epoch) }).Epoch
	return slices.DeleteFunc(slices.Clone(replies), func(r answer) bool {
		newer := epoch != NoEpoch && r.Epoch > epoch
		return r.Primary == majority[0].Primary || c.Minority == NoMinority || c.Minority == NewerMinority && !newer
	})
}

// firstImpression returns the replies that a Finder believes while it has no IDs to compare them with.
func firstImpression(replies []answer) []answer {
	replies = slices.DeleteFunc(slices.Clone(replies), func(r answer) bool { return !r.listed })
	i := slices.IndexFunc(replies, func(r answer) bool { return !r.Partial })
	if i < 0 {
		return replies
	}
	first := replies[i]
	if slices.ContainsFunc(replies, func(r answer) bool {
		return !shareID(r.IDs, first.IDs) && (!r.Partial || r.Primary != first.Primary)
	}) {
		return nil // nothing says which installation is the right one
	}
	return belonging(first.IDs, replies)
}

func idsOf(replies []answer) (ids []string) {
	for _, r := range replies {
		ids = append(ids, r.IDs...)
	}
	return union(ids)
}

// adopt makes the installation of the majority the remembered one.
func (m *memory) adopt(majority []answer) {
	switch ids := idsOf(majority); {
	case !m.confirmed:
		m.ids = ids
	case !slices.ContainsFunc(majority, func(r answer) bool { return !r.Partial }):
		m.ids = union(m.ids, ids) // Sentinels that were recreated with new IDs may have yet to meet the others
	case len(m.ids) > 0 && !shareID(m.ids, ids):
		*m = memory{ids: ids, generation: m.generation + 1}
	default:
		m.ids = ids
	}
	m.confirmed = true
	if m.previous != nil && m.previous.Addr == majority[0].Primary {
		current := *m.previous
		current.epoch = majority[0].Epoch // the primary may have failed over and back, or the Sentinels may have been reset
		m.previous = &current
	}
}

// learn replaces the learned addresses with those that the believed servers know, if they know any.
func (m *memory) learn(believed []answer) {
	var peers []string
	for _, r := range believed {
		peers = append(peers, r.Peers...)
		if !r.listed {
			peers = append(peers, r.from) // a Sentinel does not list itself
		}
	}
	if len(peers) > 0 {
		m.learned = union(peers)
	}
}

// rank returns a candidate for each primary that the believed servers name: the majority's first, then by votes, then by epoch.
func (c *Config) rank(believed, majority []answer, generation int) []*Candidate {
	var candidates []*Candidate
	for _, r := range believed {
		i := slices.IndexFunc(candidates, func(other *Candidate) bool { return other.Addr == r.Primary })
		if i < 0 {
			i = len(candidates)
			candidates = append(candidates, &Candidate{Addr: r.Primary, Slots: r.Slots, epoch: r.Epoch, generation: generation})
		}
		named := candidates[i]
		named.namedBy, named.ids, named.epoch = append(named.namedBy, r.from), union(named.ids, r.IDs), max(named.epoch, r.Epoch)
	}
	for _, named := range candidates {
		slices.Sort(named.namedBy)
		named.Origin = "named by " + c.Kind + " " + shortList(named.namedBy, ", ")
	}
	unranked := candidates
	if majority != nil {
		candidates[0].majority, unranked = true, candidates[1:]
	}
	slices.SortFunc(unranked, func(a, b *Candidate) int {
		return cmp.Or(cmp.Compare(len(b.namedBy), len(a.namedBy)), cmp.Compare(b.epoch, a.epoch), strings.Compare(a.Addr, b.Addr))
	})
	return candidates
}

// withoutOutdated removes the candidates that only a minority of Sentinels names, and that are known to be older than the best
// candidate, or no newer than the previous primary. Every failover raises the epoch, so such a candidate is not the primary.
// SENTINEL MONITOR resets the epoch, though, so several Sentinels that nobody contradicts are believed.
func (m *memory) withoutOutdated(candidates []*Candidate) (current []*Candidate) {
	if len(candidates) == 1 && len(candidates[0].namedBy) > 1 {
		return candidates
	}
	for _, c := range candidates {
		best := candidates[0]
		olderThanBest := c.epoch < best.epoch && shareID(c.ids, best.ids)
		noFailover := m.previous != nil && c.Addr != m.previous.Addr && c.epoch <= m.previous.epoch
		if c.majority || c.epoch == NoEpoch || !olderThanBest && !noFailover {
			current = append(current, c)
		}
	}
	return current
}

// fallback returns the previous primary as the last candidate, so that an outage of the Sentinels does not stop a working
// primary. It returns nil if that server is a candidate already, has been replaced, or cannot be recognized.
func (m *memory) fallback(candidates []*Candidate) *Candidate {
	previous := m.previous
	if previous == nil || previous.RunID == "" ||
		slices.ContainsFunc(candidates, func(c *Candidate) bool { return c.Addr == previous.Addr || c.IsNewerThan(previous) }) {
		return nil
	}
	return &Candidate{
		Addr: previous.Addr, Origin: "the previous primary, which no Sentinel names now", RunID: previous.RunID,
		epoch: previous.epoch, generation: m.generation,
	}
}
