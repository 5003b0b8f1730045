package fence

import (
	"context"
	"errors"
	"net/http"
)

const (
	// TokenHeader is the request header with the token, in the format of [ParseToken].
	TokenHeader = "Redlock-Token"
	// NewestHeader is the response header with the newest token, if the request was rejected as stale.
	NewestHeader = "Redlock-Newest-Token"
)

// A HandlerOption configures [Handler] and [RegisterHandler].
type HandlerOption func(*httpGuard)

// PlainReads admits requests with a safe method (GET, HEAD, OPTIONS, TRACE) that have no token. What they read must not
// lead to a write. If such a request has a token, it is checked. Default: every request needs a token.
func PlainReads() HandlerOption {
	return func(g *httpGuard) { g.plainReads = true }
}

// Handler calls next only for requests whose token is admitted. The function resource returns the name of a request's
// resource, for example its path. A request with a safe method only registers its token, like a read. Any other is a
// write: no newer token is admitted while next runs. next finds the token in its context ([TokenFrom]).
//
// Other requests get one of these responses:
//
//	412 Precondition Failed     the token is stale; Redlock-Newest-Token has the newest one
//	428 Precondition Required   there is no token
//	400 Bad Request             the token is malformed, there are several, or resource returned an invalid name
//	503 Service Unavailable     the guard failed, so it is not known whether the token is stale
//
// A token is no proof of anything: whoever can send a large one shuts out all holders, until somebody calls Forget. So
// check who is calling before this handler.
//
// The status is 412, not 409, because the token is a precondition in a header, and because clients and proxies may
// retry after a 409, which never helps here.
//
// If the guard loses its lock on the resource while next runs, the response is aborted with [http.ErrAbortHandler], and
// the client gets an error instead of the end of the response. So the last byte of a response with a Content-Length is
// sent after next has returned, and with HTTP/1.0 all of one without.
func Handler(
	guard WriteGuard, resource func(*http.Request) string, next http.Handler, opts ...HandlerOption,
) http.Handler {
	write := func(w http.ResponseWriter, r *http.Request, resource string, token uint64) {
		serveExclusive(guard, next, w, r, resource, token)
	}
	return newHTTPGuard(guard, resource, next, write, opts)
}

// RegisterHandler is [Handler] for a next that checks its own writes, with [Table.InTx], [Column.Update] or [Redis.Run]
// and the token in its context. The token is registered before next runs. Newer tokens are admitted while next runs, so
// a write without a check may destroy the work of a newer holder. Here, too, check first who is calling.
func RegisterHandler(
	guard Guard, resource func(*http.Request) string, next http.Handler, opts ...HandlerOption,
) http.Handler {
	return newHTTPGuard(guard, resource, next, nil, opts)
}

// newHTTPGuard returns a handler that serves writes with write, or like reads if write is nil.
func newHTTPGuard(
	guard Guard, resource func(*http.Request) string, next http.Handler, write serveWithToken, opts []HandlerOption,
) http.Handler {
	g := &httpGuard{guard: guard, resource: resource, next: next}
	g.write = write
	if write == nil {
		g.write = g.register
	}
	for _, opt := range opts {
		if opt != nil {
			opt(g)
		}
	}
	return g
}

// serveWithToken serves a request with a valid token and resource name, if the guard admits the token.
type serveWithToken func(w http.ResponseWriter, r *http.Request, resource string, token uint64)

type httpGuard struct {
	guard      Guard
	resource   func(*http.Request) string
	next       http.Handler
	write      serveWithToken
	plainReads bool
}

// ServeHTTP reads the token, gets the name of the resource, and asks the guard.
func (g *httpGuard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	values := r.Header.Values(TokenHeader)
	switch {
	case len(values) == 0 && safe(r.Method) && g.plainReads:
		g.next.ServeHTTP(w, r)
		return
	case len(values) == 0:
		http.Error(w, "the header "+TokenHeader+" is missing: send the fencing token of your lease", http.StatusPreconditionRequired)
		return
	case len(values) > 1:
		http.Error(w, "the header "+TokenHeader+" is set more than once", http.StatusBadRequest)
		return
	}
	token, err := ParseToken(values[0])
	resource := g.resource(r)
	if err = errors.Join(err, validateResource(resource)); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r = r.WithContext(WithToken(r.Context(), token))
	if safe(r.Method) {
		g.register(w, r, resource, token)
		return
	}
	g.write(w, r, resource, token)
}

func safe(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

// register serves a request if its token is admitted. It does not block newer tokens meanwhile.
func (g *httpGuard) register(w http.ResponseWriter, r *http.Request, resource string, token uint64) {
	if err := g.guard.Register(r.Context(), resource, token); err != nil {
		refuse(w, err)
		return
	}
	g.next.ServeHTTP(w, r)
}

// serveExclusive serves a request if its token is admitted. Meanwhile the guard blocks all others.
func serveExclusive(
	guard WriteGuard, next http.Handler, w http.ResponseWriter, r *http.Request, resource string, token uint64,
) {
	served, answer := false, &response{ResponseWriter: w, http10: !r.ProtoAtLeast(1, 1)}
	err := guard.Write(r.Context(), resource, token, func(ctx context.Context) error {
		served = true
		next.ServeHTTP(answer, r.WithContext(ctx))
		return nil
	})
	switch {
	case err != nil && served:
		panic(http.ErrAbortHandler) // makes net/http close the connection, so that the client sees a failure
	case err != nil:
		refuse(w, err)
	default:
		_ = answer.complete() // if the client is gone, nobody needs the rest
	}
}

// refuse responds to a request that was not admitted. It does not disclose errors of the guard itself.
func refuse(w http.ResponseWriter, err error) {
	if stale, ok := errors.AsType[*StaleError](err); ok {
		w.Header().Set(NewestHeader, FormatToken(stale.Newest))
		http.Error(w, stale.Error(), http.StatusPreconditionFailed)
		return
	}
	http.Error(w, "the fencing token could not be checked: retry later", http.StatusServiceUnavailable)
}
