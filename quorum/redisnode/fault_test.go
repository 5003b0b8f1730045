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
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

const patience = 10 * time.Second

func acquire(key string) quorum.Op {
	return quorum.Op{Kind: quorum.Acquire, Key: key, Value: "value of " + key, TTL: time.Minute}
}

// ask asks for one operation, and fails the test if the answer took longer than the deadline by more
// than a busy machine explains.
func ask(t testing.TB, node *redisnode.Node, timeout time.Duration, op quorum.Op) quorum.Answer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	start := time.Now()
	answer := node.Ask(ctx, []quorum.Op{op})[0]
	if took := time.Since(start); took > timeout+time.Second {
		t.Errorf("an ask with deadline %v took %v", timeout, took)
	}
	return answer
}

// await waits until a condition holds.
func await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	giveUp := time.After(30 * time.Second)
	for !holds() {
		select {
		case <-time.After(2 * time.Millisecond):
		case <-giveUp:
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// askAll asks for a batch.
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

// wantError demands a failure with this code, permanence and words.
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

func TestServerErrors(t *testing.T) {
	ctx := t.Context()
	type setup func(t *testing.T, plain *redis.Client, opts *redis.Options) // runs before the node exists
	do := func(args ...any) setup {
		return func(t *testing.T, plain *redis.Client, _ *redis.Options) { must(t, plain.Do(ctx, args...).Err()) }
	}
	tests := map[string]struct {
		prepare   setup
		code      string
		permanent bool
		words     string
	}{
		"password missing": {func(t *testing.T, plain *redis.Client, _ *redis.Options) {
			must(t, plain.Do(ctx, "CONFIG", "SET", "requirepass", "s3cret").Err())
		}, "NOAUTH", true, "in the URL: redis://:PASSWORD@host:port"},
		"password wrong": {func(t *testing.T, plain *redis.Client, opts *redis.Options) {
			must(t, plain.Do(ctx, "CONFIG", "SET", "requirepass", "s3cret").Err())
			opts.Password = "hunter2"
		}, "WRONGPASS", true, "check user name and password: write redis://:PASSWORD@host:port"},
		"user unknown": {func(_ *testing.T, _ *redis.Client, opts *redis.Options) {
			opts.Username, opts.Password = "nobody", "hunter2"
		}, "WRONGPASS", true, "check user name and password"},
		"no right to run scripts": {user("+time", "+get"), "NOPERM", true, "+evalsha"},
		"no right to store keys":  {user("+time", "+eval", "+evalsha", "+get"), "NOPERM", true, "+pexpire"},
		"no right to ask for the time": {
			user("+eval", "+evalsha", "+get", "+set"),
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
			must(t, plain.ConfigSet(ctx, "min-replicas-to-write", "1").Err())
		}, "NOREPLICAS", false, "replicas"},
		"too many connections": {do("CONFIG", "SET", "maxclients", "1"), "ERR", false, "maxclients"},
		"replica without its master": {func(t *testing.T, plain *redis.Client, _ *redis.Options) {
			must(t, plain.Do(ctx, "CONFIG", "SET", "replica-serve-stale-data", "no").Err())
			must(t, plain.Do(ctx, "REPLICAOF", "127.0.0.1", "1").Err())
		}, "MASTERDOWN", false, "MASTERDOWN"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			server := quorumtest.RedisServer(t)
			quorumtest.NoLeaks(t)
			opts := &redis.Options{Addr: server.Addr()}
			tc.prepare(t, plainClient(t, opts), opts)
			node := open(t, opts)
			for _, op := range []quorum.Op{acquire("key"), limited(acquire("key"))} {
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

// limited returns op with a limit in the far future.
func limited(op quorum.Op) quorum.Op {
	op.NotAfter = clock.System().Now().Add(time.Minute)
	return op
}

// user makes the node ask as a user with these rights, on all keys if none are named.
func user(rights ...string) func(*testing.T, *redis.Client, *redis.Options) {
	return func(t *testing.T, plain *redis.Client, opts *redis.Options) {
		t.Helper()
		command := []any{"ACL", "SETUSER", "locker", "on", ">s3cret"}
		if !strings.Contains(strings.Join(rights, " "), "~") {
			command = append(command, "~*")
		}
		for _, right := range rights {
			command = append(command, right)
		}
		must(t, plain.Do(t.Context(), command...).Err())
		opts.Username, opts.Password = "locker", "s3cret"
	}
}

func TestBusyServer(t *testing.T) {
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
	must(t, plain.ScriptKill(t.Context()).Err())
	script.Wait()
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
}

func TestPausedServer(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	for name, warm := range map[string]bool{"on an open connection": true, "on a new connection": false} {
		t.Run(name, func(t *testing.T) {
			node := open(t, &redis.Options{Addr: server.Addr()})
			if warm {
				wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
			}
			must(t, server.Pause())
			for _, op := range []quorum.Op{acquire("key"), limited(acquire("key"))} {
				answer := ask(t, node, 50*time.Millisecond, op)
				wantError(t, answer, "", false, "deadline exceeded")
				if !errors.Is(answer.Err, context.DeadlineExceeded) {
					t.Errorf("error %v is not a DeadlineExceeded", answer.Err)
				}
			}
			must(t, server.Resume())
			wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
		})
	}
}

func TestKilledServerAnswersAgainOnTheNextAsk(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	node := open(t, &redis.Options{Addr: server.Addr()})
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	must(t, server.Kill())
	for range 200 { // more than the pool has places
		answer := ask(t, node, patience, acquire("key"))
		wantError(t, answer, "", false, "connection refused")
		if !errors.Is(answer.Err, syscall.ECONNREFUSED) {
			t.Fatalf("error %v is not ECONNREFUSED", answer.Err)
		}
	}
	must(t, server.Restart(t.Context()))
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	must(t, server.Kill())
	must(t, server.Restart(t.Context()))
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
}

// A server so far away that a connection takes longer to open than an operation may take is asked all the
// same, once the connection is there.
func TestFarServerIsReachedThoughAskingIsShorterThanConnecting(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	proxy := behind(t, server)
	proxy.Delay(faultproxy.Both, 40*time.Millisecond, 0)
	node := open(t, &redis.Options{Addr: proxy.Addr()})
	answer := ask(t, node, 120*time.Millisecond, acquire("key"))
	for giveUp := time.Now().Add(patience); !answer.Answered() && time.Now().Before(giveUp); {
		answer = ask(t, node, 120*time.Millisecond, acquire("key"))
	}
	wantVerdict(t, answer, quorum.Mine)
}

// A connection that was greeted more slowly than an operation may take is of use all the same once the network is
// fast again: nothing that the greeting has told of the server may keep operations from being sent.
func TestASlowGreetingLocksNobodyOut(t *testing.T) {
	p := behind(t, quorumtest.RedisServer(t))
	n := open(t, &redis.Options{Addr: p.Addr()})
	ask := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		return n.Ask(ctx, []quorum.Op{{Kind: quorum.Inspect, Key: "k"}})[0].Err
	}
	p.Delay(faultproxy.ToClient, 60*time.Millisecond, 0)
	for p.Count(faultproxy.Delayed) == 0 { // until the greeting is under way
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
