package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

func TestLocksBelongToTheirOwners(t *testing.T) {
	f := newFleet(t)
	a, b := f.gateway().client(), f.gateway().client()
	follow(t, []step{
		{a, "LOCK.ACQUIRE job one 30000", "1"},
		{b, "LOCK.ACQUIRE job two 30000", "0"},
		{b, "LOCK.EXTEND job two 30000", "0"},
		{b, "LOCK.RELEASE job two", "0"},
		{b, "LOCK.EXTEND job one 30000", "1"}, // through another gateway
		{a, "LOCK.EXTEND job one 30000", "1"}, // the first gateway still knows the lease
		{b, "LOCK.RELEASE job one", "1"},
		{a, "LOCK.RELEASE job one", "0"}, // this gateway has not noticed the release
		{a, "LOCK.EXTEND job one 30000", "0"},
		{b, "LOCK.ACQUIRE job two 30000", "1"},
		{a, "LOCK.ACQUIRE job one 30000", "0"},
		{a, "LOCK.RELEASE job two", "1"},
		{a, "LOCK.TOKEN job two", "nil"},
		{a, "LOCK.ACQUIRE job one 30000", "1"},
		{a, "LOCK.ACQUIRE job one 30000", "1"}, // again
		{b, "LOCK.ACQUIRE job one 30000", "1"}, // and through another gateway
		{a, "LOCK.ACQUIRE job one 30000", "1"},
		{b, "LOCK.RELEASE job one", "1"},
		{b, "LOCK.ACQUIRE job two 30000", "1"},
	})
}

func TestAcquiringAgainGivesAFullTTLAndAGreaterToken(t *testing.T) {
	f := newFleet(t)
	a, b := f.gateway(), f.gateway()
	token := func(c *redis.Client, command string) int64 {
		reply, err := c.Do(t.Context(), strings.Fields(command + " TOKEN")[0], "job", "one", strings.Fields(command)[3], "TOKEN").Slice()
		if err != nil || len(reply) != 2 || reply[0] != int64(1) {
			t.Fatalf("%s: %v, %v", command, reply, err)
		}
		return reply[1].(int64)
	}
	first := token(a.client(), "LOCK.ACQUIRE job one 2000")
	second := token(a.client(), "LOCK.ACQUIRE job one 60000")
	third := token(b.client(), "LOCK.ACQUIRE job one 60000")
	if first >= second || second >= third {
		t.Errorf("tokens %d, %d, %d do not increase", first, second, third)
	}
	if got := do(b.client(), "LOCK.TOKEN job one"); got != fmt.Sprint(third) {
		t.Errorf("LOCK.TOKEN = %s, want %d", got, third)
	}
	status, err := b.locker.Status(t.Context(), "job")
	if err != nil || status.Remaining < 50*time.Second || status.Remaining > time.Minute {
		t.Errorf("%v left (%v), want about a minute", status.Remaining, err)
	}
	want(t, a.client(), "LOCK.ACQUIRE job two 1000 TOKEN", "[0 <nil>]")
}

func TestLeaseSurvivesConnectionAndGateway(t *testing.T) {
	f := newFleet(t)
	first := f.gateway()
	c := first.client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	_ = c.Close()
	want(t, first.client(), "LOCK.EXTEND job one 60000", "1")
	must(t, first.Shutdown(t.Context()))
	if err := first.locker.Close(); err != nil { // this also ends its pending requests
		t.Error(err)
	}
	second := f.gateway().client()
	want(t, second, "LOCK.ACQUIRE job two 60000", "0")
	want(t, second, "LOCK.EXTEND job one 60000", "1")
	want(t, second, "LOCK.RELEASE job one", "1")
	eventually(t, "no key is left", func() bool { return f.keys() == 0 })
}

// A gateway that does not know the lease can release it even if the nodes answer slowly.
func TestAnotherGatewayReleasesOnSlowNodes(t *testing.T) {
	f := newFleet(t)
	want(t, f.gateway().client(), "LOCK.ACQUIRE job one 60000", "1")
	c := f.gateway().client()
	want(t, c, "LOCK.ACQUIRE job two 60000", "0") // opens the connections
	for _, node := range f.nodes {
		node.Delay(40*time.Millisecond, 40*time.Millisecond)
	}
	want(t, c, "LOCK.RELEASE job one", "1")
}

