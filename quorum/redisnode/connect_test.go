package redisnode_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestConnect_ErrorOmitsPassword(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t, redisserver.WithConfig(
		"--rename-command", "HELLO", "HELLO2", "--rename-command", "AUTH", "AUTH2"))
	node := open(t, &redis.Options{Addr: server.Addr(), Username: "alice", Password: "hunter2"})
	answer := ask(t, node, patience, acquire("key"))
	wantError(t, answer, "ERR", true, "unknown command")
	if strings.Contains(fmt.Sprintf("%v %+v", answer.Err, errors.Unwrap(answer.Err)), "hunter2") {
		t.Errorf("error holds the password: %v", answer.Err)
	}
}

func TestConnect_RunsOnConnectHook(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	broken := errors.New("broken")
	var fail error
	var ran int
	node := open(t, &redis.Options{Addr: server.Addr(), OnConnect: func(ctx context.Context, cn *redis.Conn) error {
		ran++
		if fail != nil {
			return fail
		}
		return cn.Ping(ctx).Err()
	}})
	fail = fmt.Errorf("my hook: %w", broken)
	answer := ask(t, node, patience, acquire("key"))
	wantError(t, answer, "", false, "my hook: broken")
	if !errors.Is(answer.Err, broken) {
		t.Errorf("error %v is not the hook's", answer.Err)
	}
	fail = nil
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	if ran != 2 {
		t.Errorf("OnConnect ran %d times, want 2", ran)
	}
}

// A request times out at its deadline even if a custom Dialer ignores its context.
func TestConnect_TimesOutWhenDialerIgnoresContext(t *testing.T) {
	quorumtest.NoLeaks(t)
	hold := make(chan struct{})
	node := open(t, &redis.Options{Addr: "nowhere", Dialer: func(context.Context, string, string) (net.Conn, error) {
		<-hold
		ours, _ := net.Pipe()
		return ours, nil
	}})
	answer := ask(t, node, 20*time.Millisecond, acquire("key"))
	wantError(t, answer, "", false, "no connection was ready")
	if !errors.Is(answer.Err, context.DeadlineExceeded) {
		t.Errorf("error %v is not a DeadlineExceeded", answer.Err)
	}
	close(hold)
}

func TestClose_CancelsPendingDial(t *testing.T) {
	quorumtest.NoLeaks(t)
	dialing := make(chan struct{})
	node := open(t, &redis.Options{Addr: "nowhere", Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
		close(dialing)
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	var asking sync.WaitGroup
	asking.Go(func() { wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Failed) })
	<-dialing
	testkit.Must(t, node.Close())
	asking.Wait()
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Failed)
}

func TestConnect_SupportsUnixSocket(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "redis.sock")
	server := quorumtest.RedisServer(t, redisserver.WithConfig("--unixsocket", path))
	node := open(t, &redis.Options{Addr: path, DB: 2})
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	if want := path + "/2"; node.Name() != want {
		t.Errorf("Name() = %q, want %q", node.Name(), want)
	}
	testkit.Must(t, server.Kill())
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Failed) // may still be written to the dead connection
	wantError(t, ask(t, node, patience, acquire("key")), "", false, "connect")
}

// All go-redis Sentinel clients have the same placeholder address in their options. The error must explain that such
// clients are unsupported, instead of reporting a duplicate node.
func TestNewEngine_RejectsOptionsOfSentinelClients(t *testing.T) {
	var nodes []quorum.Node
	for _, master := range []string{"a", "b", "c"} {
		client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: master, SentinelAddrs: []string{"127.0.0.1:1"}})
		t.Cleanup(func() { _ = client.Close() })
		nodes = append(nodes, open(t, client.Options()))
	}
	_, err := quorum.NewEngine(nodes, quorum.Config{Clock: clock.System()})
	if err == nil || strings.Count(err.Error(), "Sentinel clients") != 1 || strings.Contains(err.Error(), "listed twice") {
		t.Errorf("NewEngine = %v, want one error about Sentinel clients, and none about duplicates", err)
	}
}
