package fence_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// byPath wraps a handler in fence.Handler, with the URL path as the resource name.
func byPath(guard fence.WriteGuard, next http.HandlerFunc, opts ...fence.HandlerOption) http.Handler {
	return fence.Handler(guard, func(r *http.Request) string { return r.URL.Path }, next, opts...)
}

func TestHandler_ReturnsHTTPStatusForValidStaleMissingOrMalformedToken(t *testing.T) {
	guard := fence.NewMemory()
	testkit.Must(t, guard.Register(t.Context(), "/a", 34))
	strict := byPath(guard, func(http.ResponseWriter, *http.Request) {})
	lax := byPath(guard, func(http.ResponseWriter, *http.Request) {}, nil, fence.PlainReads()) // a nil option does nothing
	nameless := fence.Handler(guard, func(*http.Request) string { return "" }, http.NotFoundHandler())
	broken := byPath(brokenGuard{}, func(http.ResponseWriter, *http.Request) {})

	tests := map[string]struct {
		handler http.Handler
		method  string
		tokens  []string
		want    int
	}{
		"the holder writes":                       {strict, "PUT", []string{"34"}, 200},
		"the holder reads":                        {strict, "GET", []string{"34"}, 200},
		"an old holder writes":                    {strict, "PUT", []string{"33"}, 412},
		"an old holder reads":                     {strict, "GET", []string{"33"}, 412},
		"an old holder deletes":                   {strict, "DELETE", []string{"33"}, 412},
		"a write without a token":                 {strict, "POST", nil, 428},
		"a read without a token":                  {strict, "GET", nil, 428},
		"PlainReads, GET without a token":         {lax, "GET", nil, 200},
		"PlainReads, HEAD without a token":        {lax, "HEAD", nil, 200},
		"PlainReads, write without a token":       {lax, "PATCH", nil, 428},
		"PlainReads, read with a stale token":     {lax, "GET", []string{"33"}, 412},
		"a lease without a token":                 {strict, "PUT", []string{"0"}, 400},
		"an empty token":                          {strict, "PUT", []string{""}, 400},
		"a word":                                  {strict, "PUT", []string{"newest"}, 400},
		"two tokens":                              {strict, "PUT", []string{"34", "35"}, 400},
		"two tokens in one line":                  {strict, "PUT", []string{"34, 35"}, 400},
		"a resource without a name":               {nameless, "PUT", []string{"34"}, 400},
		"the guard does not answer a write":       {broken, "PUT", []string{"34"}, 503},
		"the guard does not answer a read":        {broken, "GET", []string{"34"}, 503},
		"an unknown method with a stale token":    {strict, "BREW", []string{"33"}, 412},
		"an unknown method with the newest token": {strict, "BREW", []string{"34"}, 200},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			request := httptest.NewRequest(tc.method, "/a", http.NoBody)
			request.Header[fence.TokenHeader] = tc.tokens
			answer := httptest.NewRecorder()
			tc.handler.ServeHTTP(answer, request)
			if answer.Code != tc.want {
				t.Errorf("status %d, want %d: %s", answer.Code, tc.want, answer.Body)
			}
			if strings.Contains(answer.Body.String(), "hunter2") {
				t.Errorf("the response leaks the guard's error: %s", answer.Body)
			}
			newest := answer.Header().Get(fence.NewestHeader)
			if stale := tc.want == 412; stale != (newest == "34") {
				t.Errorf("status %d with the newest token %q, want 34 only with status 412", answer.Code, newest)
			}
		})
	}
}

var errBroken = errors.New("connection refused to 10.0.0.7, password hunter2")

// A brokenGuard always fails, like one whose database is down.
type brokenGuard struct{}

func (brokenGuard) Register(context.Context, string, uint64) error { return errBroken }

func (brokenGuard) Write(context.Context, string, uint64, func(context.Context) error) error {
	return errBroken
}

// put sends a PUT request with the token of ctx, if it has one.
func put(t *testing.T, client *http.Client, ctx context.Context, url string) (*http.Response, error) { //nolint:revive // t comes first in a helper
	t.Helper()
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, url, http.NoBody)
	testkit.Must(t, err)
	guarded := *client
	guarded.Transport = fence.Transport(client.Transport)
	return guarded.Do(request)
}

