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
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// A fleet is a set of in-memory lock nodes and a data server, which several gateways can share.
type fleet struct {
	testing.TB
	clock    clock.Clock
	nodes    []*memnode.Node
	data     string // address of the data server
	protocol int    // RESP version that the gateways use with the data server
	inMemory bool   // clients connect through net.Pipe instead of TCP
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

// inVirtualTime runs test under synctest. The fleet has no data server, and clients must connect with [testGateway.dial].
func inVirtualTime(t *testing.T, test func(t *testing.T, f *fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		const nowhere = "127.0.0.1:0" // an IP address, because a DNS lookup would run outside virtual time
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
	testkit.Must(f, err)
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
	pipes  *pipeListener // replaces addr if the fleet is in memory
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

// serve starts a gateway that uses the given Locker.
func (f *fleet) serve(l *redlock.Locker, opts ...gateway.Option) *testGateway {
	f.Helper()
	return f.serveWith(l, f.dataClient(), opts...)
}

// serveWith starts a gateway that uses the given Locker and client of the data server.
func (f *fleet) serveWith(l *redlock.Locker, data redis.UniversalClient, opts ...gateway.Option) *testGateway {
	f.Helper()
	s := &testGateway{fleet: f, locker: l, served: make(chan error, 1)}
	var err error
	if s.Gateway, err = gateway.New(s.locker, data, opts...); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = s.Gateway.Close() })
	if f.inMemory {
		s.pipes = newPipeListener()
		go func() { s.served <- s.Serve(s.pipes) }()
		return s
	}
	listener, err := new(net.ListenConfig).Listen(f.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(f, err)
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
	return replyText(c.Do(context.Background(), args...).Result())
}

// doWithRetry sends a command, and retries it while the gateway or the nodes time out, as they can on a busy machine.
func doWithRetry(c *redis.Client, command string) string {
	got := do(c, command)
	for try := 0; try < 100 && timeoutReply.MatchString(got); try++ {
		got = do(c, command)
	}
	return got
}

var timeoutReply = regexp.MustCompile("^NOQUORUM |^TRYAGAIN (finding the lock took|the command was delayed for) too long|^TRYAGAIN the key may be a held lock")

func replyText(reply any, err error) string {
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
	if got := doWithRetry(c, command); got != answer {
		t.Errorf("%s: got %q, want %q", command, got, answer)
	}
}

// awaitIdle waits until the given number of a group's tasks have been idle for 1 ms, so that TASK.RECLAIM can claim them.
func awaitIdle(t *testing.T, c *redis.Client, stream, group string, tasks int) {
	t.Helper()
	testkit.Eventually(t, "tasks are idle", func() bool {
		idle, err := c.XPendingExt(t.Context(), &redis.XPendingExtArgs{
			Stream: stream, Group: group, Idle: time.Millisecond, Start: "-", End: "+", Count: int64(tasks),
		}).Result()
		return err == nil && len(idle) == tasks
	})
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
	testkit.Must(s, err)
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

// want sends an inline command and checks the first line of the raw reply.
func (l *rawConn) want(command, reply string) {
	l.Helper()
	l.send(command + "\r\n")
	if got := l.read(); got != reply {
		l.Errorf("%s: got %q, want %q", command, got, reply)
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

// page returns the status code and body of an HTTP endpoint, such as /metrics.
func (s *testGateway) page(path string) (code int, text string) {
	page := httptest.NewRecorder()
	s.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, path, http.NoBody))
	return page.Code, page.Body.String()
}

// A step is a client, the command that it sends, and the expected reply.
type step struct {
	at            *redis.Client
	command, want string
}

func runSteps(t *testing.T, steps []step) {
	t.Helper()
	for i, step := range steps {
		if got := doWithRetry(step.at, step.command); got != step.want {
			t.Errorf("step %d: %s: got %q, want %q", i+1, step.command, got, step.want)
		}
	}
}
