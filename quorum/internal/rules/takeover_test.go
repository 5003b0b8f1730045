package rules

import (
	"testing"
	"time"
)

func TestLifetime_OnlyHolderBringsExpiryForward(t *testing.T) {
	const short, long = time.Second, time.Minute
	for name, tc := range map[string]struct {
		resumes                 bool
		stored, requested, want time.Duration
	}{
		"a hand-over shortens":              {false, long, short, short},
		"a takeover keeps a later expiry":   {true, long, short, long},
		"a takeover extends":                {true, short, long, long},
		"a takeover gives a key its expiry": {true, Endless, short, short},
	} {
		if got := Lifetime(Op{Kind: HandOver, Resumes: tc.resumes}, tc.stored, tc.requested); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}

func TestCountsInQuarantine_OnlyForKeepingNamedKey(t *testing.T) {
	if !CountsInQuarantine(true, false) || CountsInQuarantine(true, true) || CountsInQuarantine(false, false) {
		t.Error("want true only for a named key whose time and counter do not matter")
	}
}

func TestIsAsGoodAsNamed_NeedsEveryReplyAndNoRival(t *testing.T) {
	for name, tc := range map[string]struct {
		interchangeable bool
		verdicts        []Verdict
		want            bool
	}{
		"no node has another value": {true, []Verdict{Mine, Mine, Free}, true},
		"the holder uses its slot":  {false, []Verdict{Mine, Mine, Mine}, false},
		"a node has another value":  {true, []Verdict{Mine, Mine, Other}, false},
		"a node does not reply":     {true, []Verdict{Mine, Mine, Failed}, false},
	} {
		if got := IsAsGoodAsNamed(tc.interchangeable, tc.verdicts); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}
