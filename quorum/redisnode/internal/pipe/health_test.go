package pipe

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestNoteGuard_CountsLaterEventsOnlyIfTheyRecur(t *testing.T) {
	failover := func(restartedBy quorum.TermCause, repeats int) quorum.Term {
		return quorum.Term{ID: "id", Cause: quorum.TermNewPrimary, RestartedBy: restartedBy, Repeats: repeats}
	}
	var h health
	for _, state := range []quorum.GuardState{
		{RunID: "old", FirstAsked: 1, Open: true, Term: failover(0, 1)},
		{RunID: "new", FirstAsked: 2, Term: failover(quorum.TermReconnection, 1)}, // a replica has attached before the node connected
		{RunID: "new", FirstAsked: 2, Term: failover(quorum.TermReconnection, 1)},
		{RunID: "new", FirstAsked: 3, Term: failover(quorum.TermReconnection, 2)},
		{RunID: "new", FirstAsked: 4, Term: failover(quorum.TermEviction, 3)},
	} {
		h.noteGuard(&state, 0)
	}
	if want := (quorum.QuarantineCounts{NewPrimary: 1, Eviction: 1}); h.quarantines != want {
		t.Errorf("quarantines = %+v, want %+v", h.quarantines, want)
	}
}
