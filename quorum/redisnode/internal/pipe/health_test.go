package pipe

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestNoteGuard_CountsEachQuarantineOnceAndRecognizesFailover(t *testing.T) {
	reconnection := quorum.Term{ID: "id", Cause: quorum.TermReconnection}
	var h health
	for _, state := range []quorum.GuardState{
		{RunID: "old", FirstAsked: 1, Open: true, Term: reconnection},
		{RunID: "new", FirstAsked: 2, Term: reconnection}, // a replica has attached before the node reached the new primary
		{RunID: "new", FirstAsked: 2, Term: reconnection},
		{RunID: "new", FirstAsked: 3, Term: reconnection},
	} {
		h.noteGuard(&state, 0)
	}
	if want := (quorum.QuarantineCounts{NewPrimary: 1, Reconnection: 1}); h.quarantines != want {
		t.Errorf("quarantines = %+v, want %+v", h.quarantines, want)
	}
}
