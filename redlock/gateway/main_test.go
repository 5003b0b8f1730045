package gateway_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// A fleet is lock nodes in memory and a data server, which several gateways can share.
type fleet struct {
	testing.TB
	clock    clock.Clock
	nodes    []*memnode.Node
	data     string // address of the data server
	protocol int    // version that the gateways speak with it
	inMemory bool   // clients reach the gateways without the network
}

func newFleet(t testing.TB) *fleet {
	t.Helper()
	return (&fleet{TB: t, clock: clock.System(), data: quorumtest.RedisServer(t).Addr(), protocol: 2}).withNodes()
}

func (f *fleet) withNodes() *fleet {
	for i := range 5 {
		f.nodes = append(f.nodes, memnode.New(fmt.Sprintf("mem-%d", i+1), f.clock))
	}
	return f
}

// inVirtualTime runs a test whose data server does not answer, and whose clients use [testGateway.dial].
func inVirtualTime(t *testing.T, test func(t *testing.T, f *fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		const nowhere = "127.0.0.1:0" // a name would be looked up, outside of the virtual time
		test(t, (&fleet{TB: t, clock: clock.Process(), data: nowhere, inMemory: true}).withNodes())
	})
}

// keys returns how many nodes store a lock.
func (f *fleet) keys() int {
	n := 0
	for _, node := range f.nodes {
		n += min(len(node.Keys()), 1)
	}
	return n
}

// locker returns a Locker on the nodes.
func (f *fleet) locker(opts ...redlock.Option) *redlock.Locker {
	f.Helper()
	nodes := make([]quorum.Node, len(f.nodes))
	for i, node := range f.nodes {
		nodes[i] = node.Connect()
	}
	l, err := redlock.NewWithNodes(nodes, append([]redlock.Option{redlock.WithMaxTTL(10 * time.Minute), redlock.WithClock(f.clock)}, opts...)...)
	must(f, err)
	f.Cleanup(func() { _ = l.Close() })
	return l
}

// dataClient returns a client of the data server.
func (f *fleet) dataClient() *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: f.data, Protocol: f.protocol, PoolSize: 100, ContextTimeoutEnabled: true, ReadTimeout: time.Minute})
	f.Cleanup(func() { _ = client.Close() })
	return client
}

// A testGateway is a gateway that serves on addr.
type testGateway struct {
	*fleet
	*gateway.Gateway
	addr   string
	pipes  *pipeListener // instead of addr, if the fleet is in memory
	locker *redlock.Locker
	served chan error
}

// A pipeListener accepts connections that have no buffer: each side waits until the other one reads.
type pipeListener struct {
	net.Listener // nil
	accept       chan net.Conn
	closed       context.Context // closed is canceled when the listener closes.
	end          context.CancelFunc
}

func newPipeListener() *pipeListener {
	l := &pipeListener{accept: make(chan net.Conn)}
	l.closed, l.end = context.WithCancel(context.Background())
	return l
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.accept:
		return nc, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.end()
	return nil
}

func (l *pipeListener) dial() net.Conn {
	here, there := net.Pipe()
	l.accept <- there
	return here
}

// gateway starts a gateway of the fleet.
func (f *fleet) gateway(opts ...gateway.Option) *testGateway {
	f.Helper()
	return f.serve(f.locker(), opts...)
}

// serve starts a gateway with a Locker.
func (f *fleet) serve(l *redlock.Locker, opts ...gateway.Option) *testGateway {
	f.Helper()
	s := &testGateway{fleet: f, locker: l, served: make(chan error, 1)}
	var err error
	if s.Gateway, err = gateway.New(s.locker, f.dataClient(), opts...); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = s.Gateway.Close() })
	if f.inMemory {
		s.pipes = newPipeListener()
		go func() { s.served <- s.Serve(s.pipes) }()
		return s
	}
	listener, err := new(net.ListenConfig).Listen(f.Context(), "tcp", "127.0.0.1:0")
	must(f, err)
	s.addr = listener.Addr().String()
	go func() { s.served <- s.Serve(listener) }()
	return s
}

