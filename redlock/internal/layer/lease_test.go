package layer_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/layer/layertest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

func TestLockerDefaults_TableHasEveryLeaseOption(t *testing.T) {
	files, err := filepath.Glob("../../*.go")
	testkit.Must(t, err)
	found := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		testkit.Must(t, err)
		for _, option := range regexp.MustCompile(`(?m)^func ([A-Z]\w*)\([^{]*\) LeaseOption \{`).FindAllStringSubmatch(string(source), -1) {
			found++
			if !slices.ContainsFunc(layertest.Rows, func(row layertest.Row) bool { return row.Name == option[1] }) {
				t.Errorf("add a row for redlock.%s to layertest.Rows, and decide in layer.OwnLease whether packages inherit it", option[1])
			}
		}
	}
	if found == 0 {
		t.Error("found no lease option")
	}
}

// The module redlockgocron has the column for gocron.
func TestLockerDefaults_DoNotDisturbPackages(t *testing.T) {
	server := quorumtest.RedisServer(t)
	for name, column := range map[string]func(*testing.T, layertest.Row, *redlock.Locker, *redis.Client){
		"cache": testCache, "election": testElection, "queue": testQueue, "gateway": testGateway,
	} {
		t.Run(name, func(t *testing.T) {
			layertest.Each(t, func(t *testing.T, row layertest.Row) {
				data := redis.NewClient(&redis.Options{Addr: server.Addr(), ReadTimeout: time.Minute})
				defer data.Close()
				testkit.Must(t, data.FlushAll(t.Context()).Err())
				column(t, row, redlocktest.New(t, row.Options...).Locker, data)
			})
		})
	}
}

// wantFree checks that a lock is free right after its release.
func wantFree(t *testing.T, locker *redlock.Locker, name string) {
	t.Helper()
	time.Sleep(100 * time.Millisecond)
	if status, err := locker.Status(t.Context(), name); err != nil || status.Held {
		t.Errorf("after the work, %q is held for another %v (%v), want it free", name, status.Remaining, err)
	}
}

func testCache(t *testing.T, row layertest.Row, locker *redlock.Locker, data *redis.Client) {
	cache, err := stampede.New[string](data, locker, stampede.WithLoadTimeout(time.Hour))
	testkit.Must(t, err)
	defer cache.Close()
	_, err = cache.GetOrLoad(t.Context(), "k", func(ctx context.Context, _ *stampede.Load) (string, error) {
		return "v", row.Work(ctx, t, locker)
	})
	testkit.Must(t, err)
	wantFree(t, locker, "rl:{k}")
	if _, _, err := cache.Lock(t.Context(), "other", 0, stampede.WithLockTTL(2*time.Hour)); !strings.Contains(fmt.Sprint(err), "WithLockTTL") {
		t.Errorf("with a lock TTL over MaxTTL: %v, want an error that names the option", err)
	}
}

func testElection(t *testing.T, row layertest.Row, locker *redlock.Locker, _ *redis.Client) {
	elector, err := leader.New(locker, "role", leader.WithLease(redlock.WithTTL(3*time.Second)))
	testkit.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	err = elector.Run(ctx, func(ctx context.Context, term leader.Term) error {
		defer stop()
		if hasToken := term.Token != 0; hasToken == (row.Name == "WithoutToken") {
			t.Errorf("the token is %d, want 0 only with WithoutToken", term.Token)
		}
		if err := row.Work(ctx, t, locker); err != nil {
			t.Errorf("the term has ended early: %v", err)
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Run: %v", err)
	}
	wantFree(t, locker, "role")
}

func testQueue(t *testing.T, row layertest.Row, locker *redlock.Locker, data *redis.Client) {
	elector, err := leader.New(locker, "role")
	testkit.Must(t, err)
	maintainer, err := taskqueue.NewMaintainer(data, "mail", elector)
	testkit.Must(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = maintainer.Run(t.Context()) })
	time.Sleep(time.Second)
	term, _ := elector.Term()
	if err := row.Work(term.Context(), t, locker); err != nil {
		t.Errorf("the term has ended early: %v", err)
	}
	if got := data.Get(t.Context(), "tq:{mail}:fence").Val(); got != fmt.Sprint(term.Token) {
		t.Errorf("the queue was last maintained with token %q, want %d", got, term.Token)
	}
	_ = elector.Close()
	running.Wait()
	wantFree(t, locker, "role")
}

func testGateway(t *testing.T, row layertest.Row, locker *redlock.Locker, data *redis.Client) {
	ask, askOther := serve(t, locker, data), serve(t, locker, data)
	within := func(ask func(string) string, command string, least, most int64) {
		t.Helper()
		reply := ask(command)
		if n, err := strconv.ParseInt(strings.TrimPrefix(reply, ":"), 10, 64); err != nil || n < least || n > most {
			t.Fatalf("%s: %s, want a number in [%d, %d]", command, reply, least, most)
		}
	}
	within(ask, "LOCK.ACQUIRE job me 2000 RENEW", 1, 1)
	within(ask, "LOCK.TOKEN job me", 1, 1<<53)
	_ = row.Work(t.Context(), t, locker) // cannot be canceled
	within(ask, "LOCK.RELEASE job me", 1, 1)
	wantFree(t, locker, "job")
	within(ask, "CACHE.LOCK key 2000 0 TOKEN", 1, 1<<53)

	// A lock library extends, shortens and releases its lock through another gateway.
	if reply := ask("SELECT 1") + askOther("SELECT 1") + ask("SET job value NX PX 2000"); reply != "+OK+OK+OK" {
		t.Fatalf("SET: %s", reply)
	}
	for _, ttl := range []time.Duration{2800 * time.Millisecond, time.Second} {
		if reply := askOther(fmt.Sprint("SET job value IFEQ value PX ", ttl.Milliseconds())); reply != "+OK" {
			t.Fatalf("SET with IFEQ: %s", reply)
		}
		within(askOther, "PTTL job", ttl.Milliseconds()-1, ttl.Milliseconds()+100)
		if status, err := locker.Status(t.Context(), "job"); err != nil || status.Remaining < ttl+row.Grace {
			t.Errorf("the nodes keep a lock with a TTL of %v for %v (%v), want %v more", ttl, status.Remaining, err, row.Grace)
		}
	}
	within(askOther, "DEL job", 1, 1)
	wantFree(t, locker, "job")
}

// serve starts a gateway. The returned function sends a command, and returns the last line of the reply.
func serve(t *testing.T, locker *redlock.Locker, data *redis.Client) func(command string) string {
	g, err := gateway.New(locker, data)
	testkit.Must(t, err)
	here, there := net.Pipe()
	listener := make(pipeListener, 1)
	listener <- there
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(listener) })
	t.Cleanup(func() {
		_, _ = here.Close(), g.Close()
		serving.Wait()
	})
	replies := bufio.NewReader(here)
	return func(command string) (line string) {
		_, err := fmt.Fprintf(here, "%s\r\n", command)
		for ; err == nil && (line == "" || replies.Buffered() > 0); line = strings.TrimSpace(line) {
			line, err = replies.ReadString('\n')
		}
		testkit.Must(t, err)
		return line
	}
}

// A pipeListener accepts the connections that it contains, and then blocks until it is closed.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if conn := <-l; conn != nil {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error {
	select {
	case l <- nil:
	default:
	}
	return nil
}

func (pipeListener) Addr() net.Addr { return new(net.TCPAddr) }
