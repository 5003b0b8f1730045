package rules

import (
	"testing"

	"github.com/quorumlock/quorumlock/clock"
)

// Each case has the replies of up to five nodes, and the results for the last of them.
func TestHealing_NeedsMajorityInSameRound(t *testing.T) {
	for name, tc := range map[string]struct {
		replies []Verdict
		resumes bool
		lacks   bool
		proof   Outcome
	}{
		"a majority has the value":             {[]Verdict{Mine, Mine, Mine, Free}, false, true, Reached},
		"the other replies are missing":        {[]Verdict{Mine, Mine, Free}, false, true, Undecided},
		"only a minority has the value":        {[]Verdict{Mine, Mine, Free, Other, Free}, false, true, Missed},
		"failures and refusals prove nothing":  {[]Verdict{Mine, Mine, Failed, Quarantined, Free}, false, true, Missed},
		"another value is not overwritten":     {[]Verdict{Mine, Mine, Mine, Other}, false, false, Reached},
		"a node without a reply is not healed": {[]Verdict{Mine, Mine, Mine, Failed}, false, false, Reached},
		"a client that resumes heals no node":  {[]Verdict{Mine, Mine, Mine, Free}, true, false, Reached},
	} {
		h, last := NewHealing(5, tc.resumes), len(tc.replies)-1
		for _, v := range tc.replies[:last] {
			h.Count(v)
		}
		if lacks, proof := h.Count(tc.replies[last]); lacks != tc.lacks || proof != tc.proof {
			t.Errorf("%s: lacks = %v, proof = %d; want %v and %d", name, lacks, proof, tc.lacks, tc.proof)
		}
	}
}

// The timeout is 10, and the claim is valid until 100.
func TestHealDeadline_IsWithinValidity(t *testing.T) {
	for _, tc := range []struct {
		now, notAfter clock.Instant
		ok            bool
	}{{50, 60, true}, {99, 100, true}, {100, 100, false}, {150, 100, false}} {
		if notAfter, ok := HealDeadline(tc.now, 100, 10); notAfter != tc.notAfter || ok != tc.ok {
			t.Errorf("%+v: got %d, %v", tc, notAfter, ok)
		}
	}
}