// A release is queued behind a slow command when its client disconnects. By the time of its turn, it is too old.
func TestAbandonedReleaseIsNotExecuted(t *testing.T) {
	f := newFleet(t)
	s := f.gateway()
	l, other := s.dial(), s.client()
	l.want("LOCK.ACQUIRE job one 60000", ":1")
	for _, node := range f.nodes {
		node.Delay(400*time.Millisecond, 0)
	}
	l.send("LOCK.ACQUIRE slow one 60000\r\n")
	eventually(t, "the nodes are asked", func() bool { return s.locker.Stats().Nodes[0].Asked > 0 })
	l.send("LOCK.RELEASE job one\r\n")
	_ = l.Close()
	eventually(t, "the gateway is done with the client", func() bool {
		return strings.Contains(do(other, "INFO clients"), "connected_clients:1\r")
	})
	want(t, other, "LOCK.ACQUIRE job two 60000", "0")
}

// Owner names may be any bytes. Names that do not fit into a label are still distinguished.
func TestOwnerNamesOfAnyBytes(t *testing.T) {
	f := newFleet(t)
	owners := []string{
		"plain", "with space", "gw:plain", "sha256:plain", "\x00\xff\r\n", "\xfe", strings.Repeat("x", 200),
		strings.Repeat("x", 60<<10), "snowman ☃", "sha256:" + strings.Repeat("0", 64),
	}
	a, b := f.gateway().client(), f.gateway().client()
	try := func(c *redis.Client, args ...any) string { return answer(c.Do(t.Context(), args...).Result()) }
	for i, owner := range owners {
		name := fmt.Sprintf("job-%d", i)
		if got := try(a, "LOCK.ACQUIRE", name, owner, 60000); got != "1" {
			t.Errorf("%.20q: %s", owner, got)
		}
		for j, other := range owners {
			want := "0"
			if i == j {
				want = "1"
			}
			if got := try(b, "LOCK.EXTEND", name, other, 60000); got != want {
				t.Errorf("%.20q extends the lock of %.20q: %s, want %s", other, owner, got, want)
			}
		}
	}
}

// An owner whose name equals the holder label of a program cannot take over the program's lease.
func TestClientsCannotTakeLeasesOfPrograms(t *testing.T) {
	f := newFleet(t)
	lease, err := f.locker().TryAcquire(t.Context(), "job", redlock.WithHolder("one"))
	must(t, err)
	c := f.gateway().client()
	want(t, c, "LOCK.ACQUIRE job one 1000", "0")
	want(t, c, "LOCK.EXTEND job one 1000", "0")
	want(t, c, "LOCK.RELEASE job one", "0")
	must(t, lease.Extend(t.Context()))
	if got := do(c, "LOCK.STATUS job"); !strings.Contains(got, "holder:one") || !strings.Contains(got, "owner:<nil>") {
		t.Errorf("LOCK.STATUS: %s", got)
	}
}

// race runs f n times concurrently.
func race(n int, f func(i int) string) []string {
	outcomes := make([]string, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { outcomes[i] = f(i) })
	}
	all.Wait()
	return outcomes
}

// If one owner acquires a lock concurrently through two gateways, no command reports that another owner has it.
func TestProveOneOwnerAcquiresConcurrently(t *testing.T) {
	const clients, rounds = 20, 50
	f := newFleet(t)
	a, b := f.gateway(), f.gateway()
	outcomes := race(clients, func(i int) string {
		c, won := []*testGateway{a, b}[i%2].client(), 0
		for round := range rounds {
			got := doUntilVoted(c, fmt.Sprintf("LOCK.ACQUIRE job-%d one 60000", round))
			if got != "1" && !strings.HasPrefix(got, "TRYAGAIN ") {
				return fmt.Sprintf("round %d: %s", round, got)
			}
			won += strings.Count(got[:1], "1")
		}
		return fmt.Sprintf("%d won", won)
	})
	for i, got := range outcomes {
		if !strings.HasSuffix(got, " won") || got == "0 won" {
			t.Errorf("client %d: %s", i, got)
		}
	}
	want(t, a.client(), "LOCK.ACQUIRE job one 60000", "1")
	want(t, a.client(), "LOCK.EXTEND job one 60000", "1")
	want(t, b.client(), "LOCK.RELEASE job one", "1")
	want(t, a.client(), "LOCK.ACQUIRE job two 60000", "1")
}

