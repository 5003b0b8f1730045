package gateway

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// readyTimeout limits one readiness check.
const readyTimeout = 2 * time.Second

// Handler returns an HTTP handler with monitoring endpoints. Serve it on a separate address:
//
//	GET /healthz   200 as long as the process runs
//	GET /readyz    200 if [Gateway.Ready] returns nil, else 503 and the reason
//	GET /metrics   counters and gauges in the Prometheus text format
//
// The endpoints require no authentication. They reveal no passwords, but they do reveal the names of the lock nodes.
func (g *Gateway) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "alive") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
		defer cancel()
		if err := g.Ready(ctx); err != nil {
			writeText(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		writeText(w, http.StatusOK, "ready")
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write([]byte(g.metrics())) // fails only if the client has disconnected
	})
	return mux
}

func writeText(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = fmt.Fprintln(w, text) // fails only if the client has disconnected
}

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

// labelled writes a sample with one label, whose name is label and whose value is labelText.
func (p *metricsPage) labelled(name, label, labelText string, value float64) {
	p.sample(name+"{"+label+`="`+labelValue.Replace(labelText)+`"}`, value)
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
	p.counter("connections_total", "Accepted connections.", s.Connected)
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
		p.labelled("refusals_total", "kind", kind.name, float64(s.Refusals[kind.name]))
	}
	p.nodes(l, "node_up", "Whether a lock node replies.", func(n redlock.NodeStats) bool { return !n.Down })
	p.nodes(l, "node_quarantined", "Whether a lock node is in quarantine and grants no locks.",
		func(n redlock.NodeStats) bool { return n.Quarantined })
	return p.text.String()
}

// nodes writes a gauge with one sample per lock node: 1 if the predicate is true for the node, and 0 otherwise.
func (p *metricsPage) nodes(l redlock.Stats, name, help string, is func(redlock.NodeStats) bool) {
	p.family(name, "gauge", help)
	for _, n := range l.Nodes {
		value := 0.0
		if is(n) {
			value = 1
		}
		p.labelled(name, "node", n.Node, value)
	}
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
			p.labelled(f.name, "command", c.Name, f.value(c))
		}
	}
}
