package gateway_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// Prometheus rejects a whole page if it has an escape sequence that it does not know, such as \t or \u200b.
func TestMetrics_EscapesLabelsForPrometheus(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.nodes = []*memnode.Node{memnode.New("a\t\u200b\"\\\n", clock.System())}
	_, page := f.gateway().page("/metrics")
	for _, want := range []string{"node_up", "node_quarantined"} {
		want = "\nredlock_gateway_" + want + "{node=\"a\t\u200b\\\"\\\\\\n\"} "
		if !strings.Contains(page, want) {
			t.Errorf("the page has no line %q:\n%s", want, page)
		}
	}
}