// A client that disconnects while it waits does not acquire the lock.
func TestDisconnectEndsWaiting(t *testing.T) {
	for name, behind := range map[string]int{"nothing else sent": 0, "more sent than is read ahead": 20_000} {
		t.Run(name, func(t *testing.T) {
			s := newFleet(t).gateway()
			holder := s.client()
			want(t, holder, "LOCK.ACQUIRE job one 60000", "1")
			l := s.dial()
			l.send("LOCK.ACQUIRE job two 60000 WAIT 60000\r\n" + strings.Repeat("PING\r\n", behind))
			eventually(t, "it waits", func() bool { return s.Stats().Blocked == 1 })
			_ = l.Close()
			eventually(t, "it no longer waits", func() bool { return s.Stats().Blocked == 0 })
			want(t, holder, "LOCK.RELEASE job one", "1")
			want(t, holder, "LOCK.ACQUIRE job three 60000", "1")
		})
	}
}

// Something between the client and the gateway may reset a connection, such as a load balancer that restarts. The client
// does not hear of it, and goes on working. Only the end of the stream shows that a client has gone.
func TestOnlyTheEndOfTheStreamReleasesATiedLease(t *testing.T) {
	t.Parallel()
	const wait = "LOCK.ACQUIRE other two 60000 WAIT 60000\r\n"
	tests := map[string]string{
		"while it is idle":                                  "",
		"in the middle of a command":                        "*3\r\n$4\r\nEC",
		"while it waits for another lock":                   wait,
		"while it waits, with more sent than is read ahead": wait + strings.Repeat("PING\r\n", 20_000),
	}
	for name, during := range tests {
		for _, reset := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, reset: %v", name, reset), func(t *testing.T) {
				s := newFleet(t).gateway()
				other := s.client()
				want(t, other, "LOCK.ACQUIRE other one 60000", "1")
				l := s.holder("60000")
				l.send(during)
				if strings.HasPrefix(during, wait) {
					eventually(t, "it waits", func() bool { return s.Stats().Blocked == 1 })
				}
				if reset {
					if err := l.Conn.(*net.TCPConn).SetLinger(0); err != nil { // then Close resets the connection
						t.Fatal(err)
					}
				}
				_ = l.Close()
				eventually(t, "the gateway is done with the client", func() bool { return s.Stats().Connections == 1 })
				if reset {
					want(t, other, "LOCK.ACQUIRE job two 60000", "0")
					return
				}
				eventually(t, "the lock is free", func() bool { return do(other, "LOCK.ACQUIRE job two 60000") == "1" })
			})
		}
	}
}

// Clients send a whole transaction at once and read the replies later, so each command in it must be rejected.
func TestTransactionsAreRejected(t *testing.T) {
	s := newFleet(t).gateway()
	c := s.client()
	_, err := c.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
		p.Do(t.Context(), "LOCK.ACQUIRE", "job", "one", "60000")
		p.Do(t.Context(), "TASK.PUBLISH", "stream", "task")
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "transactions are not supported") {
		t.Errorf("the transaction: %v", err)
	}
	want(t, c, "LOCK.ACQUIRE job two 60000", "1")
	want(t, c, "XLEN stream", "0")
	l := s.dial()
	for _, turn := range [][2]string{
		{"MULTI", "+OK"},
		{"NONSENSE", "-ERR transactions are not supported, so nothing was executed: send the commands without MULTI (in redis-py, pipeline(transaction=False))"},
		{"EXEC", "-EXECABORT transactions are not supported, so nothing was executed: send the commands without MULTI (in redis-py, pipeline(transaction=False))"},
		{"EXEC", "-ERR EXEC without MULTI"},
		{"DISCARD", "-ERR DISCARD without MULTI"},
		{"MULTI", "+OK"},
		{"EXEC", "*0"},
		{"MULTI", "+OK"},
		{"DISCARD", "+OK"},
		{"MULTI", "+OK"},
		{"RESET", "+RESET"},
		{"PING", "+PONG"},
	} {
		l.want(turn[0], turn[1])
	}
}

