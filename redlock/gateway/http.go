package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/redlock"
)

// readyTimeout limits one readiness check.
const readyTimeout = 2 * time.Second

// Handler returns an HTTP handler with monitoring endpoints. Serve it on a separate address:
//
//	GET /healthz   200 as long as the process runs
//	GET /readyz    200 if [Gateway.Ready] returns nil, else 503 and the reason
//	GET /renewz    200 if leases can be renewed, even in a quarantine or without the data server, else 503 and the reason
//	GET /metrics   counters and gauges in the Prometheus text format
//
// The endpoints require no authentication. They reveal no passwords, but they do reveal the names of the lock nodes.
func (g *Gateway) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "alive") })
	mux.HandleFunc("GET /readyz", probe(g.Ready, "ready"))
	mux.HandleFunc("GET /renewz", probe(g.canRenew, "renewing"))
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write([]byte(g.metrics())) // fails only if the client has disconnected
	})
	return mux
}

// probe returns a handler that replies 200 and success if check returns nil, and otherwise 503 and the error.
func probe(check func(context.Context) error, success string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
		defer cancel()
		if err := check(ctx); err != nil {
			writeText(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		writeText(w, http.StatusOK, success)
	}
}

// canRenew returns nil if holders can renew their leases through this gateway. A quarantine affects all gateways at once, and a
// load balancer that removed them all would cost the holders their leases. The check contacts every lock node, which starts the
// quarantine of a node that has restarted.
func (g *Gateway) canRenew(ctx context.Context) error {
	if g.waitCtx.Err() != nil {
		return errShuttingDown
	}
	err := g.locker.Ready(ctx)
	if _, onlyQuarantined := errors.AsType[*redlock.QuarantineError](err); onlyQuarantined || survey.StillRenews(err) {
		return nil
	}
	return err
}

func writeText(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = fmt.Fprintln(w, text) // fails only if the client has disconnected
}
