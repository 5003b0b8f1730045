package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// sentinel starts a Sentinel that watches a server, and returns its address, a socket.
func sentinel(t *testing.T, master string) string {
	t.Helper()
	dir := t.TempDir()
	config, socket := filepath.Join(dir, "sentinel.conf"), filepath.Join(dir, "socket")
	host, port, _ := strings.Cut(master, ":")
	must(t, os.WriteFile(config, fmt.Appendf(nil, "port 0\nunixsocket %s\nsentinel monitor main %s %s 1\nsentinel failover-timeout main 1000\n", socket, host, port), 0o600))
	p, err := process.Start(exec.Command("redis-server", config, "--sentinel"))
	must(t, err)
	t.Cleanup(func() { _ = p.Kill() })
	c := client(t, &redis.Options{Addr: socket})
	await(t, "the Sentinel", func() bool { return c.Ping(t.Context()).Err() == nil })
	return socket
}

// Consumers share their client, whose pool is as small as a container with one processor makes it. Each waits on a
// connection of its own, so the pool is free for all other commands.
func TestConsumersDoNotUseUpThePool(t *testing.T) {
	tests := map[string]struct {
		consumers int
		client    func(t *testing.T) redis.UniversalClient
	}{
		"a server": {100, func(t *testing.T) redis.UniversalClient {
			return redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr(), PoolSize: 10})
		}},
		"without timeouts": {4, func(t *testing.T) redis.UniversalClient {
			return redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr(), PoolSize: 2, ReadTimeout: -1, WriteTimeout: -2})
		}},
		"a Cluster": {6, func(t *testing.T) redis.UniversalClient {
			return redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{quorumtest.Cluster(t)[0].Options().Addr}, PoolSize: 2})
		}},
		"a Ring": {4, func(t *testing.T) redis.UniversalClient {
			return redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"one": quorumtest.RedisServer(t).Addr()}, PoolSize: 2})
		}},
		"a Sentinel": {4, func(t *testing.T) redis.UniversalClient {
			addr := sentinel(t, quorumtest.RedisServer(t).Addr())
			return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "main", SentinelAddrs: []string{addr}, PoolSize: 2})
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := tc.client(t)
			t.Cleanup(func() { _ = c.Close() })
			ctx, stop := context.WithCancel(t.Context())
			ended, done := make(chan error, tc.consumers), make(chan string, tc.consumers)
			queues := make([]string, tc.consumers)
			for i := range queues {
				queues[i] = fmt.Sprint("queue ", i)
				consumer, err := taskqueue.NewConsumer(c, queues[i], doNothing, taskqueue.WithHooks(taskqueue.Hooks{
					Done:  func(taskqueue.DoneEvent) { done <- queues[i] },
					Error: func(e taskqueue.ErrorEvent) { t.Errorf("%s: %s: %v", e.Queue, e.Op, e.Err) },
				}))
				must(t, err)
				go func() { ended <- consumer.Run(ctx) }()
			}
			for _, queue := range queues {
				await(t, "the consumer to wait", func() bool {
					return len(c.XInfoConsumers(ctx, "tq:{"+queue+"}:tasks", taskqueue.DefaultGroup).Val()) > 0
				})
			}
			for _, queue := range queues {
				p, err := taskqueue.NewProducer[string](c, queue)
				must(t, err)
				_, err = p.Publish(ctx, "p")
				must(t, err)
			}
			for range queues {
				select {
				case <-done:
				case <-time.After(30 * time.Second):
					t.Fatal("not all tasks are done")
				}
			}
			stop()
			for range queues {
				if err := <-ended; !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			}
		})
	}
}

// Whoever uses up the pool otherwise is told so.
func TestAPoolThatIsUsedUpIsNamed(t *testing.T) {
	c := client(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr(), PoolSize: 1, PoolTimeout: time.Millisecond})
	conn := c.Conn()
	must(t, conn.Ping(t.Context()).Err())
	log := noticetest.Capture(t)
	stop := start(t, c, doNothing)
	await(t, "a line in the log", func() bool { return strings.Contains(log.String(), "PoolSize") })
	must(t, conn.Close())
	stop()
}

// A server that hangs while a Consumer waits for tasks is noticed soon after the wait should have ended, as another one may
// have taken its place.
func TestProveAWaitOnASilentServerEnds(t *testing.T) {
	proxy, through, plain := behindProxy(t)
	failed := make(chan time.Time, 1)
	start(t, through, doNothing, taskqueue.WithReclaim(time.Second), taskqueue.WithHooks(taskqueue.Hooks{Error: func(e taskqueue.ErrorEvent) {
		if e.Op == "read" {
			select {
			case failed <- time.Now():
			default:
			}
		}
	}}))
	awaitBlocked(t, plain, 1)
	proxy.Hold(faultproxy.Both)
	began := time.Now()
	took := (<-failed).Sub(began)
	proxy.Release(faultproxy.Both)
	if t.Logf("noticed after %v", took); took > 9*time.Second {
		t.Error("want some 4 s")
	}
	publish(t, plain, "p")
	await(t, "the task", func() bool { return idle(t, plain) })
}

// The commands between two reads succeed here. They must not reset the backoff, since each failed read costs a connection.
func TestProveAConsumerBacksOffFromAServerThatRejectsReads(t *testing.T) {
	admin := newClient(t)
	must(t, admin.Do(t.Context(), quorumtest.SetUser("worker", "on", ">s3cret", "~*", "+@all", "-xreadgroup")...).Err())
	var l journal
	began := time.Now()
	start(t, client(t, &redis.Options{Addr: admin.Options().Addr, Username: "worker", Password: "s3cret"}), doNothing, taskqueue.WithHooks(l.hooks()))
	await(t, "seven failed reads", func() bool { return l.count("error read") >= 7 })
	if took := time.Since(began); took < time.Second {
		t.Errorf("seven reads within %v, want a backoff that doubles from 20 ms", took)
	}
}