// A gateway that shuts down does not release the leases of connected clients, which may still be working.
func TestShutdownKeepsTiedLeases(t *testing.T) {
	f := newFleet(t)
	s := f.gateway()
	l := s.holder("60000")
	must(t, s.Shutdown(t.Context()))
	if got := l.read(); got != "closed" {
		t.Errorf("the connection reads %q", got)
	}
	c := f.gateway().client()
	want(t, c, "LOCK.ACQUIRE job two 1000", "0")
	want(t, c, "LOCK.ACQUIRE job one 1000", "1")
}

func TestNoQuorumReply(t *testing.T) {
	f := newFleet(t)
	c := f.gateway().client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	for _, node := range f.nodes[:3] {
		node.Refuse(fmt.Errorf("out of order"))
	}
	for _, command := range []string{
		"LOCK.ACQUIRE other one 1000", "LOCK.ACQUIRE job one 1000", "LOCK.ACQUIRE job two 1000",
		"LOCK.EXTEND job one 1000", "LOCK.EXTEND job two 1000", "LOCK.RELEASE job two", "LOCK.STATUS job",
	} {
		if got := do(c, command); !strings.HasPrefix(got, "NOQUORUM ") {
			t.Errorf("%s: %s", command, got)
		}
	}
}

// While nodes are in quarantine, owners can extend their leases, but nobody can acquire a lock. The error says for how
// long.
func TestQuarantineReply(t *testing.T) {
	f := newFleet(t)
	s := f.gateway()
	c := s.client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	for _, node := range f.nodes[:2] {
		node.NewRun()
	}
	want(t, c, "LOCK.ACQUIRE other one 1000", "1")
	if code, text := s.page("/readyz"); code != http.StatusOK {
		t.Errorf("not ready although a majority votes: %s", text)
	}
	f.nodes[2].NewRun()
	quarantined := regexp.MustCompile(`^TRYAGAIN too many lock nodes are in quarantine after a start, restart or failover: try again in ([0-9]+m)?[0-9.]+s$`)
	for _, command := range []string{"LOCK.ACQUIRE new one 1000", "LOCK.ACQUIRE new one 1000 WAIT 100"} {
		if got := do(c, command); !quarantined.MatchString(got) {
			t.Errorf("%s: %s", command, got)
		}
	}
	want(t, c, "LOCK.EXTEND job one 60000", "1")
	if code, text := s.page("/readyz"); code != http.StatusServiceUnavailable || !strings.HasPrefix(text, "TRYAGAIN ") {
		t.Errorf("/readyz: %d %s", code, text)
	}
}

// The cache and tasks need no PING, so the data server is ready without the permission for it.
func TestReadyWithoutPing(t *testing.T) {
	f := newFleet(t)
	s := f.gateway()
	for _, rule := range []string{"+ping", "-ping"} {
		must(t, f.dataClient().Do(t.Context(), "ACL", "SETUSER", "default", rule).Err())
		if err := s.Ready(t.Context()); err != nil {
			t.Errorf("with %s it is not ready: %v", rule, err)
		}
	}
}

func TestShutdownExecutesWhatHasArrived(t *testing.T) {
	s := newFleet(t).gateway()
	want(t, s.client(), "LOCK.ACQUIRE job one 60000", "1")
	l, consumer, idle := s.dial(), s.dial(), s.dial()
	l.send("LOCK.ACQUIRE job two 60000 WAIT 60000\r\nPING\r\n")
	consumer.send("TASK.CONSUME group me stream 1 60000\r\nPING\r\n")
	idle.want("PING", "+PONG")
	eventually(t, "both wait", func() bool { return s.Stats().Blocked == 2 })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	must(t, s.Shutdown(ctx))
	for _, want := range []string{"-SHUTDOWN the gateway is shutting down: reconnect", "+PONG", "closed"} {
		if one, other := l.read(), consumer.read(); one != want || other != want {
			t.Errorf("got %q and %q, want %q", one, other, want)
		}
	}
	if got := idle.read(); got != "closed" {
		t.Errorf("an idle connection reads %q", got)
	}
	if err := <-s.served; !errors.Is(err, gateway.ErrClosed) {
		t.Errorf("Serve = %v", err)
	}
}
