package inspect

import (
	"context"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A scriptedScanner delivers a page after each of its pauses, and then returns err.
type scriptedScanner struct {
	quorum.Node
	pauses []time.Duration
	err    error
}

func (scriptedScanner) Name() string { return "n" }

func (n scriptedScanner) Scan(ctx context.Context, _ redisnode.Scan, visit func(redisnode.ScanPage)) error {
	for i, pause := range n.pauses {
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
		visit(redisnode.ScanPage{Looked: 500 * (i + 1)})
	}
	return n.err
}

func TestSearch_AbandonsOnlySilentNodeThatIsNotNeeded(t *testing.T) {
	const short = slowNodeDelay / 2
	pausing := func(pauses ...time.Duration) scriptedScanner { return scriptedScanner{pauses: pauses} }
	quick, stalling := pausing(0), pausing(0, time.Minute)
	restarted := []redlock.NodeGuard{{State: redlock.Restarted, Quarantine: time.Hour}, {}, {}}
	tests := map[string]struct {
		second, third scriptedScanner
		guards        []redlock.NodeGuard
		rate          int
		abandoned     bool
		took          time.Duration
	}{
		"a node freezes during its scan":    {quick, stalling, nil, 1e9, true, slowNodeDelay},
		"a long scan makes progress":        {quick, pausing(short, short, short, short), nil, 1e9, false, 4 * short},
		"a low rate causes long pauses":     {quick, pausing(0, 5*time.Second), nil, 100, false, 5 * time.Second},
		"another node has failed":           {scriptedScanner{err: os.ErrClosed}, stalling, nil, 1e9, false, time.Minute},
		"another node is in quarantine":     {quick, stalling, restarted, 1e9, false, time.Minute},
		"another node has yet to finish it": {pausing(30 * time.Second), stalling, nil, 1e9, true, 30 * time.Second},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := ListCommand{Rate: tc.rate}
				c.Nodes = make([]string, 3)
				s, began := newSearch(c, io.Discard), time.Now()
				s.scanNodes(t.Context(), []quorum.Node{quick, tc.second, tc.third}, tc.guards)
				took, abandoned := time.Since(began), s.nodes[2].Error == errAbandoned.Error()
				if abandoned != tc.abandoned || took < tc.took || took > tc.took+silenceCheckInterval {
					t.Errorf("after %v, the third node has the error %q; want abandoned = %v after %v", took, s.nodes[2].Error, tc.abandoned, tc.took)
				}
			})
		})
	}
}
