package trace_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// In each case, a acquires the lock at 1.5 s, and b holds it from 4.5 s to 8.5 s and writes at 5.5 s.
func TestVerdict_WriteIsStaleOnlyAtEveryPossibleTime(t *testing.T) {
	log := func(rows string) []string {
		return files(jsonLines("1.5 a granted, "+rows), jsonLines("4.5 b granted, 5.5 b written, 8.5 b released"))
	}
	checkVerdicts(t, map[string]gapCase{
		"the line is late":                {log("6.5 a written"), isUnsure, `a may have written as late as 00:00:06.500`},
		"the remedy":                      {log("6.5 a written"), isUnsure, `"applied_at"`},
		"a loss is noticed during it":     {log("3.5 a lost, 6.5 a written"), isUnsure, ""},
		"a second write":                  {log("6.5 a written, 6.6 a written"), isBroken, "a wrote at 00:00:06.600"},
		"it began after the grant":        {log("6.5 a written began_at=6.4"), isBroken, "STALE WRITE"},
		"it began before the grant":       {log("6.5 a written began_at=1.6"), isUnsure, ""},
		"it took effect before the grant": {log("6.5 a written applied_at=1.6"), isOK, ""},
		"it took effect after the grant":  {log("6.5 a written began_at=1.6 applied_at=4.9"), isBroken, "STALE WRITE"},
		"two writes in flight":            {log("6.5 a written applied_at=1.6, 6.6 a written applied_at=1.7"), isOK, ""},
		"an effect in whole seconds":      {log("6.5 a written applied_at=4"), isUnsure, ""},
		"an effect before its own grant":  {log("6.5 a written applied_at=0.5"), isUnsure, ""},
		"an effect after its line":        {log("2.5 a written applied_at=9.5"), isUnsure, `"applied_at" is "9.5"`},
		"an invalid start":                {log(`2.5 a written began_at="soon"`), isUnsure, `"began_at" is "soon"`},
		"a release still claims the lock": {log("6.5 a written applied_at=1.6, 6.6 a released"), isBroken, "HELD TWICE"},
		"a check that began in time":      {log("6.5 a valid began_at=1.6"), isOK, ""},
		"a renewal that began in time":    {log("6.5 a renewed began_at=1.6"), isOK, ""},

		"a fenced write and a late loss":     {log("6.5 a written fenced=true, 6.6 a lost"), isOK, ""},
		"a fenced write before that of b":    {log("6.5 a written fenced=true applied_at=5.1"), isOK, ""},
		"a fenced write after that of b":     {log("6.5 a written fenced=true applied_at=6.1"), isBroken, "does not check the token"},
		"two fenced writes after that of b":  {log("6.5 a written fenced=true, 6.6 a written fenced=true"), isBroken, "does not check the token"},
		"a write that says it has no fence":  {log("6.5 a written fenced=false"), isUnsure, ""},
		"an invalid value of fenced":         {log(`2.5 a written fenced="maybe"`), isUnsure, `"fenced" is "maybe"`},
		"a late line under a full semaphore": {files(jsonLines("1.5 a granted permits=2, 2.5 b granted permits=2, 3.5 c granted permits=2, 4.5 a written, 5.5 b released, 6.5 c released")), isUnsure, `"applied_at"`},
	})
}

