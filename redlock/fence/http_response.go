package fence

import (
	"bufio"
	"net"
	"net/http"
)

// A response is not complete before the guard has confirmed the write. Otherwise the client could take it for a success
// before the guard notices that it has lost its lock. What is kept back depends on how the client recognizes the end:
//
//   - by the announced length: the last byte;
//   - by a message of its own, from HTTP/1.1 on: nothing, as that is not sent if the response is aborted;
//   - by the end of the connection, with HTTP/1.0, which many proxies speak: everything;
//   - by the headers, if there is no body: these.
type response struct {
	http.ResponseWriter
	http10 bool
	status int // 0 until the handler has set it
	kept   []byte
}

var (
	_ http.Flusher  = (*response)(nil)
	_ http.Hijacker = (*response)(nil)
)

// Write implements [http.ResponseWriter].
func (r *response) Write(p []byte) (int, error) {
	if r.endsWithConnection() {
		r.kept = append(r.kept, p...)
		return len(p), nil
	}
	if err := r.complete(); err != nil {
		return 0, err
	}
	if len(p) == 0 || r.Header().Get("Content-Length") == "" {
		return r.ResponseWriter.Write(p)
	}
	n, err := r.ResponseWriter.Write(p[:len(p)-1])
	if err != nil {
		return n, err
	}
	r.kept = append(r.kept, p[len(p)-1])
	return len(p), nil
}

func (r *response) endsWithConnection() bool {
	return r.http10 && r.Header().Get("Content-Length") == ""
}

func (r *response) endsWithHeaders() bool {
	return r.status == http.StatusNoContent || r.status == http.StatusNotModified || r.Header().Get("Content-Length") == "0"
}

// WriteHeader implements [http.ResponseWriter].
func (r *response) WriteHeader(status int) {
	if r.status < http.StatusOK { // it was informational, or there was none
		r.status = status
	}
	r.ResponseWriter.WriteHeader(status)
}

// complete sends what was kept back.
func (r *response) complete() error {
	if len(r.kept) == 0 {
		return nil
	}
	_, err := r.ResponseWriter.Write(r.kept)
	r.kept = r.kept[:0]
	return err
}

// Unwrap lets [http.ResponseController] find what else the connection can do.
func (r *response) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// Flush implements [http.Flusher]. It does nothing if the client would take what it gets for the whole response.
func (r *response) Flush() {
	if !r.endsWithConnection() && !r.endsWithHeaders() {
		_ = http.NewResponseController(r.ResponseWriter).Flush()
	}
}

// Hijack implements [http.Hijacker] for such handlers.
func (r *response) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(r.ResponseWriter).Hijack()
}
