//go:build linux

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// A caller is a raw connection to a gateway. A client library would add more latency than the gateway itself.
type caller struct {
	net.Conn
	in *bufio.Reader
}

func dialGateway(t testing.TB, address string) *caller {
	t.Helper()
	nc, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	return &caller{nc, bufio.NewReaderSize(nc, 128)}
}

// call sends a command and returns the first line of the reply.
func (c *caller) call(words ...string) (string, error) {
	text := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, word := range words {
		text = fmt.Appendf(text, "$%d\r\n%s\r\n", len(word), word)
	}
	if _, err := c.Write(text); err != nil {
		return "", err
	}
	line, err := c.in.ReadSlice('\n')
	return string(bytes.TrimSuffix(line, []byte("\r\n"))), err
}

// does sends commands, split at spaces, and returns an error unless each one gets the given reply.
func (c *caller) does(reply string, commands ...string) error {
	for _, command := range commands {
		if got, err := c.call(strings.Fields(command)...); got != reply {
			return fmt.Errorf("%s: %q, %w", command, got, err)
		}
	}
	return nil
}

// guess sends wrong passwords until ctx is canceled, and reconnects whenever the gateway closes the connection.
func guess(ctx context.Context, t testing.TB, address string) {
	for ctx.Err() == nil {
		c := dialGateway(t, address)
		for ctx.Err() == nil {
			got, err := c.call("AUTH", "guessed", "wrong")
			if err != nil {
				break
			}
			if !strings.HasPrefix(got, "-") {
				t.Errorf("AUTH with a wrong password = %q, want an error", got)
			}
		}
		_ = c.Close()
	}
}

const userPassword = "hunter2-hunter2"

// withUsers returns a --users flag for two users: "app" has a cheap password hash, and "guessed" has one of normal cost.
func withUsers(t testing.TB) string {
	t.Helper()
	quick := string(must(bcrypt.GenerateFromPassword([]byte(userPassword), bcrypt.MinCost)))
	return "--users=" + clitest.WriteFile(t, "users", "app "+quick+" *\nguessed "+must(gateway.HashPassword(userPassword))+" *\n")
}

// An authenticated client can acquire and release locks while another client keeps sending wrong passwords.
func TestServe_GrantsLocksDuringPasswordGuessing(t *testing.T) {
	g := startGateway(t, nil, "--memory", withUsers(t))
	ctx, stop := context.WithCancel(t.Context())
	var guessing sync.WaitGroup
	guessing.Go(func() { guess(ctx, t, g.ready.Listen) })
	user := dialGateway(t, g.ready.Listen)
	if err := user.does("+OK", "AUTH app "+userPassword); err != nil {
		t.Error(err)
	}
	for range 20 {
		if err := user.does(":1", "LOCK.ACQUIRE job one 30000", "LOCK.RELEASE job one"); err != nil {
			t.Error(err)
		}
	}
	stop()
	guessing.Wait()
}

// A gatewayBench is a Locker and a gateway on the same nodes, and a plain Redis server.
type gatewayBench struct {
	testing.TB
	nodes   []*redisserver.Server
	plain   *redisserver.Server
	gateway *gatewayProcess
	locker  *redlock.Locker
	script  string // the Lua script with which redis-py releases a lock
}

func newGatewayBench(t testing.TB, nodes int) *gatewayBench {
	t.Helper()
	b := &gatewayBench{TB: t, nodes: quorumtest.LockNodes(t, nodes), plain: quorumtest.RedisServer(t)}
	b.locker = must(redlock.Open(t.Context(), addresses(b.nodes), redlock.WithMaxTTL(10*time.Minute)))
	t.Cleanup(func() { _ = b.locker.Close() })
	b.gateway = startGateway(t, nil, withUsers(t), "--nodes", strings.Join(addresses(b.nodes), ","), "--data", b.plain.Addr())
	b.script = string(must(exec.CommandContext(t.Context(), python(t), "-c", "import redis.lock; print(redis.lock.Lock.LUA_RELEASE_SCRIPT, end='')").Output()))
	return b
}

// A lockCycle acquires and releases an uncontended lock.
type lockCycle func() error

func (b *gatewayBench) inGo(name string) lockCycle {
	return func() error {
		lease, err := b.locker.TryAcquire(context.Background(), name, redlock.WithTTL(30*time.Second), redlock.WithoutRenewal())
		if err != nil {
			return err
		}
		return lease.Release(context.Background())
	}
}

func (b *gatewayBench) user() *caller {
	c := dialGateway(b.TB, b.gateway.ready.Listen)
	testkit.Must(b, c.does("+OK", "AUTH app "+userPassword))
	return c
}

func (b *gatewayBench) commands(name string) lockCycle {
	c := b.user()
	return func() error { return c.does(":1", "LOCK.ACQUIRE "+name+" owner 30000", "LOCK.RELEASE "+name+" owner") }
}

// redisPy returns a lockCycle that sends the same commands as redis-py.
func (b *gatewayBench) redisPy(c *caller) lockCycle {
	testkit.Must(b, c.does("+OK", "SELECT 1"))
	_, _ = c.call("SCRIPT", "LOAD", b.script)
	sum := strings.TrimSpace(must(c.in.ReadString('\n')))
	return func() error {
		if err := c.does("+OK", "SET py one PX 30000 NX"); err != nil {
			return err
		}
		return c.does(":1", "EVALSHA "+sum+" 1 py one")
	}
}

