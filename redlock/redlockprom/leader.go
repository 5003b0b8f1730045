package redlockprom

import (
	"context"
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorumlock/redlock/leader"
)

// AddElector exports whether this process is the leader of the elector's role, and whether the elector is healthy.
func (m *Metrics) AddElector(elector *leader.Elector) {
	if isMissing("AddElector", elector) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.electors[text(elector.Role())] = elector
}

// stuckAfter is how long work may go on after the end of its term until the elector counts as unhealthy.
const stuckAfter = time.Minute

// electorGauges are read from an elector.
var electorGauges = []reading[*leader.Elector]{
	gauge("redlock_leader", "1 if this process is the leader, else 0. The sum over all processes is 0 while there is no leader.",
		func(e *leader.Elector) float64 { return truth(e.IsLeader(context.Background()) == nil) }, "role"),
	gauge("redlock_leader_healthy", "1 if the elector is running, leads or can be elected, and has no leader function stuck after its term, else 0.",
		func(e *leader.Elector) float64 { return truth(canLead(e)) }, "role"),
}

// canLead reports whether the elector leads or could be elected. Elector.Healthy alone ignores outages of the nodes, because a
// restart of the process would not end them.
func canLead(e *leader.Elector) bool {
	return e.Healthy(stuckAfter) == nil && (e.IsLeader(context.Background()) == nil || e.Locker().Stats().Available)
}

func (m *Metrics) collectElectors(metrics chan<- prometheus.Metric) {
	m.mu.Lock()
	electors := maps.Clone(m.electors)
	m.mu.Unlock()
	for role, elector := range electors {
		collect(metrics, electorGauges, elector, role)
	}
}