// While Handler serves a write, a holder with a newer token has to wait until the write is done. The newer holder does not
// wait while Handler serves a read, however long the read takes. It does not wait for a request to a RegisterHandler
// either, because there the wrapped handler has to present the token with each of its own writes.
func TestHandler_BlocksNewerTokenOnlyDuringWrite(t *testing.T) {
	path := func(r *http.Request) string { return r.URL.Path }
	tests := map[string]struct {
		method string
		guard  func(guard *fence.Memory, next http.Handler) http.Handler
		newer  error // newer is the result of Register with a newer token, during the request
		then   error // then is the result of Register with the old token, after the request
	}{
		"a write":                         {http.MethodPut, func(g *fence.Memory, next http.Handler) http.Handler { return fence.Handler(g, path, next) }, context.DeadlineExceeded, nil},
		"a read":                          {http.MethodGet, func(g *fence.Memory, next http.Handler) http.Handler { return fence.Handler(g, path, next) }, nil, fence.ErrStale},
		"a write through RegisterHandler": {http.MethodPut, func(g *fence.Memory, next http.Handler) http.Handler { return fence.RegisterHandler(g, path, next) }, nil, fence.ErrStale},
	}
	for what, tc := range tests {
		synctest.Test(t, func(t *testing.T) {
			guard, served := fence.NewMemory(), false
			handler := tc.guard(guard, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				served = fence.TokenFrom(r.Context()) == 34
				impatient, cancel := context.WithTimeout(r.Context(), time.Second)
				defer cancel()
				if err := guard.Register(impatient, "/a", 35); !errors.Is(err, tc.newer) {
					t.Errorf("%s: a newer holder: %v, want %v", what, err, tc.newer)
				}
			}))
			request := httptest.NewRequest(tc.method, "/a", http.NoBody)
			testkit.Must(t, fence.SetToken(request, 34))
			handler.ServeHTTP(httptest.NewRecorder(), request)
			if err := guard.Register(t.Context(), "/a", 34); !served || !errors.Is(err, tc.then) {
				t.Errorf("%s: served with its token: %v; then %v, want %v", what, served, err, tc.then)
			}
		})
	}
}

// A failsAfterWriteGuard runs the write and then returns an error, like a guard that lost its lock on the resource during
// the write.
type failsAfterWriteGuard struct{ *fence.Memory }

func (g failsAfterWriteGuard) Write(ctx context.Context, resource string, token uint64, write func(context.Context) error) error {
	return errors.Join(g.Memory.Write(ctx, resource, token, write), errBroken)
}

// If the guard fails after the handler has run, the client must get an error, however much of the response was already sent.
func TestHandler_AbortsResponseIfGuardFailsAfterWrite(t *testing.T) {
	respond := func(w http.ResponseWriter, r *http.Request) {
		size, _ := strconv.Atoi(r.URL.Query().Get("size"))
		if r.URL.Query().Has("announced") {
			w.Header().Set("Content-Length", strconv.Itoa(size))
		}
		if size == 0 && !r.URL.Query().Has("announced") {
			w.WriteHeader(http.StatusNoContent)
		}
		for _, part := range []int{size / 2, 0, size - size/2} {
			if n, err := w.Write(make([]byte, part)); n != part || err != nil && size > 0 {
				t.Errorf("%d of %d bytes written, error %v", n, part, err)
			}
			if r.URL.Query().Has("flushed") {
				w.(http.Flusher).Flush()
			}
		}
	}
	good, bad := httptest.NewServer(byPath(fence.NewMemory(), respond)), httptest.NewServer(byPath(failsAfterWriteGuard{fence.NewMemory()}, respond))
	defer good.Close()
	defer bad.Close()
	for protocol, put := range map[string]func(server *httptest.Server, path string) (*http.Response, error){
		"HTTP/1.1": func(server *httptest.Server, path string) (*http.Response, error) {
			return put(t, server.Client(), fence.WithToken(t.Context(), 34), server.URL+path)
		},
		"HTTP/1.0": func(server *httptest.Server, path string) (*http.Response, error) {
			return putHTTP10(t, server, path)
		},
	} {
		for _, size := range []int{0, 1, 2000, 3000, 100_000} {
			for _, how := range []string{"", "&announced", "&flushed", "&announced&flushed"} {
				read := func(server *httptest.Server) (int, error) {
					response, err := put(server, fmt.Sprintf("/a?size=%d%s", size, how))
					if err != nil {
						return 0, err
					}
					defer response.Body.Close()
					body, err := io.ReadAll(response.Body)
					return len(body), err
				}
				if n, err := read(good); n != size || err != nil {
					t.Errorf("%s, %d bytes%s: got %d, error %v", protocol, size, how, n, err)
				}
				if n, err := read(bad); err == nil {
					t.Errorf("%s, %d bytes%s after the lock was lost: got %d of them and no error", protocol, size, how, n)
				}
			}
		}
	}
}

