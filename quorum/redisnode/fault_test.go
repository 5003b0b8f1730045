package redisnode_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// patience is the timeout of requests that are expected to succeed.
const patience = 10 * time.Second

func acquire(key string) quorum.Op {
	return quorum.Op{Kind: quorum.Acquire, Key: key, Value: "value of " + key, TTL: time.Minute}
}

// ask sends one operation, and fails the test if the call overruns its timeout by more than a second.
func ask(t testing.TB, node *redisnode.Node, timeout time.Duration, op quorum.Op) quorum.Answer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	start := time.Now()
	answer := node.Ask(ctx, []quorum.Op{op})[0]
	if took := time.Since(start); took > timeout+patience/2 {
		t.Errorf("an ask with deadline %v took %v", timeout, took)
	}
	return answer
}

// askAll sends several operations in one call.
func askAll(t testing.TB, node *redisnode.Node, batch []quorum.Op) []quorum.Answer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	return node.Ask(ctx, batch)
}

func wantVerdict(t testing.TB, answer quorum.Answer, want quorum.Verdict) {
	t.Helper()
	if answer.Verdict != want {
		t.Fatalf("verdict = %v (error %v), want %v", answer.Verdict, answer.Err, want)
	}
}

// wantError fails the test unless the answer is a NodeError with the given code, permanence and substring.
func wantError(t testing.TB, answer quorum.Answer, code string, permanent bool, words string) {
	t.Helper()
	wantVerdict(t, answer, quorum.Failed)
	var err *quorum.NodeError
	if !errors.As(answer.Err, &err) {
		t.Fatalf("error %v (%T) is no NodeError", answer.Err, answer.Err)
	}
	if err.Code != code || err.Permanent != permanent || !strings.Contains(err.Error(), words) {
		t.Fatalf("code %q, permanent %v, error %q; want %q, %v, and %q in it",
			err.Code, err.Permanent, err, code, permanent, words)
	}
}

func TestServerErrors_ReportCodeAndAdvice(t *testing.T) {
	ctx := t.Context()
	type setup func(t *testing.T, plain *redis.Client, opts *redis.Options) // runs before the node exists
	do := func(args ...any) setup {
		return func(t *testing.T, plain *redis.Client, _ *redis.Options) {
			testkit.Must(t, plain.Do(ctx, args...).Err())
		}
	}
	tests := map[string]struct {
		prepare   setup
		code      string
		permanent bool
		words     string
	}{
		"password missing": {func(t *testing.T, plain *redis.Client, _ *redis.Options) {
			testkit.Must(t, plain.Do(ctx, "CONFIG", "SET", "requirepass", "s3cret").Err())
		}, "NOAUTH", true, "in the URL: redis://:PASSWORD@host:port"},
		"password wrong": {func(t *testing.T, plain *redis.Client, opts *redis.Options) {
			testkit.Must(t, plain.Do(ctx, "CONFIG", "SET", "requirepass", "s3cret").Err())
			opts.Password = "hunter2"
		}, "WRONGPASS", true, "check user name and password: write redis://:PASSWORD@host:port"},
		"user unknown": {func(_ *testing.T, _ *redis.Client, opts *redis.Options) {
			opts.Username, opts.Password = "nobody", "hunter2"
		}, "WRONGPASS", true, "check user name and password"},
		"no right to run scripts": {aclUser("+time", "+get"), "NOPERM", true, "+evalsha"},
		"no right to store keys":  {aclUser("+time", "+eval", "+evalsha", "+get"), "NOPERM", true, "+pexpire"},
		"no right to ask for the time": {
			aclUser("+eval", "+evalsha", "+get", "+set"),
			"NOPERM", true, "+time",
		},
		"no such database": {
			func(_ *testing.T, _ *redis.Client, opts *redis.Options) { opts.DB = 99 },
			"ERR", true, "raise the server's setting databases",
		},
		"key that is no lock": {do("RPUSH", "key", "x"), "WRONGTYPE", true, "other data"},
		"no memory left":      {do("CONFIG", "SET", "maxmemory", "1"), "OOM", false, "maxmemory"},
		"replica":             {do("REPLICAOF", "127.0.0.1", "1"), "READONLY", false, "replica"},
		"too few replicas": {func(t *testing.T, plain *redis.Client, _ *redis.Options) {
			quorumtest.NeedsRedis(t, 6, 2, "scripts that heed min-replicas-to-write")
			testkit.Must(t, plain.ConfigSet(ctx, "min-replicas-to-write", "1").Err())
		}, "NOREPLICAS", false, "replicas"},
		"too many connections": {do("CONFIG", "SET", "maxclients", "1"), "ERR", false, "maxclients"},
		"replica without its master": {func(t *testing.T, plain *redis.Client, _ *redis.Options) {
			testkit.Must(t, plain.Do(ctx, "CONFIG", "SET", "replica-serve-stale-data", "no").Err())
			testkit.Must(t, plain.Do(ctx, "REPLICAOF", "127.0.0.1", "1").Err())
		}, "MASTERDOWN", false, "MASTERDOWN"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			server := quorumtest.RedisServer(t)
			quorumtest.NoLeaks(t)
			opts := &redis.Options{Addr: server.Addr()}
			tc.prepare(t, plainClient(t, opts), opts)
			node := open(t, opts)
			for _, op := range []quorum.Op{acquire("key"), withDeadline(acquire("key"))} {
				answer := ask(t, node, patience, op)
				wantError(t, answer, tc.code, tc.permanent, tc.words)
				if strings.Contains(answer.Err.Error(), "hunter2") {
					t.Errorf("error holds the password: %v", answer.Err)
				}
			}
			for _, answer := range askAll(t, node, []quorum.Op{acquire("key"), acquire("key")}) {
				wantError(t, answer, tc.code, tc.permanent, tc.words)
			}
		})
	}
}

