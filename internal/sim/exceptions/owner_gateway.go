package exceptions

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// A frontend is a gateway, with connections to its databases 0 and 1.
type frontend struct {
	*gateway.Gateway
	client    int
	maxTTL    time.Duration
	databases [2]*redis.Client
}

// newFrontend starts a gateway. Its data server is never used.
func (w *world) newFrontend(r *rng.Rand, client int, maxTTL time.Duration) *frontend {
	data := redis.NewClient(w.servers[0].Link(client).Options())
	w.closeLater(data)
	g, err := gateway.New(w.newLocker(client, w.list(), maxTTL, wrongClock(r)), data)
	testkit.Must(w.t, err)
	w.closeLater(g)
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	go g.Serve(l) //nolint:errcheck // Serve returns ErrClosed after Close
	f := &frontend{Gateway: g, client: client, maxTTL: maxTTL}
	for db := range f.databases {
		opts := w.servers[0].Link(client).Options()
		opts.Dialer, opts.DB, opts.Protocol, opts.DisableIdentity = l.dial, db, 2, true
		opts.MaxRetries, opts.ReadTimeout = -1, time.Minute
		f.databases[db] = redis.NewClient(opts)
		w.closeLater(f.databases[db])
	}
	return f
}

// A pipeListener accepts in-memory connections.
type pipeListener struct {
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
}

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

func (*pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe", Name: "gateway"} }

// A gatewayOwner is an owner that sends each command to any of the gateways.
type gatewayOwner struct {
	*owner
	frontends []*frontend
}

// send sends a command, and returns its reply, which is nil after an error, and a description of the command.
func (o gatewayOwner) send(r *rng.Rand, f *frontend, database int, args ...any) (reply any, command string) {
	o.beforeCall(r, f.client)
	command = fmt.Sprintf("%s at %s", strings.TrimSpace(fmt.Sprintln(args...)), clientName(f.client))
	o.judge.note("%s sends %s", o.name, command)
	reply, err := f.databases[database].Do(context.Background(), args...).Result()
	if err != nil {
		o.judge.note("%s gets %.70v", o.name, err)
	}
	return reply, command
}

// A commandOwner uses the commands LOCK.ACQUIRE, LOCK.EXTEND and LOCK.RELEASE.
type commandOwner struct {
	gatewayOwner
	// asksForSlot is true for an owner that always sends SLOT with PERMITS.
	asksForSlot bool
	// keys has the keys that the owner may hold. The owner's state guards it.
	keys []string
	// token is the latest token that the owner has got.
	token atomic.Int64
}

func (o *commandOwner) acquire(r *rng.Rand) {
	f := oneOf(r, o.frontends...)
	ttl, sent := someTTL(r, f.maxTTL), time.Now()
	args, asksForToken := o.withPermits("LOCK.ACQUIRE", lockName, o.name, ttl.Milliseconds()), !o.tokenless || r.Share(0.25)
	if asksForToken {
		args = append(args, "TOKEN")
	}
	if o.asksForSlot {
		args = append(args, "SLOT")
	}
	reply, command := o.send(r, f, 0, args...)
	fields, isArray := reply.([]any)
	if !isArray {
		fields = []any{reply}
	}
	if fields[0] != int64(1) {
		return
	}
	keys := o.allKeys()
	if o.asksForSlot {
		keys = []string{redlock.PermitName(lockName, int(fields[len(fields)-1].(int64)))}
	}
	if len(keys) == 1 && asksForToken {
		o.gotToken(keys[0], fields[1].(int64), sent, command)
	}
	o.state.Lock()
	o.keys = keys
	o.state.Unlock()
	o.told(keys, sent.Add(validity(ttl)), command)
}

// gotToken lets the judge check a token that must be new.
func (o *commandOwner) gotToken(key string, token int64, sent time.Time, command string) {
	o.judge.issued(key, uint64(token), sent, command)
	o.token.Store(token)
}

// askForToken sends LOCK.TOKEN, which returns the owner's latest token or a new one.
func (o *commandOwner) askForToken(r *rng.Rand) {
	sent := time.Now()
	reply, command := o.send(r, oneOf(r, o.frontends...), 0, "LOCK.TOKEN", lockName, o.name)
	if token, is := reply.(int64); is && token != o.token.Load() {
		o.gotToken(lockName, token, sent, command)
	}
}

func (o *commandOwner) keep(r *rng.Rand) {
	if o.tokenless && o.permits == 1 && r.Share(0.2) {
		o.askForToken(r)
	}
	//nolint:gocritic // a repeated choice is more likely
	o.choose(r, o.extend, o.extend, o.extend, o.acquire, func(r *rng.Rand) { together(r, o.acquire, o.extend) })
}

func (o *commandOwner) extend(r *rng.Rand) {
	f := oneOf(r, o.frontends...)
	o.state.Lock()
	keys := o.keys
	o.state.Unlock()
	ttl, sent := someTTL(r, f.maxTTL), time.Now()
	args := o.withPermits("LOCK.EXTEND", lockName, o.name, ttl.Milliseconds())
	if o.asksForSlot && r.Share(0.3) {
		args = []any{"LOCK.EXTEND", keys[0], o.name, ttl.Milliseconds()} // the permit's own name
	}
	if reply, command := o.send(r, f, 0, args...); reply == int64(1) {
		o.told(keys, sent.Add(validity(ttl)), command)
	}
}

func (o *commandOwner) release(r *rng.Rand) {
	o.send(r, oneOf(r, o.frontends...), 0, o.withPermits("LOCK.RELEASE", lockName, o.name)...)
}

func (o *commandOwner) withPermits(args ...any) []any {
	if o.permits > 1 {
		return append(args, "PERMITS", o.permits)
	}
	return args
}

// A libraryOwner behaves like the lock of redis-py, whose extension adds to the remaining time or replaces it.
type libraryOwner struct {
	gatewayOwner
	script Scripts
}

// Scripts returns a text that a gateway accepts as the named script of a lock library.
type Scripts func(g *gateway.Gateway, name string) string

func (o libraryOwner) acquire(r *rng.Rand) {
	f := oneOf(r, o.frontends...)
	ttl, sent := someTTL(r, min(f.maxTTL, longTTL/2)), time.Now()
	if reply, command := o.send(r, f, 1, "SET", lockName, o.name, "NX", "PX", ttl.Milliseconds()); reply == "OK" {
		o.told(o.allKeys(), sent.Add(validity(ttl)), command)
	}
}

func (o libraryOwner) keep(r *rng.Rand) {
	f := oneOf(r, o.frontends...)
	ttl, replaces := someTTL(r, f.maxTTL), 1
	until := time.Now().Add(validity(ttl))
	if room := ttl - o.left(); room > 100*time.Millisecond && r.Share(0.8) {
		ttl, replaces = room.Truncate(time.Millisecond), 0
		until = o.deadline().Add(validity(ttl))
	} else {
		o.shorten(until)
	}
	script := o.script(f.Gateway, "redis-py: extend")
	if reply, command := o.send(r, f, 1, "EVAL", script, 1, lockName, o.name, ttl.Milliseconds(), replaces); reply == int64(1) {
		o.told(o.allKeys(), until, command)
	}
}

func (o libraryOwner) release(r *rng.Rand) {
	f := oneOf(r, o.frontends...)
	o.send(r, f, 1, "EVAL", o.script(f.Gateway, "redis-py: release"), 1, lockName, o.name)
}
