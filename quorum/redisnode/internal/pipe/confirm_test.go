package pipe

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
)

func TestTimeout_BlamesReplicasOnlyIfTheyHadTheirTime(t *testing.T) {
	for name, tc := range map[string]struct {
		blocked            time.Duration
		failedBefore, want bool
	}{
		"WAIT has just begun":              {blocked: ms},
		"WAIT has had half of the timeout": {blocked: 250 * ms},
		"WAIT has had the whole timeout":   {blocked: 500 * ms, want: true},
		"the previous WAIT has failed too": {blocked: 250 * ms, failedBefore: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			p := pipeWithLanes(t, now)
			p.Explainer.Topology = explain.Group
			p.box.send(new(batch), now.Add(-tc.blocked))
			if p.link.inWait = true; tc.failedBefore {
				p.health.unconfirmedAt = now
			}
			for _, sent := range []bool{false, true} {
				err := p.timeouts(now).of(&request{timeout: 500 * ms, sent: sent})
				failure, _ := errors.AsType[*quorum.NodeError](err)
				if failure.Code == "REPLICAS" != tc.want || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, quorum.ErrUnsent) == sent {
					t.Errorf("sent: %v, error: %v; want a timeout that blames the replicas: %v", sent, err, tc.want)
				}
				if tc.blocked > slowReplicas && failure.Code == "" {
					t.Errorf("sent: %v, error: %v; want a code, or the engine reports a server that has replied as down", sent, err)
				}
			}
		})
	}
}

func TestTermCheck_IsLeftToBatchInFlight(t *testing.T) {
	now := time.Now()
	p := pipeWithLanes(t, now)
	if !p.needsTermCheck(time.Second) {
		t.Error("an idle node does not check its term")
	}
	p.box.send(&batch{plan: grouprules.Plan{ChecksTerm: true}}, now)
	if p.needsTermCheck(time.Second) {
		t.Error("the node checks its term although a check is in flight")
	}
}
