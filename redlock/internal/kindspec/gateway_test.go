package kindspec_test

// This file has the scenarios for the gateway.

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// noCommand is a cell's result if the protocol has no command for the cell's kind of lock.
const noCommand = "no such command"

// commands has the Redis commands that a gateway client sends to acquire and to release its locks, and the database that
// it selects first.
type commands struct {
	database         string
	acquire, release []string
}

// A protocol returns the commands that acquire and release a kind of lock. It returns false if it does not support that
// kind.
type protocol func(k kind, names []string, owner string) (commands, bool)

var ttlMillis = strconv.FormatInt(ttl.Milliseconds(), 10)

// lockCommands is the gateway's own protocol.
func lockCommands(k kind, names []string, owner string) (commands, bool) {
	options := strings.Fields(k.gateway)
	return commands{
		database: "0",
		acquire:  append([]string{"LOCK.ACQUIRE", names[0], owner, ttlMillis}, options...),
		release:  append([]string{"LOCK.RELEASE", names[0], owner}, options...),
	}, len(names) == 1
}

// setAllScript acquires several locks in the way of node-redlock.
const setAllScript = `
for i, key in ipairs(KEYS) do if redis.call("exists", key) == 1 then return 0 end end
for i, key in ipairs(KEYS) do redis.call("set", key, ARGV[1], "PX", ARGV[2]) end
return #KEYS`

// libraryCommands is the protocol of lock libraries for a single Redis server.
func libraryCommands(k kind, names []string, owner string) (commands, bool) {
	acquire := []string{"SET", names[0], owner, "NX", "PX", ttlMillis}
	if len(names) > 1 {
		acquire = slices.Concat([]string{"EVAL", setAllScript, strconv.Itoa(len(names))}, names, []string{owner, ttlMillis})
	}
	return commands{database: "1", acquire: acquire, release: append([]string{"DEL"}, names...)}, k.gateway == ""
}

// A session is an owner's connection to a gateway.
type session struct {
	commands
	conn    net.Conn
	replies *bufio.Reader
}

// connect starts a gateway on the client's Locker, and connects a new owner to that gateway.
func (cl *client) connect(p protocol) *session {
	c := cl.cell
	cmds, exist := p(cl.kind, cl.names(), fmt.Sprint("owner-", slices.Index(c.clients, cl)))
	if !exist {
		panic(earlyResult(noCommand))
	}
	// The gateway needs a client for a data server, although lock commands do not use it. The client gets a dummy address,
	// because go-redis would otherwise resolve "localhost", which happens outside of virtual time.
	data := redis.NewClient(&redis.Options{
		Addr:   "127.0.0.1:0",
		Dialer: func(context.Context, string, string) (net.Conn, error) { return nil, errUnreachable },
	})
	g, err := gateway.New(cl.Locker, data, gateway.WithLogger(slog.New(slog.DiscardHandler)))
	c.must("starting a gateway", err)
	listener, conn := newPipeListener()
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(listener) }) // returns ErrClosed
	c.t.Cleanup(func() {
		testkit.Must(c.t, errors.Join(conn.Close(), g.Close(), data.Close()))
		serving.Wait()
	})
	s := &session{commands: cmds, conn: conn, replies: bufio.NewReader(conn)}
	if reply := s.send([]string{"SELECT", cmds.database}, "selected"); reply != "selected" {
		panic(earlyResult("SELECT: " + reply))
	}
	return s
}

// send sends a command whose reply is one line. If the reply is OK or a positive number, send returns its argument
// success. If the reply is 0 or nil, it returns "refused". Otherwise it returns the reply itself.
func (s *session) send(command []string, success string) string {
	request := fmt.Appendf(nil, "*%d\r\n", len(command))
	for _, arg := range command {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
	}
	if _, err := s.conn.Write(request); err != nil {
		return err.Error()
	}
	reply, err := s.replies.ReadString('\n')
	switch reply = strings.TrimSpace(reply); {
	case err != nil:
		return err.Error()
	case reply == ":0", reply == "$-1":
		return "refused"
	case reply == "+OK", reply[0] == ':':
		return success
	}
	return reply
}

// A pipeListener accepts one in-memory connection, which works in virtual time.
type pipeListener struct {
	conns chan net.Conn
	addr  net.Addr
	once  sync.Once
}

// newPipeListener returns a listener, and the client's end of its connection.
func newPipeListener() (*pipeListener, net.Conn) {
	client, server := net.Pipe()
	l := &pipeListener{conns: make(chan net.Conn, 1), addr: server.LocalAddr()}
	l.conns <- server
	return l, client
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-l.conns; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.conns) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return l.addr }

func gatewayFree(p protocol) func(*cell) string {
	return func(c *cell) string {
		s := c.client("gateway").connect(p)
		granted, released := s.send(s.acquire, "granted"), s.send(s.release, "released")
		// On a busy machine, finding the lock can take longer than the gateway allows. It then asks the client to try again.
		for tries := 0; !c.inMemory() && strings.Contains(released, "took too long") && tries < 20; tries++ {
			released = s.send(s.release, "released")
		}
		if released != "released" {
			return granted + "; " + released
		}
		return granted + "; " + released + c.thenFree()
	}
}

func gatewayHeld(p protocol) func(*cell) string {
	return func(c *cell) string {
		s := c.client("gateway").connect(p)
		c.rival().occupy(0)
		return s.send(s.acquire, "granted")
	}
}

// gatewaySimultaneously lets several owners compete for a lock, each through a gateway of its own.
func gatewaySimultaneously(p protocol) func(*cell) string {
	return func(c *cell) string {
		return oneWinner(c.compete(func(cl *client) func() string {
			s := cl.connect(p)
			return func() string { return s.send(s.acquire, "granted") }
		}), "granted")
	}
}
