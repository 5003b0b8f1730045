package servers

import (
	"math"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A processLink is the proxy between one client and one server.
type processLink struct {
	*network.Faults
	proxy *faultproxy.Proxy
	seen  atomic.Int64 // commands from the client
}

// connect starts the proxy of the next client.
func (n *processNode) connect(client int, seed uint64) error {
	proxy, err := faultproxy.Start(n.server.Addr(), seed)
	if err != nil {
		return err
	}
	l := &processLink{Faults: network.NewFaults(proxy, experiment.ClientName(client), n.name, n.recorder), proxy: proxy}
	proxy.DropReply(math.MaxInt, l.drop, faultproxy.ThenReset)
	n.links = append(n.links, l)
	return nil
}

// greetings are the commands that set up a connection. Their replies are never dropped; otherwise the client would
// not send any operation.
var greetings = faultproxy.Named("HELLO", "AUTH", "CLIENT", "SELECT", "PING", "TIME")

// drop is called for each command, and reports whether its reply is dropped.
func (l *processLink) drop(c faultproxy.Command) bool {
	l.seen.Add(1)
	return l.Drops() && !greetings(c)
}

// commands returns the number of commands so far. refused returns the number of connections that the server refused.
func (l *processLink) commands() int { return int(l.seen.Load()) }
func (l *processLink) refused() int  { return l.proxy.Count(faultproxy.Unreachable) }

func (l *processLink) fault(f experiment.Fault) (endFault func() error, err error) {
	end, err := l.Start(f)
	return func() error { end(); return nil }, err
}
