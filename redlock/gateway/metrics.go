package gateway

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
)

// A metricsPage collects metrics in the Prometheus text format.
type metricsPage struct{ text strings.Builder }

// family writes the HELP and TYPE lines that start a metric.
func (p *metricsPage) family(name, kind, help string) {
	fmt.Fprintf(&p.text, "# HELP redlock_gateway_%s %s\n# TYPE redlock_gateway_%s %s\n", name, help, name, kind)
}

func (p *metricsPage) sample(name string, value float64) {
	fmt.Fprintf(&p.text, "redlock_gateway_%s %v\n", name, value)
}

// labelValue escapes exactly the three characters that Prometheus requires to be escaped in a label value.
var labelValue = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// labelled writes a sample with labels, whose names and values alternate.
func (p *metricsPage) labelled(name string, value float64, labels ...string) {
	var pairs []string
	for pair := range slices.Chunk(labels, 2) {
		pairs = append(pairs, pair[0]+`="`+labelValue.Replace(pair[1])+`"`)
	}
	p.sample(name+"{"+strings.Join(pairs, ",")+"}", value)
}

func (p *metricsPage) gauge(name, help string, value int) {
	p.family(name, "gauge", help)
	p.sample(name, float64(value))
}

func (p *metricsPage) counter(name, help string, value uint64) {
	p.family(name, "counter", help)
	p.sample(name, float64(value))
}

func (g *Gateway) metrics() string {
	p, s, l := &metricsPage{}, g.Stats(), g.locker.Stats()
	p.gauge("connections", "Connected clients.", s.Connections)
	p.counter("connections_accepted_total", "Accepted connections.", s.Connected)
	// As a counter, this metric would belong to the family of the gauge above, because parsers drop a counter's suffix _total.
	p.family("connections_total", "untyped", "Deprecated name of redlock_gateway_connections_accepted_total.")
	p.sample("connections_total", float64(s.Connected))
	p.counter("connections_refused_total", "Refused connections: too many clients.", s.Refused)
	p.counter("connections_crowded_out_total", "Connections closed before their login: too many clients.", s.CrowdedOut)
	p.gauge("blocked", "Waiting commands.", s.Blocked)
	p.counter("logins_failed_total", "Failed logins.", s.LoginsFailed)
	p.counter("unauthorised_total", "Commands rejected because the client was not logged in or lacked the permission.", s.Unauthorised)
	p.gauge("leases", "Live leases that this gateway knows.", s.Leases)
	p.gauge("loads", "Clients that are loading a value now.", s.Loads)
	p.gauge("lock_waiting", "Calls waiting for a lock.", l.Waiting)
	p.counter("lock_acquired_total", "Acquired leases.", l.Acquired)
	p.counter("lock_lost_total", "Leases that ended without a release.", l.Lost)
	p.counter("lock_no_quorum_total", "Attempts that failed because too few nodes answered.", l.MissedNoQuorum)
	p.counter("lock_busy_total", "Attempts that failed because the gateway was too busy to ask the nodes in time.", l.MissedBusy)
	p.commands(s)
	p.family("refusals_total", "counter", "Requests that the gateway refused, by the kind of the reason.")
	for _, kind := range refusalKinds {
		p.labelled("refusals_total", float64(s.Refusals[kind.name]), "kind", kind.name)
	}
	p.gauge("lock_available", "1 if the lock nodes can grant a lock, else 0.", truth(l.Available))
	p.gauge("lock_spare_servers", "Further servers that may fail while locks stay available, not counting a primary with failover.",
		l.SpareServers)
	p.nodes(l.Nodes)
	return p.text.String()
}

// nodeGauges have one sample for each lock node for which value returns true.
var nodeGauges = []struct {
	name, help string
	value      func(redlock.NodeStats) (int, bool)
}{
	{
		"node_up", "Whether a lock node replies.",
		func(n redlock.NodeStats) (int, bool) { return truth(n.Condition != redlock.NodeUnreachable), true },
	},
	{
		"node_quarantined", "Whether a lock node is in quarantine and grants no locks.",
		func(n redlock.NodeStats) (int, bool) { return truth(n.Quarantined), true },
	},
	{
		"node_replicas_declared", "Replicas that are declared for a replicated group.",
		func(n redlock.NodeStats) (int, bool) { return n.Replicas.Declared, n.Replicated },
	},
	{
		"node_replicas_working", "Replicas of a replicated group that are online, and neither loading nor silent.",
		func(n redlock.NodeStats) (int, bool) { return n.Replicas.Working, n.Replicated },
	},
	{
		"node_sentinels_listed", "Sentinels in the URL of a lock node.",
		func(n redlock.NodeStats) (int, bool) { return n.Sentinels.Listed, n.Sentinels.Listed > 0 },
	},
	{
		"node_sentinels_failing", "Sentinels in the URL of a lock node that do not reply, or name no primary.",
		func(n redlock.NodeStats) (int, bool) { return n.Sentinels.Failing, n.Sentinels.Listed > 0 },
	},
}

func (p *metricsPage) nodes(nodes []redlock.NodeStats) {
	for _, gauge := range nodeGauges {
		p.family(gauge.name, "gauge", gauge.help)
		for _, n := range nodes {
			if value, applies := gauge.value(n); applies {
				p.labelled(gauge.name, float64(value), "node", n.Node)
			}
		}
	}
	p.family("node_condition", "gauge", "1 for the lock node's present condition, else 0. Only a node that is granting can grant locks.")
	for _, n := range nodes {
		for condition, is := range n.Condition.OneHot() {
			p.labelled("node_condition", float64(truth(is)), "condition", condition, "node", n.Node)
		}
	}
	p.family("node_quarantines_total", "counter", "Quarantines that the gateway has seen on a lock node, by cause.")
	for _, n := range nodes {
		for cause, count := range n.Quarantines.ByCause() {
			p.labelled("node_quarantines_total", float64(count), "cause", cause, "node", n.Node)
		}
	}
}

func truth(is bool) int {
	if is {
		return 1
	}
	return 0
}

func (p *metricsPage) commands(s Stats) {
	families := []struct {
		name, help string
		value      func(CommandStats) float64
	}{
		{"commands_total", "Executed commands.", func(c CommandStats) float64 { return float64(c.Calls) }},
		{"command_seconds_total", "Total time of the executed commands.", func(c CommandStats) float64 { return c.Took.Seconds() }},
		{"commands_failed_total", "Executed commands that returned an error.", func(c CommandStats) float64 { return float64(c.Failed) }},
		{"commands_rejected_total", "Commands rejected before execution.", func(c CommandStats) float64 { return float64(c.Rejected) }},
	}
	for _, f := range families {
		p.family(f.name, "counter", f.help)
		for _, c := range s.ByCommand {
			p.labelled(f.name, f.value(c), "command", c.Name)
		}
	}
}
