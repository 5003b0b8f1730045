package fakeredis

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/internal/sim/network"
)

// A Server is an in-memory server that behaves like Redis 7.0. It can be killed, paused and wiped, and its clock can be
// changed. Use [New]. All methods may be called from several goroutines.
//
// It supports what the lock, the cache and the client library use: DEL, EVAL, EVALSHA, EXISTS, FLUSHALL, GET, GETRANGE,
// HDEL, HELLO, HGETALL, HMGET, HSET, INFO, MGET, PEXPIRE, PING, PTTL, PUBLISH, SCRIPT (FLUSH, LOAD), SET with NX, GET, EX
// and PX, SUBSCRIBE, TIME, UNSUBSCRIBE, WAIT, ZADD, ZCARD, ZRANGE, ZRANGEBYSCORE, ZREM and ZSCORE. All other commands are
// unknown, including CLIENT SETINFO, as in Redis 7.0; the library ignores that error. There is one database, and no
// password.
//
// For the operators' commands, it also supports the forms of CLIENT KILL, CONFIG GET and SHUTDOWN that they send.
type Server struct {
	name     string
	number   int
	seed     uint64
	audit    func(Execution)
	serve    func(net.Conn)
	table    map[string]command
	sessions sync.WaitGroup // only grows while mu is held

	executed   func(int, Process)
	appendOnly bool

	mu        sync.Mutex
	shut      bool
	down      bool
	runs      int           // number of earlier processes
	since     time.Time     // start of the current process
	resumed   chan struct{} // closed by Resume; nil while the server runs
	wall      *machine.WallClock
	store     store
	scripts   map[string]script // the cache, by the SHA1 of their source
	lua       *interpreter
	links     []*Link    // by client
	open      []*session // whose connections the current process has accepted
	lostShare float64    // share of published messages that are lost
	refuse    func(Command) string
	replicas  replicas
	evictions int // the value of evicted_keys
}

// A Config configures a server.
type Config struct {
	// Seed is the seed of all delays.
	Seed uint64
	// Uptime is for how long the server seems to have been running.
	Uptime time.Duration
	// Audit is called for every execution on a key, in order, and before the client gets the reply. It must not call the
	// server or its links, and may be nil.
	Audit func(Execution)
	// Replicas is the number of replicas that the server reports. See [Server.SetReplica].
	Replicas int
	// Serve, if not nil, takes over each accepted connection, so that another implementation of Redis can answer over the
	// simulated network. It must close the connection. Of the server's faults, only Kill and Restart then have an effect.
	Serve func(net.Conn)
	// Executed is called after every command of a client, and after Audit, with a state that is valid during the call. It
	// must not call the server or its links, and may be nil.
	Executed func(client int, p Process)
	// AppendOnly makes INFO report an append-only file. What the server keeps in a fault is up to the caller.
	AppendOnly bool
}

// New returns an empty server without faults. number must be unique among the servers of a run, from 0. Its wall clock
// starts with the time of package time, and runs at the rate of clk.
func New(number int, clk clock.Clock, c Config) *Server {
	return &Server{
		name: fmt.Sprintf("fake-%d", number), number: number, seed: c.Seed, audit: c.Audit, table: commands(),
		wall: machine.NewWallClock(clk), since: time.Now().Add(-c.Uptime),
		store: make(store), scripts: make(map[string]script), lua: newInterpreter(),
		serve: c.Serve, replicas: newReplicas(c.Replicas),
		executed: c.Executed, appendOnly: c.AppendOnly,
	}
}

// Link returns the network between a client and the server. It returns the same Link for the same client number.
func (s *Server) Link(client int) *Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, found := slices.BinarySearchFunc(s.links, client, func(l *Link, client int) int {
		return cmp.Compare(l.Client(), client)
	})
	if !found {
		s.links = slices.Insert(s.links, i, &Link{Link: network.New(s.seed, client, s.number), server: s})
	}
	return s.links[i]
}

// connect creates a connection, unless the server is closed. Whether the server is up is checked when the client's first
// message arrives.
func (s *Server) connect(ctx context.Context, l *Link) (*network.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shut {
		return nil, net.ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	near, far := l.Connect(s.name)
	s.sessions.Go((&session{server: s, link: l, conn: far, protocol: 2}).run)
	return near, nil
}

// Close breaks all connections and waits for the server's goroutines. Later dials fail. Further calls of Close do
// nothing.
func (s *Server) Close() error {
	s.mu.Lock()
	s.shut = true
	s.resume()
	s.replicas.wake()
	for _, l := range s.links {
		l.Close()
	}
	s.mu.Unlock()
	s.sessions.Wait()
	return nil
}

// serves reports whether the server has neither been closed nor killed since it accepted the session's connection. The
// caller holds mu.
func (s *Server) serves(who *session) bool { return !s.shut && slices.Contains(s.open, who) }

// millis returns the wall clock in milliseconds. The caller holds mu.
func (s *Server) millis() int64 { return s.now().Milliseconds() }

func (s *Server) now() time.Duration { return time.Duration(s.wall.Now()) }

// Time returns the server's wall clock, as the time since the Unix epoch.
func (s *Server) Time() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now()
}
