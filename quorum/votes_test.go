package quorum

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var errRefused = errors.New("connection refused")

// A ballot lists the nodes' votes in order of arrival, one letter each: M for Mine, F for Free, L for Late, and - for a
// failure. Any other letter is another owner's value, which expires after 1s on the first node, 2s on the second, and so
// on.
type ballot string

func (b ballot) answer(i int) Answer {
	switch letter := b[i]; letter {
	case 'M':
		return Answer{Verdict: Mine, Remaining: time.Hour}
	case 'F':
		return Answer{Verdict: Free}
	case 'L':
		return Answer{Verdict: Late}
	case '-':
		return refusal(i)
	default:
		return Answer{Verdict: Other, Holder: string(letter), Remaining: time.Duration(i+1) * time.Second}
	}
}

// refusal is the failure of node i to answer.
func refusal(i int) Answer {
	return Answer{Err: &NodeError{Node: fmt.Sprintf("n%d", i+1), Err: errRefused}}
}

// play counts the ballot's votes until the attempt is decided. It returns the count's state and the number of votes that
// were needed, which is len(b)+1 if the attempt stays undecided.
func (b ballot) play(need int) (a *votes, took int) {
	a = newVotes(len(b), need)
	for took = 0; !a.done() && took <= len(b); took++ {
		if took < len(b) {
			a.add(took, b.answer(took))
		}
	}
	return a, took
}

func (b ballot) count(letters string) int {
	n := 0
	for _, letter := range b {
		if strings.ContainsRune(letters, letter) {
			n++
		}
	}
	return n
}

// The possible outcomes of an attempt.
const (
	won    = "won"
	held   = "held"
	split  = "split"
	silent = "silent"
)

// naive computes the outcome from the complete ballot.
func (b ballot) naive(need int) (end, holder string) {
	if b.count("M") >= need {
		return won, ""
	}
	if len(b)-b.count("-") < need {
		return silent, ""
	}
	for _, value := range "ab" {
		if b.count(string(value)) > len(b)/2 {
			return held, string(value)
		}
	}
	return split, ""
}

func (v *votes) end() (end, holder string) {
	if v.mine.Outcome() == Reached {
		return won, ""
	}
	failure := v.failure()
	return map[MissReason]string{Held: held, Split: split, NoQuorum: silent}[failure.Reason], failure.Holder
}

// settled reports whether the outcome is already certain: however the remaining nodes of a fleet of the given size vote, the
// outcome is the same.
func (b ballot) settled(size, need int) bool {
	sorted := []byte(b)
	slices.Sort(sorted)
	cacheKey := fmt.Sprint(string(sorted), size, need)
	if known, found := settledBallots[cacheKey]; found {
		return known
	}
	ends := make(map[string]bool)
	votesIn("MFab-", b, size, func(all ballot) {
		end, holder := all.naive(need)
		ends[end+holder] = true
	})
	settledBallots[cacheKey] = len(ends) == 1
	return len(ends) == 1
}

// votesIn yields every way to extend b to size votes, using the votes in letters. Extensions that differ only in the order
// of the added votes are yielded once.
func votesIn(letters string, b ballot, size int, yield func(ballot)) {
	if len(b) == size {
		yield(b)
		return
	}
	for i := range letters {
		votesIn(letters[i:], b+ballot(letters[i:i+1]), size, yield)
	}
}

// settledBallots caches the results of settled by sorted ballot, because the order of votes does not affect them.
var settledBallots = make(map[string]bool)

func checkBallot(t *testing.T, b ballot, need int) {
	t.Helper()
	a, took := b.play(need)
	if took > len(b) {
		t.Fatalf("votes %s with need %d: never done", b, need)
	}
	for early := range took {
		if b[:early].settled(len(b), need) {
			t.Fatalf("votes %s with need %d: done after %d votes, but settled after %d", b, need, took, early)
		}
	}
	if !b[:took].settled(len(b), need) {
		t.Fatalf("votes %s with need %d: done after %d votes, though later ones can change the outcome", b, need, took)
	}
	end, holder := a.end()
	wantEnd, wantHolder := b.naive(need)
	if end != wantEnd || holder != wantHolder {
		t.Fatalf("votes %s with need %d: %s %s after %d, want %s %s", b, need, end, holder, took, wantEnd, wantHolder)
	}
	if end == won {
		return
	}
	failure := a.failure()
	if got, want := len(failure.Nodes), b[:took].count("-"); got != want {
		t.Fatalf("votes %s with need %d: %d failures are listed, want %d", b, need, got, want)
	}
	if got, want := failure.RetryAfter, b[:took].naiveRetry(need); got != want {
		t.Fatalf("votes %s with need %d: retry after %v, want %v", b, need, got, want)
	}
}

