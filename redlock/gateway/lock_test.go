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

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

func TestLock_OnlyOwnerCanExtendOrReleaseThroughAnyGateway(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway().client(), f.gateway().client()
	runSteps(t, []step{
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
		{a, "LOCK.ACQUIRE job one 30000", "1"}, // the owner may acquire its lock again
		{b, "LOCK.ACQUIRE job one 30000", "1"}, // also through another gateway
		{a, "LOCK.ACQUIRE job one 30000", "1"},
		{b, "LOCK.RELEASE job one", "1"},
		{b, "LOCK.ACQUIRE job two 30000", "1"},
	})
}

func TestLockAcquire_RepeatedByOwnerResetsTTLAndIncreasesToken(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway(), f.gateway()
	token := func(c *redis.Client, command string) int64 {
		reply, err := c.Do(t.Context(), strings.Fields(command + " TOKEN")[0], "job", "one", strings.Fields(command)[3], "TOKEN").Slice()
		if err != nil || len(reply) != 2 || reply[0] != int64(1) {
			t.Fatalf("%s = %v, %v, want 1 and a token", command, reply, err)
		}
		return reply[1].(int64)
	}
	first := token(a.client(), "LOCK.ACQUIRE job one 30000")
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

func TestLease_SurvivesDisconnectAndGatewayShutdown(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	first := f.gateway()
	c := first.client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	_ = c.Close()
	want(t, first.client(), "LOCK.EXTEND job one 60000", "1")
	testkit.Must(t, first.Shutdown(t.Context()))
	if err := first.locker.Close(); err != nil { // also cancels the Locker's pending requests
		t.Error(err)
	}
	second := f.gateway().client()
	want(t, second, "LOCK.ACQUIRE job two 60000", "0")
	want(t, second, "LOCK.EXTEND job one 60000", "1")
	want(t, second, "LOCK.RELEASE job one", "1")
	testkit.Eventually(t, "no key is left", func() bool { return f.keys() == 0 })
}

// A gateway that does not know the lease can release it even if the nodes answer slowly.
func TestLockRelease_WorksThroughAnotherGatewayOnSlowNodes(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	want(t, f.gateway().client(), "LOCK.ACQUIRE job one 60000", "1")
	c := f.gateway().client()
	want(t, c, "LOCK.ACQUIRE job two 60000", "0") // opens the connections
	for _, node := range f.nodes {
		node.Delay(40*time.Millisecond, 40*time.Millisecond)
	}
	want(t, c, "LOCK.RELEASE job one", "1")
}

// A client sends LOCK.RELEASE behind a slow command and disconnects. By the time the gateway gets to the release, the client
// may have acquired the lock again over another connection. The gateway must drop the release, because executing it could
// remove that newer lease.
func TestLockRelease_IsNotExecutedIfDelayedAndClientHasDisconnected(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.gateway()
	l, other := s.dial(), s.client()
	l.want("LOCK.ACQUIRE job one 60000", ":1")
	for _, node := range f.nodes {
		node.Delay(400*time.Millisecond, 0)
	}
	l.send("LOCK.ACQUIRE slow one 60000\r\n")
	testkit.Eventually(t, "the nodes are asked", func() bool { return s.locker.Stats().Nodes[0].Asked > 0 })
	l.send("LOCK.RELEASE job one\r\n")
	_ = l.Close()
	testkit.Eventually(t, "the gateway is done with the client", func() bool {
		return strings.Contains(do(other, "INFO clients"), "connected_clients:1\r")
	})
	want(t, other, "LOCK.ACQUIRE job two 60000", "0")
}

// An owner name may be any bytes. The gateway stores the name in the lock's holder label, which cannot hold long or binary
// names as they are. The gateway must still distinguish all owners.
func TestLock_AcceptsAnyBytesAsOwner(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	owners := []string{
		"plain", "with space", "gw:plain", "sha256:plain", "\x00\xff\r\n", "\xfe", strings.Repeat("x", 200),
		strings.Repeat("x", 60<<10), "snowman ☃", "sha256:" + strings.Repeat("0", 64),
	}
	a, b := f.gateway().client(), f.gateway().client()
	try := func(c *redis.Client, args ...any) string { return replyText(c.Do(t.Context(), args...).Result()) }
	for i, owner := range owners {
		name := fmt.Sprintf("job-%d", i)
		if got := try(a, "LOCK.ACQUIRE", name, owner, 60000); got != "1" {
			t.Errorf("LOCK.ACQUIRE by %.20q: got %s, want 1", owner, got)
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

// A client whose owner name equals the holder label of a Go program cannot take over that program's lease.
func TestLock_ClientCannotTakeOverGoProgramsLease(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lease, err := f.locker().TryAcquire(t.Context(), "job", redlock.WithHolder("one"))
	testkit.Must(t, err)
	c := f.gateway().client()
	want(t, c, "LOCK.ACQUIRE job one 1000", "0")
	want(t, c, "LOCK.EXTEND job one 1000", "0")
	want(t, c, "LOCK.RELEASE job one", "0")
	testkit.Must(t, lease.Extend(t.Context()))
	if got := do(c, "LOCK.STATUS job"); !strings.Contains(got, "holder:one") || !strings.Contains(got, "owner:<nil>") {
		t.Errorf("LOCK.STATUS = %s, want holder one and no owner", got)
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
func TestProveLockAcquire_ConcurrentCallsBySameOwnerAreNotDenied(t *testing.T) {
	t.Parallel()
	const clients, rounds = 20, 50
	f := newFleet(t)
	a, b := f.gateway(), f.gateway()
	outcomes := race(clients, func(i int) string {
		c, won := []*testGateway{a, b}[i%2].client(), 0
		for round := range rounds {
			got := doWithRetry(c, fmt.Sprintf("LOCK.ACQUIRE job-%d one 60000", round))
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
func TestLockAcquire_StopsWaitingOnDisconnect(t *testing.T) {
	t.Parallel()
	for name, behind := range map[string]int{"nothing else sent": 0, "more sent than is read ahead": 20_000} {
		t.Run(name, func(t *testing.T) {
			s := newFleet(t).gateway()
			holder := s.client()
			want(t, holder, "LOCK.ACQUIRE job one 60000", "1")
			l := s.dial()
			l.send("LOCK.ACQUIRE job two 60000 WAIT 60000\r\n" + strings.Repeat("PING\r\n", behind))
			testkit.Eventually(t, "the command is blocked", func() bool { return s.Stats().Blocked == 1 })
			_ = l.Close()
			testkit.Eventually(t, "the command is no longer blocked", func() bool { return s.Stats().Blocked == 0 })
			want(t, holder, "LOCK.RELEASE job one", "1")
			want(t, holder, "LOCK.ACQUIRE job three 60000", "1")
		})
	}
}

// A lease acquired with RENEW is released when the client closes its connection, but not when the connection is reset. A reset
// may come from a proxy, such as a restarting load balancer, while the client is unaware and keeps working.
func TestRenew_ReleasesOnCloseButNotOnConnectionReset(t *testing.T) {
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
					testkit.Eventually(t, "the command is blocked", func() bool { return s.Stats().Blocked == 1 })
				}
				if reset {
					if err := l.Conn.(*net.TCPConn).SetLinger(0); err != nil { // makes Close send a TCP reset
						t.Fatal(err)
					}
				}
				_ = l.Close()
				testkit.Eventually(t, "the gateway is done with the client", func() bool { return s.Stats().Connections == 1 })
				if reset {
					want(t, other, "LOCK.ACQUIRE job two 60000", "0")
					return
				}
				testkit.Eventually(t, "the lock is free", func() bool { return do(other, "LOCK.ACQUIRE job two 60000") == "1" })
			})
		}
	}
}

// The gateway does not support this kind of transaction. Clients send a whole transaction before they read any reply, so
// rejecting only MULTI would let the following commands run. The gateway must reject each command in the transaction.
func TestMulti_RejectsEveryCommandInTransaction(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	c := s.client()
	_, err := c.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
		p.Do(t.Context(), "LOCK.ACQUIRE", "job", "one", "60000")
		p.Do(t.Context(), "TASK.PUBLISH", "stream", "task")
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "transactions are not supported") {
		t.Errorf("TxPipelined() = %v, want an error that transactions are not supported", err)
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
func TestShutdown_DoesNotReleaseRenewedLeases(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.gateway()
	l := s.holder("60000")
	testkit.Must(t, s.Shutdown(t.Context()))
	if got := l.read(); got != "closed" {
		t.Errorf("the holder read %q, want closed", got)
	}
	c := f.gateway().client()
	want(t, c, "LOCK.ACQUIRE job two 1000", "0")
	want(t, c, "LOCK.ACQUIRE job one 1000", "1")
}

func TestLockCommands_ReturnNoQuorumWithoutMajority(t *testing.T) {
	t.Parallel()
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
			t.Errorf("%s: got %s, want NOQUORUM", command, got)
		}
	}
}

// While a majority of the nodes is in quarantine, owners can extend their leases, but nobody can acquire a lock. The error
// says how long the quarantine lasts.
func TestQuarantine_RefusesAcquireButAllowsExtend(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.gateway()
	c := s.client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	for _, node := range f.nodes[:2] {
		node.NewRun()
	}
	want(t, c, "LOCK.ACQUIRE other one 1000", "1")
	if code, text := s.page("/readyz"); code != http.StatusOK {
		t.Errorf("/readyz = %s, want ready while a majority is out of quarantine", text)
	}
	f.nodes[2].NewRun()
	quarantined := regexp.MustCompile(`^TRYAGAIN too many lock nodes are in quarantine after a start, restart or failover: try again in ([0-9]+m)?[0-9.]+s$`)
	for _, command := range []string{"LOCK.ACQUIRE new one 1000", "LOCK.ACQUIRE new one 1000 WAIT 100"} {
		if got := do(c, command); !quarantined.MatchString(got) {
			t.Errorf("%s: got %s, want TRYAGAIN with the remaining quarantine", command, got)
		}
	}
	want(t, c, "LOCK.EXTEND job one 60000", "1")
	if code, text := s.page("/readyz"); code != http.StatusServiceUnavailable || !strings.HasPrefix(text, "TRYAGAIN ") {
		t.Errorf("/readyz = %d %s, want 503 with TRYAGAIN", code, text)
	}
}

// The cache and task commands do not use PING, so Ready must succeed even if the data server denies that command.
func TestReady_DoesNotNeedPingPermission(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.gateway()
	for _, rule := range []string{"+ping", "-ping"} {
		testkit.Must(t, f.dataClient().Do(t.Context(), "ACL", "SETUSER", "default", rule).Err())
		if err := s.Ready(t.Context()); err != nil {
			t.Errorf("with ACL rule %s: Ready() = %v, want nil", rule, err)
		}
	}
}

func TestShutdown_AnswersCommandsAlreadyReceived(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	want(t, s.client(), "LOCK.ACQUIRE job one 60000", "1")
	l, consumer, idle := s.dial(), s.dial(), s.dial()
	l.send("LOCK.ACQUIRE job two 60000 WAIT 60000\r\nPING\r\n")
	consumer.send("TASK.CONSUME group me stream 1 60000\r\nPING\r\n")
	idle.want("PING", "+PONG")
	testkit.Eventually(t, "both commands are blocked", func() bool { return s.Stats().Blocked == 2 })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	testkit.Must(t, s.Shutdown(ctx))
	for _, want := range []string{"-SHUTDOWN the gateway is shutting down: reconnect", "+PONG", "closed"} {
		if one, other := l.read(), consumer.read(); one != want || other != want {
			t.Errorf("got %q and %q, want %q", one, other, want)
		}
	}
	if got := idle.read(); got != "closed" {
		t.Errorf("the idle connection read %q, want closed", got)
	}
	if err := <-s.served; !errors.Is(err, gateway.ErrClosed) {
		t.Errorf("Serve() = %v, want ErrClosed", err)
	}
}
