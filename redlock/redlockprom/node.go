package redlockprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorumlock/redlock"
)

// nodeGauges are read for each node.
var nodeGauges = []reading[redlock.NodeStats]{
	gauge("redlock_node_up", "1 if the lock node responds, else 0. A node that responds may still grant no locks; see redlock_node_condition.",
		func(n redlock.NodeStats) float64 { return truth(n.Condition != redlock.NodeUnreachable) }, "node"),
	gauge("redlock_node_quarantined", "1 if the lock node grants no locks because it may have lost its data (quarantine), else 0.",
		func(n redlock.NodeStats) float64 { return truth(n.Quarantined) }, "node"),
	counter("redlock_node_clock_steps_total", "Times that the lock node's clock jumped forward or was found running fast.",
		func(n redlock.NodeStats) float64 { return float64(n.Clock.Steps) }, "node"),
}

// replicaGauges are read for each node that is a replicated group.
var replicaGauges = []reading[redlock.ReplicaStats]{
	gauge("redlock_node_replicas_declared", "Replicas that are declared for a replicated group.",
		func(r redlock.ReplicaStats) float64 { return float64(r.Declared) }, "node"),
	gauge("redlock_node_replicas_working", "Replicas of a replicated group that are online, and neither loading nor silent.",
		func(r redlock.ReplicaStats) float64 { return float64(r.Working) }, "node"),
}

// sentinelGauges are read for each node that has a Sentinel URL.
var sentinelGauges = []reading[redlock.SentinelStats]{
	gauge("redlock_node_sentinels_listed", "Sentinels in the URL of a lock node.",
		func(s redlock.SentinelStats) float64 { return float64(s.Listed) }, "node"),
	gauge("redlock_node_sentinels_failing", "Sentinels in the URL of a lock node that do not reply, or name no primary.",
		func(s redlock.SentinelStats) float64 { return float64(s.Failing) }, "node"),
}

var (
	conditionDesc = prometheus.NewDesc("redlock_node_condition",
		"1 for the lock node's present condition, else 0. Only a node that is granting can grant locks.", []string{"node", "condition"}, nil)
	quarantinesDesc = prometheus.NewDesc("redlock_node_quarantines_total",
		"Quarantines that this process has seen on a lock node, by cause.", []string{"node", "cause"}, nil)
)

func collectNode(metrics chan<- prometheus.Metric, node redlock.NodeStats) {
	name := text(node.Node)
	collect(metrics, nodeGauges, node, name)
	if node.Replicated {
		collect(metrics, replicaGauges, node.Replicas, name)
	}
	if node.Sentinels.Listed > 0 {
		collect(metrics, sentinelGauges, node.Sentinels, name)
	}
	for condition, is := range node.Condition.OneHot() {
		metrics <- prometheus.MustNewConstMetric(conditionDesc, prometheus.GaugeValue, truth(is), name, condition)
	}
	// Counts of zero are exported too, because increase() does not see the first sample of a series.
	for cause, count := range node.Quarantines.ByCause() {
		metrics <- prometheus.MustNewConstMetric(quarantinesDesc, prometheus.CounterValue, float64(count), name, cause)
	}
}
