package conntest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// A Relay accepts connections of one kind, and forwards them to a server. All methods are safe for concurrent use.
type Relay struct {
	kind     Kind
	upstream func(context.Context) (net.Conn, error)
	tls      *tls.Config
	// listener is nil if the kind is in memory.
	listener net.Listener
	ctx      context.Context // canceled when the test has ended
	work     sync.WaitGroup

	mu       sync.Mutex
	sessions []*session
	// thawed is closed by Thaw. It is nil unless the relay is frozen.
	thawed chan struct{}
}

// A session is one connection from the client, and its connection to the server.
type session struct {
	// client is raw, or TLS on top of it.
	raw, client, server net.Conn
	// replying holds a token during a write to the client.
	replying                    chan struct{}
	dropsRequests, dropsReplies atomic.Bool
	// sent is what the client has sent, in lower case. The relay's mu guards it.
	sent []byte
}

// Start starts a relay that connects to its server with upstream, and runs until the test has ended.
func (k Kind) Start(t *testing.T, upstream func(context.Context) (net.Conn, error)) *Relay {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &Relay{kind: k, upstream: upstream, ctx: ctx}
	t.Cleanup(func() {
		r.mu.Lock()
		cancel()
		r.mu.Unlock()
		r.work.Wait()
	})
	if k.tls {
		r.tls = selfSigned(t)
	}
	if !k.InMemory() {
		r.listen(t)
	}
	return r
}

func (r *Relay) listen(t *testing.T) {
	address := "127.0.0.1:0"
	if r.kind.network == "unix" {
		dir, err := os.MkdirTemp("", "relay") //nolint:usetesting // the path from t.TempDir can be too long for a socket
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		address = filepath.Join(dir, "socket")
	}
	var err error
	if r.listener, err = new(net.ListenConfig).Listen(r.ctx, r.kind.network, address); err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(r.ctx, func() { _ = r.listener.Close() })
	r.work.Go(func() {
		for c, err := r.listener.Accept(); err == nil; c, err = r.listener.Accept() {
			r.serve(c)
		}
	})
}

// selfSigned returns a configuration for both ends. Its certificate is also valid in virtual time.
func selfSigned(t *testing.T) *tls.Config {
	public, private, keyErr := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(1, 0, 0), DNSNames: []string{"relay"}}
	der, createErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	certificate, parseErr := x509.ParseCertificate(der)
	if err := errors.Join(keyErr, createErr, parseErr); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(certificate)
	return &tls.Config{ServerName: "relay", RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
}

// Options returns the options that an application would give to a go-redis client for this kind of connection.
func (r *Relay) Options() *redis.Options {
	opts := &redis.Options{
		Addr: "relay", Dialer: r.dial,
		PoolSize:                 64,                                                                // a full pool waits with timers that go-redis shares between bubbles
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}, // would resolve Addr
	}
	if r.kind.rejectsDeadlines {
		opts.ReadTimeout, opts.WriteTimeout = -2, -2
	}
	return opts
}

func (r *Relay) dial(ctx context.Context, _, _ string) (c net.Conn, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if r.kind.InMemory() {
		var far net.Conn
		c, far = net.Pipe()
		r.serve(far)
	} else if c, err = new(net.Dialer).DialContext(ctx, r.kind.network, r.listener.Addr().String()); err != nil {
		return nil, err
	}
	if r.kind.wrap != nil {
		c = r.kind.wrap(c)
	}
	if r.kind.tls {
		c = tls.Client(c, r.tls)
	}
	return c, nil
}

// serve connects to the server, and forwards the data of raw in the background.
func (r *Relay) serve(raw net.Conn) {
	server, err := r.upstream(r.ctx)
	if err != nil {
		_ = raw.Close()
		return
	}
	s := &session{raw: raw, client: raw, server: server, replying: make(chan struct{}, 1)}
	if r.kind.tls {
		s.client = tls.Server(raw, r.tls)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if context.AfterFunc(r.ctx, s.close); r.ctx.Err() == nil {
		r.sessions = append(r.sessions, s)
		r.work.Go(func() { r.forwardRequests(s) })
		r.work.Go(func() { r.forwardReplies(s) })
	}
}

func (s *session) close() { _, _ = s.raw.Close(), s.server.Close() }

// forwardRequests starts no read while a reply is being written, like a server that handles a connection on one goroutine.
func (r *Relay) forwardRequests(s *session) {
	defer s.close()
	for buffer := make([]byte, 32<<10); ; {
		r.awaitThaw()
		s.replying <- struct{}{}
		<-s.replying
		n, err := s.client.Read(buffer)
		if err != nil {
			return
		}
		r.mu.Lock()
		s.sent = append(s.sent, bytes.ToLower(buffer[:n])...)
		r.mu.Unlock()
		if r.awaitThaw(); !s.dropsRequests.Load() {
			_, _ = s.server.Write(buffer[:n]) // forwardReplies notices a failure
		}
	}
}

func (r *Relay) forwardReplies(s *session) {
	for buffer := make([]byte, 32<<10); ; {
		n, err := s.server.Read(buffer)
		r.awaitThaw()
		switch dropped := s.dropsReplies.Load(); {
		case err != nil && !dropped:
			s.close()
			return
		case err != nil:
			return
		case !dropped:
			s.replying <- struct{}{}
			_, _ = s.client.Write(buffer[:n]) // forwardRequests notices a failure
			<-s.replying
		}
	}
}

func (r *Relay) awaitThaw() {
	r.mu.Lock()
	thawed := r.thawed
	r.mu.Unlock()
	if thawed != nil {
		select {
		case <-thawed:
		case <-r.ctx.Done():
		}
	}
}

// Freeze stops reading and replying until Thaw is called. A read that is in progress still takes one write of the client.
func (r *Relay) Freeze() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.thawed = make(chan struct{})
}

// Thaw ends Freeze.
func (r *Relay) Thaw() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.thawed)
	r.thawed = nil
}

// Connections returns the number of connections so far that have reached the server.
func (r *Relay) Connections() int { return len(r.thatSent("")) }

// Requests returns how often the client has sent text, which must be in lower case.
func (r *Relay) Requests(text string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sessions {
		n += bytes.Count(s.sent, []byte(text))
	}
	return n
}

// thatSent returns the sessions on which the client has sent text.
func (r *Relay) thatSent(text string) []*session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.sessions), func(s *session) bool { return !bytes.Contains(s.sent, []byte(text)) })
}

// CloseConnections closes all current connections, as a server does with idle ones.
func (r *Relay) CloseConnections() {
	for _, s := range r.thatSent("") {
		if !r.kind.InMemory() {
			// TLS sends an alert first, unless a write is in progress. A net.Pipe has no room for the alert.
			s.replying <- struct{}{}
			_ = s.client.Close()
			<-s.replying
		}
		s.close()
	}
}

// DropSilently discards all further data on the current connections, as a NAT gateway does that has forgotten them. If text is not
// empty, it affects only the connections on which the client has sent text, which must be in lower case.
func (r *Relay) DropSilently(text string) {
	for _, s := range r.thatSent(text) {
		s.dropsRequests.Store(true)
		s.dropsReplies.Store(true)
	}
}

// DropReplies discards all further replies on the current connections. The server still executes their requests.
func (r *Relay) DropReplies() {
	for _, s := range r.thatSent("") {
		s.dropsReplies.Store(true)
	}
}
