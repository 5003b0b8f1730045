package rules

// A Verdict is the result in a node's reply. quorum.Verdict has the same values, and describes them.
type Verdict uint8

// The verdicts. Failed stands for a missing reply.
const (
	Failed Verdict = iota
	Mine
	Free
	Other
	Late
	Quarantined
)

// Holds reports whether the verdict is a vote for the client's value. A missing reply or a refusal never is.
func (v Verdict) Holds() bool { return v == Mine }

// Majority returns the size of the smallest majority of n nodes. Any two majorities have a node in common, and that node stores
// only one value at a time.
func Majority(n int) int { return n/2 + 1 }

// IsQuorumSize reports whether a client may require this number of votes from n nodes.
func IsQuorumSize(votes, n int) bool { return Majority(n) <= votes && votes <= n }

// MayHaveMajority reports whether a value that some of n nodes are known to hold can be on a majority. Each node whose state is
// unknown may hold it too.
func MayHaveMajority(holders, unknown, n int) bool { return holders+unknown >= Majority(n) }

// An Outcome is the result of the votes counted so far. Once it is Reached or Missed, no later vote changes it.
type Outcome uint8

// The outcomes.
const (
	Undecided Outcome = iota
	Reached
	Missed
)

// A Tally counts the yes and no votes of Size nodes, of which Need must say yes. Each node votes once.
type Tally struct {
	Size, Need int
	Yes, No    int
}

// Vote counts one node's vote and returns the outcome so far.
func (t *Tally) Vote(yes bool) Outcome {
	if yes {
		t.Yes++
	} else {
		t.No++
	}
	return t.Outcome()
}

// Outcome returns the result of the votes so far.
func (t Tally) Outcome() Outcome {
	switch {
	case t.Yes >= t.Need:
		return Reached
	case t.No > t.Size-t.Need:
		return Missed
	}
	return Undecided
}
