package tokenmodel_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/tokenmodel"
)

// The protocol guarantees the order of tokens under two sets of assumptions. Without assumptions about clocks, an acquire
// that begins after another has returned gets a larger token (BeginOrder). With reliable clocks, whichever acquire returns
// later gets the larger token (ReturnOrder).
var (
	noClocks   = tokenmodel.World{HandOver: true, Order: tokenmodel.BeginOrder}
	withClocks = tokenmodel.World{HandOver: true, Order: tokenmodel.ReturnOrder, Clocks: true}
)

// sized returns w with the given numbers of nodes and clients.
func sized(w tokenmodel.World, nodes, clients int) tokenmodel.World {
	w.Nodes, w.Clients = nodes, clients
	return w
}

func lean(w tokenmodel.World) tokenmodel.World {
	w.Lean = true
	return w
}

func forgetting(w tokenmodel.World, times int) tokenmodel.World {
	w.Forgets = times
	return w
}

func upTo(w tokenmodel.World, ceiling int) tokenmodel.World {
	w.Ceiling = ceiling
	return w
}

// The protocol as designed issues unique, increasing tokens in every reachable state.
func TestProtocol_IssuesIncreasingTokensInSmallModels(t *testing.T) {
	skipIfShortOrUnderRace(t)
	holdsIn(t, map[string]tokenmodel.World{
		"no clocks, up to token 3": upTo(sized(noClocks, 3, 2), 3),
		"one forgets":              forgetting(sized(withClocks, 3, 2), 1),
		"one node":                 sized(noClocks, 1, 3),
		"lean, no clocks":          lean(sized(noClocks, 3, 2)),
		"lean, one forgets":        lean(forgetting(sized(withClocks, 3, 2), 1)),
		"lean, two forget":         lean(forgetting(sized(withClocks, 3, 2), 2)),
		"lean, four nodes":         lean(forgetting(sized(withClocks, 4, 2), 1)),
		"lean, 3 clients":          lean(sized(noClocks, 3, 3)),
		"lean, 3 clients, forgets": lean(forgetting(sized(withClocks, 3, 3), 1)),
		"lean, 5 nodes, no clocks": lean(sized(noClocks, 5, 2)),
	})
}

// These larger worlds take minutes to explore; make model runs them.
func TestProveProtocol_IssuesIncreasingTokensInLargeModels(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	skipIfShortOrUnderRace(t)
	holdsIn(t, map[string]tokenmodel.World{
		"no clocks, up to token 4":        upTo(sized(noClocks, 3, 2), 4),
		"two forget, up to token 3":       upTo(forgetting(sized(withClocks, 3, 2), 2), 3),
		"3 clients, no clocks, up to 2":   upTo(sized(noClocks, 3, 3), 2),
		"3 clients, one forgets, up to 2": upTo(forgetting(sized(withClocks, 3, 3), 1), 2),
		"5 nodes, no clocks, up to 2":     upTo(sized(noClocks, 5, 2), 2),
		"5 nodes, clocks, up to 2":        upTo(sized(withClocks, 5, 2), 2),
		"lean, 5 nodes, one forgets":      lean(forgetting(sized(withClocks, 5, 2), 1)),
		"lean, 5 nodes, 3 clients":        lean(sized(noClocks, 5, 3)),
	})
}

// holdsIn explores each world. It fails if a guarantee is violated, or if an expected event never occurs.
func holdsIn(t *testing.T, worlds map[string]tokenmodel.World) {
	for name, w := range worlds {
		t.Run(name, func(t *testing.T) {
			report := explore(t, w)
			if report.Violation != nil {
				t.Fatalf("%+v\n%v", w, report.Violation)
			}
			for _, event := range expected(w) {
				if report.Seen[event] == 0 {
					t.Errorf("the event %[2]q never occurred in %+[1]v, so the model misses a case", w, event)
				}
			}
		})
	}
}

// expected returns the events that must occur in a world. Without this check, a model that explores too little would pass.
func expected(w tokenmodel.World) []tokenmodel.Event {
	events := []tokenmodel.Event{tokenmodel.Duplicate, tokenmodel.Expired, tokenmodel.Disused}
	if w.Nodes >= 3 {
		events = append(events, tokenmodel.Contended, tokenmodel.Raised, tokenmodel.Refused, tokenmodel.Restarted, tokenmodel.Died)
	}
	if w.Nodes >= 3 && w.Forgets > 0 {
		events = append(events, tokenmodel.Forgot, tokenmodel.Reopened, tokenmodel.CountedReopened)
	}
	if !w.Lean {
		events = append(events, tokenmodel.Repeated, tokenmodel.Late, tokenmodel.LostReply, tokenmodel.LateReply, tokenmodel.HandedOver)
	}
	return events
}

// explore explores the world, and logs the number of states.
func explore(t *testing.T, w tokenmodel.World) tokenmodel.Report {
	t.Helper()
	start := time.Now()
	report, err := tokenmodel.Explore(w)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d nodes, %d clients: %d states, %d steps, depth %d, %.1f s",
		w.Nodes, w.Clients, report.States, report.Steps, report.Depth, time.Since(start).Seconds())
	return report
}

func skipIfShortOrUnderRace(t *testing.T) {
	t.Helper()
	if testing.Short() || raceEnabled {
		t.Skip("make simulate runs it: the exploration is single-threaded, and ten times slower with the race detector")
	}
}

func TestExplore_RejectsInvalidModelParameters(t *testing.T) {
	tests := map[string]struct {
		world tokenmodel.World
		want  []string // parts of the error
	}{
		"nothing set":     {tokenmodel.World{}, []string{"Nodes 0 is not within 1 to 5", "Clients 0 is not within 1 to 3"}},
		"too much of all": {tokenmodel.World{Nodes: 6, Clients: 4, Forgets: 3, Ceiling: 31}, []string{"Nodes 6", "Clients 4", "Forgets 3", "Ceiling 31"}},
		"lean with an incompatible flaw": {
			tokenmodel.World{Nodes: 3, Clients: 2, Lean: true, Flaws: tokenmodel.Flaws{NoWriteBack: true}},
			[]string{"a lean world does not fit"},
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := tokenmodel.Explore(tc.world)
			if err == nil {
				t.Fatalf("Explore(%+v) found nothing wrong", tc.world)
			}
			for _, want := range tc.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("Explore(%+v) = %v, want %q in it", tc.world, err, want)
				}
			}
		})
	}
}
