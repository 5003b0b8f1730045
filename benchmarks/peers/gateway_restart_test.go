package peers

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A client holds a lock when a server is killed and restarts without its data. With a single Redis server, a second client
// acquires the lock almost immediately (measured: after 0.0 to 0.9 s), so there are two holders. Through a gateway on three
// servers, the second client waits until the first client's 5 s lock has expired (measured: 5.1 to 5.2 s).
func TestProveGateway_KeepsMutualExclusionAcrossServerRestart(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	const expiry = 5 * time.Second
	waits := map[string]func(ctx context.Context, server *redis.Options) error{
		"Go, redsync":      waitWithRedsync(expiry),
		"Python, redis-py": waitWith(expiry, "/usr/bin/python3", "testdata/wait.py"),
		"PHP, Symfony":     waitWith(expiry, "php", "testdata/wait.php"),
	}
	for language, wait := range waits {
		t.Run(language, func(t *testing.T) {
			second := func(server *redis.Options, restarted *redisserver.Server) time.Duration {
				if err := wait(t.Context(), server); err != nil {
					testenv.Skipf(t, "%v", err)
				}
				began := time.Now()
				testkit.Must(t, restarted.Kill())
				testkit.Must(t, restarted.Restart(t.Context()))
				testkit.Must(t, wait(t.Context(), server))
				return time.Since(began)
			}
			alone, nodes := quorumtest.RedisServer(t), quorumtest.LockNodes(t, 3)
			plain := second(&redis.Options{Addr: alone.Addr()}, alone)
			through := second(gatewayOn(t, nodes), nodes[0])
			t.Logf("%s: a lock of %v; the second client gets it after %.1f s on one Redis server, and after %.1f s through the gateway",
				language, expiry, plain.Seconds(), through.Seconds())
			if plain > expiry/2 {
				t.Error("with one Redis server, the second client waited more than half the expiry; want the restart to lose the lock, or the comparison shows nothing")
			}
			if through < expiry-200*time.Millisecond { // the first lock's TTL started shortly before this measurement
				t.Error("through the gateway, the second client acquired the lock before the first client's lock expired")
			}
		})
	}
}

func waitWithRedsync(expiry time.Duration) func(context.Context, *redis.Options) error {
	return func(ctx context.Context, server *redis.Options) error {
		theirs := newRedsync([]*redis.Options{server})
		defer theirs.Close()
		for ctx.Err() == nil {
			if theirs.locks.NewMutex("held", redsync.WithExpiry(expiry)).TryLockContext(ctx) == nil {
				return nil
			}
			time.Sleep(20 * time.Millisecond)
		}
		return ctx.Err()
	}
}

func waitWith(expiry time.Duration, interpreter, program string) func(context.Context, *redis.Options) error {
	return func(ctx context.Context, server *redis.Options) error {
		host, port, err := net.SplitHostPort(server.Addr)
		if err != nil {
			return err
		}
		args := []string{program, host, port, fmt.Sprint(server.DB), fmt.Sprint(expiry.Seconds())}
		if out, err := exec.CommandContext(ctx, interpreter, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", program, err, out)
		}
		return nil
	}
}