// putHTTP10 sends a PUT request with HTTP/1.0, as some proxies do.
func putHTTP10(t *testing.T, server *httptest.Server, path string) (*http.Response, error) {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", server.Listener.Addr().String())
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = conn.Close() })
	if _, err := fmt.Fprintf(conn, "PUT %s HTTP/1.0\r\n%s: 34\r\n\r\n", path, fence.TokenHeader); err != nil {
		return nil, err
	}
	return http.ReadResponse(bufio.NewReader(conn), nil)
}

func TestTransport_SendsTokenAndCheckResponseReportsStale(t *testing.T) {
	server := httptest.NewServer(byPath(fence.NewMemory(), func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	for _, step := range []struct {
		ctx    context.Context
		status int
		newest uint64
	}{
		{fence.WithToken(t.Context(), 34), 200, 0},
		{fence.WithToken(t.Context(), 33), 412, 34},
		{fence.WithToken(t.Context(), fence.MaxToken), 200, 0},
		{fence.WithToken(t.Context(), fence.MaxToken-1), 412, fence.MaxToken},
		{t.Context(), 428, 0},
	} {
		response, err := put(t, server.Client(), step.ctx, server.URL+"/a")
		testkit.Must(t, err)
		response.Body.Close()
		if response.StatusCode != step.status {
			t.Errorf("status %d, want %d", response.StatusCode, step.status)
		}
		err = fence.CheckResponse(response)
		stale, ok := errors.AsType[*fence.StaleError](err)
		if !ok {
			stale = &fence.StaleError{}
		}
		if stale.Newest != step.newest || ok && (stale.Resource != "/a" || stale.Token != fence.TokenFrom(step.ctx)) {
			t.Errorf("CheckResponse = %v, want newest %d", err, step.newest)
		}
	}
}

func TestTransport_RejectsInvalidTokenAndClosesBody(t *testing.T) {
	body := &closable{Reader: strings.NewReader("x")}
	request := httptest.NewRequestWithContext(fence.WithToken(t.Context(), 0), http.MethodPut, "http://127.0.0.1:1/", body)
	response, err := fence.Transport(nil).RoundTrip(request)
	if !errors.Is(err, fence.ErrBadToken) || !body.closed {
		t.Errorf("error %v, body closed: %v, want ErrBadToken and yes", err, body.closed)
	}
	if response != nil {
		response.Body.Close()
	}
}

type closable struct {
	io.Reader
	closed bool
}

func (c *closable) Close() error { c.closed = true; return nil }

func TestCheckResponse_ReportsStaleTokenOnlyForStatus412WithValidHeader(t *testing.T) {
	request := httptest.NewRequest(http.MethodPut, "/a", http.NoBody)
	for name, tc := range map[string]struct {
		response http.Response
		want     error
	}{
		"If-Match":           {http.Response{StatusCode: http.StatusPreconditionFailed, Header: http.Header{}, Request: request}, nil},
		"a success":          {http.Response{StatusCode: http.StatusOK, Header: http.Header{fence.NewestHeader: {"34"}}, Request: request}, nil},
		"a malformed header": {http.Response{StatusCode: http.StatusPreconditionFailed, Header: http.Header{fence.NewestHeader: {"x"}}, Request: request}, fence.ErrBadToken},
	} {
		if err := fence.CheckResponse(&tc.response); !errors.Is(err, tc.want) {
			t.Errorf("%s: CheckResponse = %v, want %v", name, err, tc.want)
		}
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// A RoundTripper must not change the request that it was given.
func TestTransport_DoesNotModifyRequest(t *testing.T) {
	sent := ""
	base := roundTripper(func(r *http.Request) (*http.Response, error) {
		sent = r.Header.Get(fence.TokenHeader)
		return nil, errBroken
	})
	request := httptest.NewRequestWithContext(fence.WithToken(t.Context(), 34), http.MethodPut, "/a", http.NoBody)
	response, err := fence.Transport(base).RoundTrip(request)
	if response != nil {
		response.Body.Close()
	}
	if !errors.Is(err, errBroken) || sent != "34" {
		t.Errorf("token %q was sent, error %v, want 34 and %v", sent, err, errBroken)
	}
	if left := request.Header.Get(fence.TokenHeader); left != "" {
		t.Errorf("the caller's request now has the token %q", left)
	}
}