// poll tries 40 times a second to acquire a lock that is held.
func (b *gatewayBench) poll(ctx context.Context) {
	c := b.user()
	for _ = c.does("+OK", "SELECT 1"); clock.Sleep(ctx, 25*time.Millisecond) == nil; {
		if err := c.does("$-1", "SET busy poller PX 30000 NX"); err != nil {
			b.Error(err)
		}
	}
}

// each runs lock cycles for one second, and returns the median duration of a cycle for each element of sides. A side is one
// way of locking, and has one lockCycle per caller. The callers run concurrently, and each caller alternates between the
// sides. The median is used because other load on the machine hardly affects it.
func (b *gatewayBench) each(sides ...[]lockCycle) []time.Duration {
	const span = time.Second
	var (
		all  sync.WaitGroup
		mu   sync.Mutex
		took = make([][]time.Duration, len(sides))
	)
	for i := range sides[0] {
		all.Go(func() {
			own := make([][]time.Duration, len(sides))
			for start := time.Now(); time.Since(start) < span; {
				for side, callers := range sides {
					began := time.Now()
					if err := callers[i](); err != nil {
						b.Errorf("caller %d: %v", i, err)
						return
					}
					own[side] = append(own[side], time.Since(began))
				}
			}
			mu.Lock()
			defer mu.Unlock()
			for side := range took {
				took[side] = append(took[side], own[side]...)
			}
		})
	}
	all.Wait()
	middle := make([]time.Duration, len(sides))
	for side := range middle {
		middle[side] = quantile.Of(took[side], 0.5)
	}
	return middle
}

// beside returns the median duration of the callers' lock cycles under background load. To create that load, it runs do in
// as many goroutines as others says.
func (b *gatewayBench) beside(others int, do func(ctx context.Context), callers []lockCycle) time.Duration {
	ctx, stop := context.WithCancel(b.Context())
	var all sync.WaitGroup
	for range others {
		all.Go(func() { do(ctx) })
	}
	time.Sleep(100 * time.Millisecond) // let the other clients start
	took := b.each(callers)[0]
	stop()
	all.Wait()
	return took
}

// Each row is the duration of an operation through the gateway, relative to a baseline. It is the median of seven rounds.
func BenchmarkRatioGatewayToBaseline(b *testing.B) {
	const rounds = 7
	five, libs := newGatewayBench(b, 5), newGatewayBench(b, 3) // the lock library cases use three nodes
	ping, direct := five.user(), five.inGo("single")
	var libraries, commands []lockCycle
	for i := range 64 {
		name := strconv.Itoa(i)
		libraries, commands = append(libraries, five.inGo(name)), append(commands, five.commands(name))
	}
	testkit.Must(b, libs.user().does("+OK", "SELECT 1", "SET busy holder PX 500000 NX"))
	trips := []lockCycle{func() error { return errors.Join(direct(), ping.does("+PONG", "PING", "PING")) }}
	one, onPlain, py := commands[:1], []lockCycle{libs.redisPy(dialGateway(b, libs.plain.Addr()))}, []lockCycle{libs.redisPy(libs.user())}
	for name, measure := range map[string]func() (baseline, measured time.Duration){
		"one client against the Go library plus two round trips": func() (baseline, measured time.Duration) {
			both := five.each(trips, one)
			return both[0], both[1]
		},
		"64 clients against the Go library": func() (baseline, measured time.Duration) {
			return five.each(libraries)[0], five.each(commands)[0]
		},
		"redis-py against one server": func() (baseline, measured time.Duration) {
			both := five.each(onPlain, py)
			return both[0], both[1]
		},
		"redis-py with a frozen node against one server": func() (baseline, measured time.Duration) {
			testkit.Must(b, libs.nodes[0].Pause())
			both := five.each(onPlain, py)
			testkit.Must(b, libs.nodes[0].Resume())
			return both[0], both[1]
		},
		"2000 polls a second against none": func() (baseline, measured time.Duration) {
			return libs.each(py)[0], libs.beside(50, libs.poll, py)
		},
		"16 password guessers against none": func() (baseline, measured time.Duration) {
			return five.each(one)[0], five.beside(16, func(ctx context.Context) { guess(ctx, b, five.gateway.ready.Listen) }, one)
		},
	} {
		b.Run(name, func(b *testing.B) {
			ratios := make([]float64, rounds)
			for i := range ratios {
				baseline, measured := measure()
				ratios[i] = float64(measured) / float64(baseline)
			}
			b.ReportMetric(quantile.Of(ratios, 0.5), "time-ratio")
			b.ReportMetric(0, "ns/op") // the rounds do not depend on b.N
		})
	}
}

// The limit applies to the resident memory of the whole gateway process, not only to its heap.
func TestProveServe_IdleConnectionUsesAtMost20KiB(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	const n = 10_000
	g := startGateway(t, nil, "--memory", "--max-connections", strconv.Itoa(n+20))
	connect := func(n int) (resident int) {
		for i := range n {
			if _, err := dialGateway(t, g.ready.Listen).call("LOCK.ACQUIRE", "idle", strconv.Itoa(i), "600000"); err != nil {
				t.Fatal(err)
			}
		}
		_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", g.cmd.Process.Pid)))), "VmRSS:")
		return must(strconv.Atoi(strings.Fields(rest)[0])) << 10
	}
	before := connect(10) // excludes one-time allocations
	if each := (connect(n) - before) / n; each > 20<<10 {
		t.Errorf("%d bytes for each of %d connections, want 20 KiB at most", each, n)
	} else {
		t.Logf("%d idle connections take %d bytes each", n, each)
	}
}
