package reconfigure_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

// Clients have used a MaxTTL of two seconds, and the nodes have recorded that value. LowerMaxTTL lowers the recorded
// value, but only if all nodes are healthy and no client still uses the longer MaxTTL.
func TestLowerMaxTTL_FailsIfNodeIsUnhealthyOrClientUsesLongerMaxTTL(t *testing.T) {
	t.Parallel()
	const before = 2 * time.Second
	tests := map[string]struct {
		left    bool // a client still has the longer MaxTTL
		disrupt func(t *testing.T, servers []*redisserver.Server) error
		err     string
	}{
		"no client has the longer MaxTTL": {},
		"a client has the longer MaxTTL":  {left: true, err: "still has a longer MaxTTL"},
		"a node is down":                  {disrupt: func(_ *testing.T, servers []*redisserver.Server) error { return servers[1].Kill() }, err: "refused"},
		"a node has restarted": {disrupt: func(t *testing.T, servers []*redisserver.Server) error {
			if err := servers[1].Kill(); err != nil {
				return err
			}
			return servers[1].Restart(t.Context())
		}, err: "is in quarantine: try again"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := quorumtest.Fleet(t, 3)
			long, err := redlock.New(optionsOf(servers...), redlock.WithTTL(before), redlock.WithMaxTTL(before))
			testkit.Must(t, err)
			defer long.Close()
			testkit.Must(t, long.Bootstrap(t.Context()))
			held, err := long.Acquire(t.Context(), "held")
			testkit.Must(t, err)
			if !tc.left {
				_ = held.Release(t.Context()) // on a busy machine the release may time out, and the lock then expires
				testkit.Must(t, long.Close())
			}
			if tc.disrupt != nil {
				testkit.Must(t, tc.disrupt(t, servers))
			}
			longest, err := reconfigure.LowerMaxTTL(t.Context(), lowering(servers))
			if tc.err != "" {
				if err == nil || !strings.Contains(err.Error(), tc.err) {
					t.Errorf("LowerMaxTTL = %v, %v; want %q", longest, err, tc.err)
				}
				return
			}
			if err != nil || longest != maxTTL {
				t.Fatalf("LowerMaxTTL = %v, %v; want %v", longest, err, maxTTL)
			}
			short := newLocker(t, servers...)
			lease, err := short.Acquire(t.Context(), "job")
			testkit.Must(t, err)
			_ = lease.Release(t.Context()) // on a busy machine, the short lease may have ended
			for _, g := range guardsOf(t, short) {
				if !g.Open || g.MaxTTL != maxTTL || g.LoweredTo != maxTTL {
					t.Errorf("guard state = %+v, want an open node with the lower MaxTTL", g)
				}
			}
			if longest, err := reconfigure.LowerMaxTTL(t.Context(), lowering(servers)); err != nil || longest != maxTTL {
				t.Errorf("LowerMaxTTL once more = %v, %v", longest, err)
			}
		})
	}
}

func lowering(servers []*redisserver.Server) reconfigure.Lowering {
	return reconfigure.Lowering{Nodes: optionsOf(servers...), MaxTTL: maxTTL}
}