// client returns a client with one connection.
func (s *testGateway) client() *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: s.addr, PoolSize: 1, ContextTimeoutEnabled: true, ReadTimeout: time.Minute})
	s.Cleanup(func() { _ = client.Close() })
	return client
}

// do sends a command, split at spaces, and returns the reply as text.
func do(c *redis.Client, command string) string {
	args := []any{}
	for word := range strings.FieldsSeq(command) {
		args = append(args, word)
	}
	return answer(c.Do(context.Background(), args...).Result())
}

// doUntilVoted sends a command until the gateway and enough nodes are in time, which on a busy machine can take several
// tries.
func doUntilVoted(c *redis.Client, command string) string {
	got := do(c, command)
	for try := 0; try < 100 && tooLate.MatchString(got); try++ {
		got = do(c, command)
	}
	return got
}

var tooLate = regexp.MustCompile("^NOQUORUM |^TRYAGAIN (finding the lock took|the command was delayed for) too long")

func answer(reply any, err error) string {
	switch {
	case errors.Is(err, redis.Nil):
		return "nil"
	case err != nil:
		return err.Error()
	}
	return fmt.Sprint(reply)
}

// want checks the reply to a command.
func want(t *testing.T, c *redis.Client, command, answer string) {
	t.Helper()
	if got := doUntilVoted(c, command); got != answer {
		t.Errorf("%s: %q, want %q", command, got, answer)
	}
}

// awaitIdle waits until that many tasks of a group have been idle for a millisecond, so that TASK.RECLAIM may take them.
func awaitIdle(t *testing.T, c *redis.Client, stream, group string, tasks int) {
	t.Helper()
	eventually(t, "tasks are idle", func() bool {
		idle, err := c.XPendingExt(t.Context(), &redis.XPendingExtArgs{
			Stream: stream, Group: group, Idle: time.Millisecond, Start: "-", End: "+", Count: int64(tasks),
		}).Result()
		return err == nil && len(idle) == tasks
	})
}

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for range time.Tick(2 * time.Millisecond) {
		if holds() {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("not in time: %s", what)
		}
	}
}

// A rawConn is a connection without a client library.
type rawConn struct {
	testing.TB
	net.Conn
	in *bufio.Reader
}

func (s *testGateway) connect() net.Conn {
	s.Helper()
	if s.inMemory {
		return s.pipes.dial()
	}
	nc, err := new(net.Dialer).DialContext(s.Context(), "tcp", s.addr)
	must(s, err)
	return nc
}

func (s *testGateway) dial() *rawConn {
	s.Helper()
	nc := s.connect()
	s.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(time.Minute))
	return &rawConn{TB: s.TB, Conn: nc, in: bufio.NewReader(nc)}
}

// send writes text unchanged.
func (l *rawConn) send(text string) {
	l.Helper()
	if _, err := io.WriteString(l.Conn, text); err != nil {
		l.Errorf("writing: %v", err)
	}
}

// want checks the reply to a command, as it was sent.
func (l *rawConn) want(command, reply string) {
	l.Helper()
	l.send(command + "\r\n")
	if got := l.read(); got != reply {
		l.Errorf("%s: %q, want %q", command, got, reply)
	}
}

// read returns the next line, or "closed" at the end of the connection.
func (l *rawConn) read() string {
	text, err := l.in.ReadString('\n')
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return text + "nothing, and it is still open"
	}
	if err != nil {
		return text + "closed"
	}
	return strings.TrimSuffix(text, "\r\n")
}

// login returns a connection on which a user has logged in.
func (s *testGateway) login(user string) *rawConn {
	s.Helper()
	l := s.dial()
	l.want("AUTH "+user+" "+secret, "+OK")
	return l
}

// page returns the status and the text of a page for the operators.
func (s *testGateway) page(path string) (code int, text string) {
	page := httptest.NewRecorder()
	s.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, path, http.NoBody))
	return page.Code, page.Body.String()
}

// A step is a command of a client, and the reply to it.
type step struct {
	at            *redis.Client
	command, want string
}

func follow(t *testing.T, steps []step) {
	t.Helper()
	for i, step := range steps {
		if got := doUntilVoted(step.at, step.command); got != step.want {
			t.Errorf("step %d: %s: %q, want %q", i+1, step.command, got, step.want)
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
