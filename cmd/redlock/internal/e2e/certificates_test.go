//go:build unix

package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Every command can connect to servers that require a client certificate and whose own certificate is from a private CA.
func TestCommands_ConnectWithMutualTLS(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	ca := clitest.NewAuthority(t)
	cert, key := ca.Sign()
	address := onFreePort(t, func(address string) error {
		server, err := redisserver.Start(t.Context(), redisserver.Opened(), redisserver.WithConfig("--tls-port", port(address),
			"--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", ca.File, "--tls-auth-clients", "yes"))
		switch {
		case err == nil:
			t.Cleanup(func() { _ = server.Close() })
		case strings.Contains(err.Error(), "Bad directive"):
			testenv.Skipf(t, "this redis-server was built without TLS\n%v", err)
		case strings.Contains(err.Error(), errPortTaken.Error()):
			return errPortTaken
		}
		return err
	})
	ownCert, ownKey := ca.Sign()
	environ := []string{"REDLOCK_NODES=rediss://" + address, "REDLOCK_NODES_CA=" + ca.File}
	flags := []string{"--nodes-cert", ownCert, "--nodes-key", ownKey}
	for name, args := range map[string][]string{
		"run": {"run", "--ttl", "20s", "job", "--", "true"}, "status": {"status", "job"}, "release": {"release", "--force", "job"},
		"doctor": {"doctor", "--for", "100ms"}, "bootstrap": {"bootstrap"}, "bench": {"bench", "--for", "1s", "--ttl", "20s", "--callers", "1", "--clients", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, environ, append(args[:1:1], append(flags, args[1:]...)...)...).ends(0)
			if stdout, stderr, code := start(t, environ, args...).end(); code == 0 ||
				!strings.Contains(stdout+stderr, "requires a client certificate that it trusts: set --nodes-cert") {
				t.Errorf("without a certificate: got exit code %d, want a failure that suggests --nodes-cert\n%s%s", code, stdout, stderr)
			}
		})
	}
	t.Run("from a pipe", func(t *testing.T) { // a pipe can be read only once
		p := start(t, environ, append([]string{"status", "--nodes-ca", "/dev/stdin", "job"}, flags...)...)
		_, err := p.stdin.Write(must(os.ReadFile(ca.File)))
		testkit.Must(t, err)
		p.ends(0)
	})
	t.Run("serve", func(t *testing.T) {
		g := startGateway(t, append(environ, "REDLOCK_DATA=rediss://"+address, "REDLOCK_NODES_CERT="+ownCert, "REDLOCK_NODES_KEY="+ownKey))
		c := g.client(t, redis.Options{})
		wantSays(t, c, "LOCK.ACQUIRE job one 20000", "1")
		wantSays(t, c, "CACHE.SET user:1 value 20000", "OK")
	})
}
