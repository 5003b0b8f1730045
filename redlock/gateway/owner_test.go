package gateway_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// These tests cover owners that use several gateways, in sequence or concurrently, and commands that are delayed.

// A gate holds back the nodes' replies to one gateway while mu is locked.
type gate struct {
	mu      sync.RWMutex
	waiting atomic.Int64 // number of replies that are held back
	asking  atomic.Int64 // number of requests in flight
}

// shut locks mu until open is called, or the test has ended.
func (g *gate) shut(t *testing.T) (open func()) {
	g.mu.Lock()
	open = sync.OnceFunc(g.mu.Unlock)
	t.Cleanup(open)
	return open
}

// gated is a node behind a gate.
type gated struct {
	quorum.Node
	*gate
}

func (n gated) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	n.asking.Add(1)
	defer n.asking.Add(-1)
	answers := n.Node.Ask(ctx, batch)
	n.waiting.Add(1)
	n.mu.RLock()
	defer n.mu.RUnlock()
	n.waiting.Add(-1)
	return answers
}

// gatewayBehind starts a gateway whose nodes are behind a gate.
func (f *fleet) gatewayBehind(g *gate, opts ...gateway.Option) *testGateway {
	f.Helper()
	nodes := make([]quorum.Node, len(f.nodes))
	for i, node := range f.nodes {
		nodes[i] = gated{node.Connect(), g}
	}
	l, err := redlock.NewWithNodes(nodes, redlock.WithMaxTTL(10*time.Minute), redlock.WithClock(f.clock))
	testkit.Must(f, err)
	f.Cleanup(func() { _ = l.Close() })
	return f.serve(l, opts...)
}

func TestLockToken_ConcurrentQueriesDoNotMakeOwnerLoseLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway(), f.gateway()
	clients := []func(string) string{}
	for range 4 {
		c := b.client()
		clients = append(clients, func(command string) string { return do(c, command) })
		want(t, c, "PING", "PONG")
	}
	for round := range 20 {
		name := fmt.Sprintf("job-%d", round)
		want(t, a.client(), "LOCK.ACQUIRE "+name+" one 60000", "1")
		var all sync.WaitGroup
		for _, ask := range clients {
			all.Go(func() {
				if token := ask("LOCK.TOKEN " + name + " one"); token == "nil" || token == "0" {
					t.Errorf("LOCK.TOKEN = %s, want a token", token)
				}
			})
		}
		all.Wait()
		want(t, b.client(), "LOCK.ACQUIRE "+name+" two 60000", "0")
		want(t, a.client(), "LOCK.EXTEND "+name+" one 60000", "1")
	}
}

func TestRenew_ContinuesAfterExtendThroughAnotherGateway(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, f *fleet) {
		a, b := f.gateway(), f.gateway()
		a.holder("2000")
		rival := b.dial()
		rival.want("LOCK.EXTEND job one 2000", ":1")
		for range 30 {
			time.Sleep(100 * time.Millisecond)
			rival.want("LOCK.ACQUIRE job two 60000", ":0")
		}
	})
}

func TestRenew_ClosesConnectionWhenLeaseIsLost(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		holder := f.gateway().dial()
		holder.want("LOCK.ACQUIRE job one 2000 RENEW", ":1")
		holder.want("LOCK.ACQUIRE job one 2000 RENEW TOKEN", "*2") // replaces the first lease, which does not count as lost
		holder.read()
		holder.read()
		time.Sleep(3 * time.Second) // longer than the TTL
		holder.want("PING", "+PONG")
		for _, node := range f.nodes {
			node.Cut()
		}
		if got := holder.read(); got != "closed" {
			t.Errorf("the holder read %q, want closed", got)
		}
	})
}

// A gateway stalls in the middle of an acquire. Its client gives up and acquires the lock through another gateway. The
// first gateway must not take over that lease when it continues.
func TestLockAcquire_DelayedCommandDoesNotTakeOverNewerLease(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	g := new(gate)
	a, b := f.gatewayBehind(g), f.gateway()
	want(t, f.gateway().client(), "LOCK.ACQUIRE job one 60000", "1")
	late := a.dial()
	late.send("PING\r\n")
	late.read()
	open := g.shut(t)
	late.send("LOCK.ACQUIRE job one 60000 RENEW\r\n")
	testkit.Eventually(t, "the gateway has asked the nodes", func() bool { return g.waiting.Load() >= int64(len(f.nodes)) })
	time.Sleep(300 * time.Millisecond) // longer than locks.MaxFindTime
	_ = late.Close()
	holder := b.client()
	want(t, holder, "LOCK.ACQUIRE job one 60000 RENEW", "1")
	open()
	testkit.Eventually(t, "the late client is gone", func() bool { return a.Stats().Connections == 0 })
	want(t, b.client(), "LOCK.ACQUIRE job two 60000", "0")
}

// A client sends LOCK.RELEASE over TLS to a stalled gateway, closes the connection, and acquires the lock again through
// another gateway. Closing a TLS connection sends a close_notify alert. The stalled gateway must not take that alert as a
// sign that the release was sent recently, or it would execute the release and remove the newer lease.
func TestLockRelease_DelayedOverTLSDoesNotReleaseNewerLease(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	g := new(gate)
	a, b := f.gatewayBehind(g, gateway.WithTLS(certificate(t))), f.gateway()
	want(t, b.client(), "LOCK.ACQUIRE job one 60000", "1")
	nc, err := new(net.Dialer).DialContext(t.Context(), "tcp", a.addr)
	testkit.Must(t, err)
	late := tls.Client(nc, &tls.Config{InsecureSkipVerify: true})
	if _, err := late.Write([]byte("PING\r\n")); err != nil {
		t.Fatal(err)
	}
	if _, err := late.Read(make([]byte, 7)); err != nil {
		t.Fatal(err)
	}
	open := g.shut(t)
	if _, err := late.Write([]byte("LOCK.STATUS job\r\nLOCK.RELEASE job one\r\n")); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the gateway has asked the nodes", func() bool { return g.waiting.Load() >= int64(len(f.nodes)) })
	_ = late.Close()
	want(t, b.client(), "LOCK.ACQUIRE job one 60000", "1")
	open()
	testkit.Eventually(t, "the late client is gone", func() bool { return a.Stats().Connections == 0 })
	want(t, b.client(), "LOCK.ACQUIRE job two 60000", "0")
}

func certificate(t *testing.T) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(t, err)
	about := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, about, about, &key.PublicKey, key)
	testkit.Must(t, err)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, MinVersion: tls.VersionTLS12}
}

// An acquire returns once a majority of the nodes has granted the lock, so its requests to the other nodes may still be in
// flight. A release through another gateway must remove the key from those nodes too.
func TestLockRelease_ThroughAnotherGatewayLeavesNoKeys(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway().client(), f.gateway().client()
	for round := range 40 {
		name := fmt.Sprintf("job-%d", round)
		want(t, a, "LOCK.ACQUIRE "+name+" one 60000", "1")
		if round%2 == 0 {
			want(t, b, "LOCK.RELEASE "+name+" one", "1")
			continue
		}
		do(b, "LOCK.TOKEN "+name+" one")
		want(t, a, "LOCK.RELEASE "+name+" one", "1")
	}
	testkit.Eventually(t, "no node keeps a lock", func() bool { return f.keys() == 0 })
}
