package inspect

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// exampleCheck returns a report with a healthy node, one that does not answer, a fault and a note.
func exampleCheck() redlock.CheckReport {
	good, silent := redlock.NodeCheck{}, redlock.NodeCheck{}
	good.Node, good.Version, good.Role, good.Persistence = "a:1", "redis 7.0.15", "master", "always"
	good.RoundTrip = 1234567
	good.Clock = redlock.ClockStats{Known: true, Offset: -1500 * time.Microsecond, Rate: 0.0012, RateError: 0.0001}
	good.Guard.State, good.Guard.Open = redlock.Voting, true
	silent.Node, silent.Err = "b:2", redlock.ErrNoQuorum
	silent.Clock.RateError = math.Inf(1)
	r := redlock.CheckReport{}
	r.Nodes, r.Spacing = []redlock.NodeCheck{good, silent}, 35*time.Second
	r.Unchecked = []string{"the replicas' settings", "the settings of other clients"}
	r.Findings = []redlock.Finding{
		{Severity: redlock.Fault, Code: "silent", Node: "b:2", Found: "refused redis://u:secret@b:2", Risk: "votes", Fix: "repair it"},
		{Severity: redlock.Note, Code: "persistence", Node: "a:1", Found: "no file", Risk: "few", Fix: "redlock.WithGuard(redlock.GuardOff)"},
		{Severity: redlock.Note, Code: "size", Found: "two nodes", Risk: "none", Fix: "use three"},
		{Severity: redlock.Note, Code: "persistence", Node: "b:2", Found: "no file at all", Risk: "few", Fix: "redlock.WithGuard(redlock.GuardOff)"},
	}
	return r
}

func TestDoctorOutput_MatchesGoldenFiles(t *testing.T) {
	var text strings.Builder
	for _, report := range []redlock.CheckReport{exampleCheck(), {}} {
		d := newDoctorDocument(report)
		testkit.Must(t, errors.Join(cli.JSONFlag{}.Print(&text, d), cli.JSONFlag{JSON: true}.Print(&text, d)))
	}
	doctest.Golden(t, "testdata/golden/doctor.txt", text.String())
}

func TestClockColumns_ShowDirectionOnlyBeyondMarginOfError(t *testing.T) {
	const ms = cli.Millis(time.Millisecond)
	for _, tc := range []struct {
		clock         clockDocument
		offset, drift string
	}{
		{clockDocument{Offset: 3 * ms, OffsetError: ms, Rate: new(0.02), RateError: new(0.001)}, "3ms ahead", "2.00% fast"},
		{clockDocument{Offset: -3 * ms, OffsetError: ms, Rate: new(-0.02), RateError: new(0.001)}, "3ms behind", "2.00% slow"},
		{clockDocument{Offset: -ms / 2, OffsetError: ms, Rate: new(-0.0001), RateError: new(0.0002)}, "under 2ms", "under 0.03%"},
		{clockDocument{}, "under 100µs", "-"},
	} {
		if offset, drift := tc.clock.offsetCell(), tc.clock.driftCell(); offset != tc.offset || drift != tc.drift {
			t.Errorf("%+v is shown as %q and %q, want %q and %q", tc.clock, offset, drift, tc.offset, tc.drift)
		}
	}
}
