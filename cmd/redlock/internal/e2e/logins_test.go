//go:build unix

package e2e

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Every command works with every authentication method that a URL can express. One case also delays the TLS handshake for
// longer than the request timeout. Authentication methods that can be configured only in Go code are tested in package
// gateway.
func TestCommands_WorkWithEveryURLLoginMethod(t *testing.T) {
	t.Parallel()
	type server struct {
		*quorumtest.SecureServer
		socket string
	}
	urls := map[string]func(t *testing.T, s server) string{
		"password":          func(_ *testing.T, s server) string { return "redis://:s3cret@" + s.Addr() },
		"user and database": func(_ *testing.T, s server) string { return "redis://app:s3cret@" + s.Addr() + "/3" },
		"Unix socket":       func(_ *testing.T, s server) string { return "unix://app:s3cret@" + s.socket },
		"slow TLS handshake": func(t *testing.T, s server) string {
			t.Helper()
			return "rediss://app:s3cret@" + quorumtest.SlowRelay(t, s.TLSAddr, func(ctx context.Context) { _ = clock.Sleep(ctx, 2500*time.Millisecond) }) + "?dial_timeout=30s"
		},
	}
	commands := []string{
		"run --ttl 20s job -- true", "status free", "list", "release --force free", "doctor --for 100ms", "queue list",
	}
	for login, url := range urls {
		t.Run(login, func(t *testing.T) {
			t.Parallel()
			s := server{socket: filepath.Join(t.TempDir(), "s")}
			s.SecureServer = quorumtest.TLSServer(t, redisserver.WithConfig("--unixsocket", s.socket))
			admin := redis.NewClient(&redis.Options{Addr: s.Addr()})
			defer admin.Close()
			for _, user := range []string{"app", "default"} {
				testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser(user, "on", ">s3cret", "~*", "&*", "+@all")...).Err())
			}
			address := url(t, s)
			environ := []string{"REDLOCK_NODES=" + address, "REDLOCK_DATA=" + address}
			if strings.HasPrefix(address, "rediss:") {
				environ = append(environ, "REDLOCK_NODES_CA="+s.CertificateFile)
			}
			start(t, environ, "bootstrap", "--force").ends(0)
			running := make([]*process, len(commands))
			for i, command := range commands {
				running[i] = start(t, environ, strings.Fields(command)...)
			}
			for _, p := range running {
				p.ends(0)
			}
			c := startGateway(t, environ).client(t, redis.Options{})
			wantSays(t, c, "LOCK.ACQUIRE other one 20000", "1")
			wantSays(t, c, "CACHE.SET user:1 value 20000", "OK")
		})
	}
}
