package tokenmodel_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/tokenmodel"
)

// The flawed variants are derived from these two worlds. Both check only BeginOrder, the weaker of the two ordering
// guarantees, so a violation shows that a flaw breaks even the weaker guarantee.
var (
	clocks  = tokenmodel.World{Nodes: 3, Clients: 2, Clocks: true, Ceiling: 2}
	anytime = tokenmodel.World{Nodes: 3, Clients: 2, Ceiling: 2}
)

func flawed(w tokenmodel.World, f tokenmodel.Flaws) tokenmodel.World {
	w.Flaws = f
	return w
}

var variants = map[string]tokenmodel.World{
	// Designs that omit or change one rule.
	"no write-back":                       flawed(anytime, tokenmodel.Flaws{NoWriteBack: true}),
	"write-back to any majority":          flawed(anytime, tokenmodel.Flaws{RaiseAnywhere: true}),
	"a larger counter counts":             flawed(upTo(anytime, 3), tokenmodel.Flaws{AcceptLarger: true}),
	"a vote that is over counts":          flawed(forgetting(clocks, 1), tokenmodel.Flaws{CountExpired: true}),
	"a vote leaves the counter alone":     flawed(anytime, tokenmodel.Flaws{StandStill: true}),
	"rejoin without quarantine":           flawed(forgetting(clocks, 1), tokenmodel.Flaws{NoQuarantine: true, NoFloor: true}),
	"rejoin with a majority read at once": flawed(forgetting(clocks, 1), tokenmodel.Flaws{NoQuarantine: true}),
	"rejoin without floor":                flawed(forgetting(clocks, 1), tokenmodel.Flaws{NoFloor: true}),
	"floor lost":                          flawed(clocks, tokenmodel.Flaws{LoseFloor: true}),

	// These variants have no flaw. They check the real protocol for guarantees that it does not claim to give.
	"a node forgets without clocks":   forgetting(anytime, 1),
	"order of returns without clocks": {Nodes: 3, Clients: 2, Ceiling: 2, Order: tokenmodel.ReturnOrder},
}

// The model checker must find a violation in every variant, which shows that each rule and assumption of the protocol is
// needed. The shortest counterexample of each variant is kept as a golden file in testdata, for people to read.
func TestModel_FindsTokenOrderViolationInEveryFlawedVariant(t *testing.T) {
	skipIfShortOrUnderRace(t)
	for name, w := range variants {
		t.Run(name, func(t *testing.T) {
			report := explore(t, w)
			if report.Violation == nil {
				t.Fatalf("%+v has no violation, so the exploration misses a case", w)
			}
			t.Logf("\n%v", report.Violation)
			compare(t, name, report.Violation.String()+"\n")
		})
	}
}

// compare checks got against the golden file of that name.
func compare(t *testing.T, name, got string) {
	t.Helper()
	file := filepath.Join("testdata", strings.ReplaceAll(name, " ", "-")+".golden")
	doctest.Golden(t, file, got)
}

// With World.Lean, the model checker skips some interleavings to save time. It must still find the violation in each flawed
// variant that Lean supports.
func TestLeanModel_FindsViolationsDespiteSkippingInterleavings(t *testing.T) {
	skipIfShortOrUnderRace(t)
	for name, w := range variants {
		if f := w.Flaws; f.NoWriteBack || f.RaiseAnywhere || f.AcceptLarger || f.CountExpired {
			continue // Lean does not support these flaws
		}
		t.Run(name, func(t *testing.T) {
			w.Lean, w.Ceiling = true, 0
			if report := explore(t, w); report.Violation == nil {
				t.Errorf("%+v has no violation, so Lean skips too much", w)
			}
		})
	}
}
