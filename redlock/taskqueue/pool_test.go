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
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// sentinel starts a Sentinel that monitors a server, and returns the path of its Unix socket.
func sentinel(t *testing.T, master string) string {
	t.Helper()
	dir := t.TempDir()
	config, socket := filepath.Join(dir, "sentinel.conf"), filepath.Join(dir, "socket")
	host, port, _ := strings.Cut(master, ":")
	testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, "port 0\nunixsocket %s\nsentinel monitor main %s %s 1\nsentinel failover-timeout main 1000\n", socket, host, port), 0o600))
	p, err := process.Start(exec.Command("redis-server", config, "--sentinel"))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = p.Kill() })
	c := client(t, &redis.Options{Addr: socket})
	testkit.Eventually(t, "the Sentinel responds", func() bool { return c.Ping(t.Context()).Err() == nil })
	return socket
}

// Many consumers share a client with a small pool, such as go-redis creates in a container with one CPU. Each consumer
// blocks on a dedicated connection, so the pool stays free for other commands.
func TestConsumer_BlockedReadsDoNotExhaustPool(t *testing.T) {
	// Not parallel: the test keeps the processors busy, which could make other tests time out.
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
					Done: func(taskqueue.DoneEvent) { done <- queues[i] },
					Error: func(e taskqueue.ErrorEvent) {
						if ctx.Err() == nil { // a stopping consumer gives up on commands that a busy machine delays
							t.Errorf("%s: %s: %v", e.Queue, e.Op, e.Err)
						}
					},
				}))
				testkit.Must(t, err)
				go func() { ended <- consumer.Run(ctx) }()
			}
			for _, queue := range queues {
				testkit.Eventually(t, "the consumer has joined its group", func() bool {
					return len(c.XInfoConsumers(ctx, "tq:{"+queue+"}:tasks", taskqueue.DefaultGroup).Val()) > 0
				})
			}
			for _, queue := range queues {
				p, err := taskqueue.NewProducer[string](c, queue)
				testkit.Must(t, err)
				_, err = p.Publish(ctx, "p")
				testkit.Must(t, err)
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
				if err := receive(t, ended); !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			}
		})
	}
}

// If other code exhausts the client's connection pool, the consumer logs advice to raise PoolSize.
func TestErrorLog_ReportsExhaustedPool(t *testing.T) {
	c := client(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr(), PoolSize: 1, PoolTimeout: time.Millisecond})
	conn := c.Conn()
	testkit.Must(t, conn.Ping(t.Context()).Err())
	log := noticetest.Capture(t)
	stop := start(t, c, doNothing)
	testkit.Eventually(t, "the problem is logged", func() bool { return strings.Contains(log.String(), "PoolSize") })
	testkit.Must(t, conn.Close())
	stop()
}

// If the server hangs during a blocking read, the Consumer abandons the read soon after the read's block time has passed.
// The Consumer must not wait longer, because a failover may have replaced that server.
func TestProveConsumer_BlockedReadTimesOutOnHungServer(t *testing.T) {
	t.Parallel()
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
		t.Error("the read failed too late, want about 4s")
	}
	publish(t, plain, "p")
	testkit.Eventually(t, "the task is done", func() bool { return idle(t, plain) })
}

// Redis rejects only XREADGROUP here, so the commands between two reads succeed. Those successes must not reset the backoff,
// because each failed read costs a new connection.
func TestProveConsumer_BacksOffWhenReadsAreRejected(t *testing.T) {
	t.Parallel()
	admin := newClient(t)
	testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser("worker", "on", ">s3cret", "~*", "+@all", "-xreadgroup")...).Err())
	var l journal
	began := time.Now()
	start(t, client(t, &redis.Options{Addr: admin.Options().Addr, Username: "worker", Password: "s3cret"}), doNothing, taskqueue.WithHooks(l.hooks()))
	testkit.Eventually(t, "seven reads have failed", func() bool { return l.count("error read") >= 7 })
	if took := time.Since(began); took < time.Second {
		t.Errorf("seven reads within %v, want a backoff that doubles from 20 ms", took)
	}
}
