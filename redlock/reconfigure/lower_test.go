package reconfigure_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

// Clients had a MaxTTL of two seconds. It is lowered while others use the nodes.
func TestTheLongestTTLIsLowered(t *testing.T) {
	const before = 2 * time.Second
	tests := map[string]struct {
		left  bool // a client still has the longer MaxTTL
		spoil func(t *testing.T, servers []*redisserver.Server) error
		err   string
	}{
		"no client has the longer one": {},
		"a client has the longer one":  {left: true, err: "still has a longer MaxTTL"},
		"a node is down":               {spoil: func(_ *testing.T, servers []*redisserver.Server) error { return servers[1].Kill() }, err: "refused"},
		"a node has restarted": {spoil: func(t *testing.T, servers []*redisserver.Server) error {
			if err := servers[1].Kill(); err != nil {
				return err
			}
			return servers[1].Restart(t.Context())
		}, err: "is in quarantine: try again"},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			t.Parallel()
			servers := quorumtest.Fleet(t, 3)
			long, err := redlock.New(optionsOf(servers...), redlock.WithTTL(before), redlock.WithMaxTTL(before))
			must(t, err)
			defer long.Close()
			must(t, long.Bootstrap(t.Context()))
			held, err := long.Acquire(t.Context(), "held")
			must(t, err)
			if !tc.left {
				must(t, held.Release(t.Context()))
				must(t, long.Close())
			}
			if tc.spoil != nil {
				must(t, tc.spoil(t, servers))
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
			must(t, err)
			must(t, lease.Release(t.Context()))
			guards, err := short.Guards(t.Context())
			must(t, err)
			for _, g := range guards {
				if !g.Open || g.MaxTTL != maxTTL || g.LoweredTo != maxTTL {
					t.Errorf("a node says %+v, want the lower TTL", g)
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
