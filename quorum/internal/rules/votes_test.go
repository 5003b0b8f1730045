package rules

import "testing"

func TestVerdict_OnlyMineIsVote(t *testing.T) {
	for v, want := range map[Verdict]bool{Mine: true, Failed: false, Free: false, Other: false, Late: false, Quarantined: false} {
		if v.Holds() != want {
			t.Errorf("verdict %d: Holds = %v, want %v", v, v.Holds(), want)
		}
	}
}

func TestQuorumSize_IsFromMajorityToAll(t *testing.T) {
	for n, least := range map[int]int{1: 1, 2: 2, 3: 2, 4: 3, 5: 3, 6: 4, 7: 4} {
		if got := Majority(n); got != least {
			t.Errorf("Majority(%d) = %d, want %d", n, got, least)
		}
		for votes := range n + 2 {
			if got, want := IsQuorumSize(votes, n), least <= votes && votes <= n; got != want {
				t.Errorf("IsQuorumSize(%d, %d) = %v, want %v", votes, n, got, want)
			}
		}
	}
}

func TestMayHaveMajority_CountsUnknownNodesAsHolders(t *testing.T) {
	for _, tc := range []struct {
		holders, unknown int
		want             bool
	}{{3, 0, true}, {2, 1, true}, {0, 3, true}, {2, 0, false}, {1, 1, false}, {0, 2, false}} {
		if got := MayHaveMajority(tc.holders, tc.unknown, 5); got != tc.want {
			t.Errorf("%+v of five nodes: got %v", tc, got)
		}
	}
}

func TestTally_IsDecidedOnceOtherVotesCannotChangeIt(t *testing.T) {
	for votes, want := range map[string]Outcome{
		"": Undecided, "yy": Undecided, "nn": Undecided, "ynyn": Undecided,
		"yyy": Reached, "nnyyy": Reached, "yyynn": Reached,
		"nnn": Missed, "yynnn": Missed, "nnnyy": Missed,
	} {
		tally := Tally{Size: 5, Need: 3}
		for _, vote := range votes {
			tally.Vote(vote == 'y')
		}
		if got := tally.Outcome(); got != want {
			t.Errorf("after the votes %q: outcome %d, want %d", votes, got, want)
		}
	}
}