// withDeadline returns op with a NotAfter of one minute from now.
func withDeadline(op quorum.Op) quorum.Op {
	op.NotAfter = clock.System().Now().Add(time.Minute)
	return op
}

// aclUser makes the node log in as a user with these permissions. They apply to all keys unless they include a key pattern.
func aclUser(rights ...string) func(*testing.T, *redis.Client, *redis.Options) {
	return func(t *testing.T, plain *redis.Client, opts *redis.Options) {
		t.Helper()
		command := []any{"ACL", "SETUSER", "locker", "on", ">s3cret"}
		if !strings.Contains(strings.Join(rights, " "), "~") {
			command = append(command, "~*")
		}
		for _, right := range rights {
			command = append(command, right)
		}
		testkit.Must(t, plain.Do(t.Context(), command...).Err())
		opts.Username, opts.Password = "locker", "s3cret"
	}
}

func TestBusyServer_ReportsBusyUntilScriptIsKilled(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t, redisserver.WithConfig("--lua-time-limit", "1"))
	plain := plainClient(t, &redis.Options{Addr: server.Addr(), ReadTimeout: -1})
	node := open(t, &redis.Options{Addr: server.Addr()})
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)

	var script sync.WaitGroup
	script.Go(func() { _ = plain.Eval(t.Context(), "while true do end", nil).Err() })
	answer := ask(t, node, patience, acquire("key"))
	for giveUp := time.Now().Add(patience); answer.Answered() && time.Now().Before(giveUp); {
		answer = ask(t, node, patience, acquire("key"))
	}
	wantError(t, answer, "BUSY", false, "SCRIPT KILL")
	testkit.Must(t, plain.ScriptKill(t.Context()).Err())
	script.Wait()
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
}

func TestPausedServer_RequestsTimeOutUntilItResumes(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	for name, warm := range map[string]bool{"on an open connection": true, "on a new connection": false} {
		t.Run(name, func(t *testing.T) {
			node := open(t, &redis.Options{Addr: server.Addr()})
			if warm {
				wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
			}
			testkit.Must(t, server.Pause())
			for _, op := range []quorum.Op{acquire("key"), withDeadline(acquire("key"))} {
				answer := ask(t, node, 50*time.Millisecond, op)
				wantError(t, answer, "", false, "deadline exceeded")
				if !errors.Is(answer.Err, context.DeadlineExceeded) {
					t.Errorf("error %v is not a DeadlineExceeded", answer.Err)
				}
			}
			testkit.Must(t, server.Resume())
			wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
		})
	}
}

func TestKilledServer_FirstRequestAfterRestartSucceeds(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	node := open(t, &redis.Options{Addr: server.Addr()})
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	testkit.Must(t, server.Kill())
	for range 200 { // more attempts than a connection pool has slots
		answer := ask(t, node, patience, acquire("key"))
		wantError(t, answer, "", false, "connection refused")
		if !errors.Is(answer.Err, syscall.ECONNREFUSED) {
			t.Fatalf("error %v is not ECONNREFUSED", answer.Err)
		}
	}
	testkit.Must(t, server.Restart(t.Context()))
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	testkit.Must(t, server.Kill())
	testkit.Must(t, server.Restart(t.Context()))
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
}

// Connecting to a distant server takes longer than a request's timeout. The connection attempt must continue across
// requests, so that a later request succeeds.
func TestConnect_SucceedsWhenSlowerThanRequestTimeout(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	proxy := startProxy(t, server)
	proxy.Delay(faultproxy.Both, 40*time.Millisecond, 0)
	node := open(t, &redis.Options{Addr: proxy.Addr()})
	answer := ask(t, node, 120*time.Millisecond, acquire("key"))
	for giveUp := time.Now().Add(patience); !answer.Answered() && time.Now().Before(giveUp); {
		answer = ask(t, node, 120*time.Millisecond, acquire("key"))
	}
	wantVerdict(t, answer, quorum.Mine)
}

// The handshake takes longer than a request's timeout, and then the network becomes fast again. Nothing that the node
// measured during the slow handshake may keep it from sending requests.
func TestConnect_SlowHandshakeDoesNotBlockLaterRequests(t *testing.T) {
	t.Parallel()
	p := startProxy(t, quorumtest.RedisServer(t))
	n := open(t, &redis.Options{Addr: p.Addr()})
	ask := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		return n.Ask(ctx, []quorum.Op{{Kind: quorum.Inspect, Key: "k"}})[0].Err
	}
	p.Delay(faultproxy.ToClient, 60*time.Millisecond, 0)
	for p.Count(faultproxy.Delayed) == 0 { // until the handshake is in flight
		if ask() == nil {
			t.Fatal("an answer within 50ms over a network that takes 60ms")
		}
	}
	p.Heal()
	healthy := time.Now()
	for ask() != nil {
		if time.Since(healthy) > 20*time.Second {
			t.Fatalf("no answer in the %v since the network is fast again", time.Since(healthy))
		}
	}
}