// The harness pauses a from 2 s to 6 s. b holds the lock from 4.5 s to 8.5 s.
func TestInvariants_InjectedPauseIsNoEvidence(t *testing.T) {
	for name, tc := range map[string]struct{ rows, want string }{
		"only a loss follows":            {"1.5 a granted, 1.9 a valid, 6.1 a lost", isOK},
		"a release follows":              {"1.5 a granted, 6.1 a released", isBroken},
		"a write follows":                {"1.5 a granted, 6.1 a lost, 6.2 a written", isUnsure},
		"an earlier write is logged":     {"1.5 a granted, 6.1 a written applied_at=1.9, 6.2 a lost", isOK},
		"two writes follow":              {"1.5 a granted, 6.1 a written, 6.2 a written, 6.3 a lost", isBroken},
		"a write of a released lease":    {"1.5 a granted, 1.9 a released, 6.1 a written", isUnsure},
		"a check and a renewal follow":   {"1.5 a granted, 6.1 a valid, 6.2 a renewed, 6.3 a lost", isUnsure},
		"two checks follow":              {"1.5 a granted, 6.1 a valid, 6.2 a valid", isBroken},
		"a check follows much later":     {"1.5 a granted, 7.5 a valid", isBroken},
		"the grant is logged afterwards": {"6.1 a granted, 6.2 a lost", isOK},
		"a late grant is used":           {"6.1 a granted, 6.2 a released", isBroken},
		"another client loses late":      {"1.5 c granted, 7.5 c lost", isUnsure},
	} {
		for _, pause := range []experiment.Event{{Fault: experiment.StopClient, Client: "a"}, {Fault: experiment.Pause, Node: "pid:4711"}} {
			began, ended := pause, pause
			began.Kind, began.At, ended.Kind, ended.At = experiment.FaultBegan, 2*time.Second, experiment.FaultEnded, 6*time.Second
			logged := read(t, 0, jsonLines("0.0 b note, 4.5 b granted, 8.5 b released, "+tc.rows)).History
			h, got := experiment.MergeHistories(logged, experiment.History{began, ended}), isOK
			if slices.ContainsFunc(trace.Invariants(0), func(i experiment.Invariant) bool { return len(i.Check(h)) > 0 }) {
				got = isBroken
			} else if doubt := trace.Doubt(h, 0); doubt != "" {
				if got = isUnsure; !strings.Contains(doubt, " may ") || strings.Contains(doubt, "00:00") {
					t.Errorf("%s: the doubt is %q, want one with \"may\", and times like those of a violation", name, doubt)
				}
			}
			if got != tc.want {
				t.Errorf("%s, in a %s: %s, want %s", name, pause.Fault, got, tc.want)
			}
		}
	}
}

// An attack pauses an unknown client from 2 s to 6 s. b acquires the lock near the end of the pause, and logs nothing more.
func TestInvariants_GrantDuringAttackStillConvictsPausedHolder(t *testing.T) {
	pause := experiment.History{
		{At: 2 * time.Second, Kind: experiment.FaultBegan, Fault: experiment.Pause, Node: "pid:4711"},
		{At: 6 * time.Second, Kind: experiment.FaultEnded, Fault: experiment.Pause, Node: "pid:4711"},
	}
	for _, late := range []string{"6.1 a released", "6.1 a written applied_at=6.05", "6.1 a written, 6.2 a written"} {
		h := experiment.MergeHistories(read(t, 0, jsonLines("0.0 b note, 1.5 a granted, 5.5 b granted, "+late)).History, pause)
		if !slices.ContainsFunc(trace.Invariants(0), func(i experiment.Invariant) bool { return len(i.Check(h)) > 0 }) {
			t.Errorf("%s: no violation, want one", late)
		}
	}
}

// A log shipper may send a block of lines again. That is not a clock that was set back.
func TestVerdict_IgnoresRepeatedBlockOfLines(t *testing.T) {
	rows := []string{
		`1.5 a granted lease_id="p/1"`, `2.5 a released lease_id="p/1"`, `3.5 a granted lease_id="p/2"`, `4.5 a released lease_id="p/2"`,
		`6.5 a granted lease_id="p/3"`, `7.5 a released lease_id="p/3"`, `8.5 a granted lease_id="p/4"`, `9.5 a released lease_id="p/4"`,
	}
	for _, zone := range []string{"Z", ""} {
		dated := strings.NewReplacer(`"time":`, `"time":"2026-12-21T02:00:0`, `,"client"`, zone+`","client"`)
		for from := range rows {
			for to := from + 1; to <= len(rows); to++ {
				shipped := dated.Replace(jsonLines(strings.Join(slices.Concat(rows[:to], rows[from:]), ",")))
				checkVerdicts(t, map[string]gapCase{
					shipped:                  {files(shipped, dated.Replace(jsonLines("5.1 b granted, 5.9 b released"))), isOK, ""},
					shipped + "with overlap": {files(shipped, dated.Replace(jsonLines("3.9 b granted, 5.9 b released"))), isBroken, ""},
				})
			}
		}
	}
}