// naiveRetry returns the shortest wait, in whole seconds, after which enough keys have expired that need nodes are free.
func (b ballot) naiveRetry(need int) time.Duration {
	for after := time.Duration(0); after <= time.Duration(len(b))*time.Second; after += time.Second {
		free := 0
		for i := range b {
			ans := b.answer(i)
			if ans.Answered() && (ans.Verdict != Other || ans.Remaining <= after) {
				free++
			}
		}
		if free >= need {
			return after
		}
	}
	return NoExpiry
}

// ballots yields every ballot of n votes over the letters.
func ballots(n int, letters string, yield func(ballot)) {
	votes := make([]byte, n)
	var fill func(i int)
	fill = func(i int) {
		if i == n {
			yield(ballot(votes))
			return
		}
		for _, letter := range []byte(letters) {
			votes[i] = letter
			fill(i + 1)
		}
	}
	fill(0)
}

// The test covers up to five nodes, every valid quorum size and every order of votes. The outcome must be decided at the
// first vote after which it cannot change.
func TestAcquireVotes_DecideSameOutcomeAsBruteForceAtEarliestVote(t *testing.T) {
	for n, letters := range []string{"", "MFLab-", "MFLab-", "MFLab-", "MFLab-", "MFab-"} {
		for need := Majority(n); need <= n; need++ {
			ballots(n, letters, func(b ballot) { checkBallot(t, b, need) })
		}
	}
}

func FuzzAttempt(f *testing.F) {
	f.Add("MMM", uint8(2))
	f.Add("Mabab--FL", uint8(5))
	f.Fuzz(func(t *testing.T, votes string, need uint8) {
		const letters = "MFLab-"
		b := make([]byte, 0, 9)
		for i := 0; i < len(votes) && len(b) < cap(b); i++ {
			b = append(b, letters[int(votes[i])%len(letters)])
		}
		if n := int(need); n >= Majority(len(b)) && n <= len(b) {
			checkBallot(t, ballot(b), n)
		}
	})
}

func TestReleaseVotes_NodesWithoutKeyCountOnlyAfterOthersHaveReplied(t *testing.T) {
	// Each letter is one node's result. R means that the node removed the key, and - that the node failed. C is a clean
	// node, which never had the key and therefore got no request.
	tests := map[string]struct {
		votes   string
		took    int
		outcome Outcome
	}{
		"a majority removes it": {"RRR", 2, Reached},
		"too many fail":         {"--R", 2, Missed},
		"no node had the key":   {"CCC", 3, Reached},
		"clean nodes do not count while others are pending": {"CCRRR", 5, Reached},
		"clean nodes count once all others have replied":    {"CCR--", 5, Reached},
		"one clean node leaves the majority to the rest":    {"CRR", 3, Reached},
		"a failure too many after clean nodes":              {"C---R", 4, Missed},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			r := newReleaseVotes(len(tc.votes))
			took := 0
			for ; took < len(tc.votes) && !r.done(); took++ {
				v := vote{node: took, answer: Answer{Verdict: Mine}, wasSent: true}
				switch tc.votes[took] {
				case 'C':
					v.wasSent = false
				case '-':
					v.answer = refusal(took)
				}
				r.count(v)
			}
			if !r.done() || took != tc.took || r.Outcome() != tc.outcome {
				t.Errorf("votes %s: done = %v and %v after %d, want %v after %d",
					tc.votes, r.done(), r.Outcome(), took, tc.outcome, tc.took)
			}
			if got, want := len(r.failed.list()), strings.Count(tc.votes[:took], "-"); got != want {
				t.Errorf("votes %s: %d failures are listed, want %d", tc.votes, got, want)
			}
		})
	}
}
