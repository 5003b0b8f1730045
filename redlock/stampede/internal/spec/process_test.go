package spec_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A splitClient uses a second client for Pub/Sub, so that a fault can affect only the notifications.
type splitClient struct {
	*redis.Client
	pubsub *redis.Client
}

func (c splitClient) Subscribe(ctx context.Context, channels ...string) *redis.PubSub {
	return c.pubsub.Subscribe(ctx, channels...)
}

// A process is a Cache on a machine that can be frozen.
type process struct {
	*stampede.Cache[string]
	host *machine.Machine
}

func (w *world) process(opts ...stampede.Option) process {
	host := machine.New()
	client := splitClient{w.connect(onHost(host, w.link.Options())), w.connect(onHost(host, w.pubsubOptions()))}
	return process{w.cacheOn(client, append([]stampede.Option{stampede.WithClock(host)}, opts...)...), host}
}

// thawLag is how long a process needs after a freeze to read what is in its sockets.
const thawLag = time.Millisecond

// onHost changes the options so that the client receives nothing while host is frozen.
func onHost(host *machine.Machine, o *redis.Options) *redis.Options {
	return wrapConns(o, func(conn net.Conn) net.Conn { return hostConn{conn.(*network.Conn), host} })
}

func wrapConns(o *redis.Options, wrap func(net.Conn) net.Conn) *redis.Options {
	dial := o.Dialer
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return wrap(conn), nil
	}
	return o
}

// clientLikeTLS returns a client that cannot check its idle connections, because it has no access to their sockets.
func (w *world) clientLikeTLS() *redis.Client {
	return w.connect(wrapConns(w.link.Options(), func(conn net.Conn) net.Conn { return struct{ net.Conn }{conn} }))
}

type hostConn struct {
	*network.Conn
	host *machine.Machine
}

func (c hostConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	arrived := time.Now()
	if c.host.WaitWhileHalted(); time.Since(arrived) > 0 {
		time.Sleep(thawLag)
	}
	return n, err
}

// unlockable is a key whose lock the lock nodes refuse, because an application has stored a hash under its name.
const unlockable = "unlockable"

// A nodeWithHash refuses the lock of the key unlockable.
type nodeWithHash struct{ quorum.Node }

func (n nodeWithHash) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	answers := n.Node.Ask(ctx, batch)
	for i, op := range batch {
		if answers[i].Err == nil && strings.Contains(op.Key, unlockable) {
			answers[i] = quorum.Answer{Err: &quorum.NodeError{Node: n.Name(), Code: "WRONGTYPE", Permanent: true, Err: errors.New("wrong kind of value")}}
		}
	}
	return answers
}
