package faultproxy_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// patience is the timeout for expected events. glimpse is how long a test watches for an event that must not occur.
const (
	patience = 10 * time.Second
	glimpse  = 30 * time.Millisecond
)

// An echo is a server that replies to each command with its last argument, and records those arguments in order.
type echo struct {
	listener net.Listener
	work     sync.WaitGroup

	mu   sync.Mutex
	done []string
	open map[net.Conn]bool
}

func startEcho(t *testing.T) *echo {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	e := &echo{listener: l, open: make(map[net.Conn]bool)}
	e.work.Go(e.accept)
	t.Cleanup(func() {
		l.Close()
		e.closeAll()
		e.work.Wait()
	})
	return e
}

func (e *echo) accept() {
	for {
		conn, err := e.listener.Accept()
		if err != nil {
			return
		}
		e.mu.Lock()
		e.open[conn] = true
		e.mu.Unlock()
		e.work.Go(func() { e.serve(conn) })
	}
}

func (e *echo) serve(conn net.Conn) {
	defer conn.Close()
	for r := bufio.NewReader(conn); ; {
		var arg string
		for range 5 { // client.send writes each command as five lines; the last is the argument
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			arg = strings.TrimSpace(line)
		}
		e.mu.Lock()
		e.done = append(e.done, arg)
		e.mu.Unlock()
		_, _ = fmt.Fprintf(conn, "+%s\r\n", arg)
	}
}

// closeAll ends all connections from the server's side.
func (e *echo) closeAll() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for conn := range e.open {
		conn.Close()
	}
}

// executed returns the arguments of the commands that the server has executed so far.
func (e *echo) executed() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.done)
}

// setup starts an echo server behind a proxy.
func setup(t *testing.T) (*echo, *faultproxy.Proxy) {
	t.Helper()
	e := startEcho(t)
	return e, startProxy(t, e.listener.Addr().String())
}

func startProxy(t *testing.T, upstream string) *faultproxy.Proxy {
	t.Helper()
	p, err := faultproxy.Start(upstream, 1)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, p.Close()) })
	return p
}

// A client is one raw connection.
type client struct {
	*testing.T
	*net.TCPConn
	replies *bufio.Reader
}

func dial(t *testing.T, p *faultproxy.Proxy) *client {
	t.Helper()
	conn, err := net.DialTimeout("tcp", p.Addr(), patience)
	testkit.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return &client{T: t, TCPConn: conn.(*net.TCPConn), replies: bufio.NewReader(conn)}
}

// send writes one command per argument, all at once.
func (c *client) send(args ...string) {
	c.Helper()
	var b []byte
	for _, arg := range args {
		b = fmt.Appendf(b, "*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n", len(arg), arg)
	}
	if _, err := c.Write(b); err != nil {
		c.Fatal(err)
	}
}

// want reads the replies to args.
func (c *client) want(args ...string) {
	c.Helper()
	for _, arg := range args {
		if got, err := c.read(patience); got != "+"+arg+"\r\n" {
			c.Fatalf("reply = %q, %v, want %q", got, err, arg)
		}
	}
}

// echoes sends args, and checks that each one comes back.
func (c *client) echoes(args ...string) {
	c.Helper()
	c.send(args...)
	c.want(args...)
}

// read returns the next reply, or an error if none arrives within d.
func (c *client) read(d time.Duration) (string, error) {
	if err := c.SetReadDeadline(time.Now().Add(d)); err != nil {
		return "", err
	}
	return c.replies.ReadString('\n')
}

// wantSilence fails the test if any data or an EOF arrives within glimpse.
func (c *client) wantSilence() {
	c.Helper()
	got, err := c.read(glimpse)
	if got != "" || !errors.Is(err, os.ErrDeadlineExceeded) {
		c.Fatalf("reply = %q, %v, want silence", got, err)
	}
}

// wantExecuted waits until the server has executed exactly args, in order.
func wantExecuted(t *testing.T, e *echo, args ...string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("the server has executed %q", args), func() bool { return len(e.executed()) >= len(args) })
	if got := e.executed(); !slices.Equal(got, args) {
		t.Fatalf("executed %q, want %q", got, args)
	}
}

// wantFired waits until a fault took effect.
func wantFired(t *testing.T, p *faultproxy.Proxy, f faultproxy.Fault) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint("the proxy has logged the fault ", f), func() bool { return p.Count(f) > 0 })
}
