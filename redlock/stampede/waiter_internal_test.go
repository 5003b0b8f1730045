package stampede

import (
	"testing"

	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// The key may have been invalidated at any time after the start of a load that has lost its claim.
func TestFencedAnnouncement_ServesOnlyCallsFromBeforeItsLoad(t *testing.T) {
	c := newUnreachableCache(t)
	w := waiter[string]{cache: c, task: task[string]{key: "k", flight: &flight[string]{}}}
	m := transport.Delivery{Message: format.ValueMessage(format.MsgFenced, format.Frame{Payload: []byte(`"v"`)}.Encode(), 0)}
	if out := w.handleMessage(t.Context(), m); out.known() {
		t.Errorf("outcome %+v, want none for a load whose start was not heard", out)
	}
	m.Began = 5
	out := w.handleMessage(t.Context(), m)
	if early := out.forCall(task[string]{callSeq: 4}); early.entry.Value != "v" {
		t.Errorf("an earlier call gets %+v, want the value", early)
	}
	if late := out.forCall(task[string]{callSeq: 6}); !late.retry {
		t.Errorf("a later call gets %+v, want a retry", late)
	}
}
