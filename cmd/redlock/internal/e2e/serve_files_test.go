//go:build unix

package e2e

import (
	"crypto/tls"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/serve"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A gateway reloads its users file and its certificate when they change, without a signal and without disconnecting clients.
func TestServe_ReloadsUsersAndCertificate(t *testing.T) {
	t.Parallel()
	const password = "hunter2-hunter2"
	hash := string(must(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)))
	replace := func(file, text string) {
		t.Helper()
		testkit.Must(t, os.WriteFile(file+".new", []byte(text), 0o600))
		testkit.Must(t, os.Rename(file+".new", file))
	}
	users := clitest.WriteFile(t, "users", "app "+hash+" LOCK.*\nold "+hash+" LOCK.*\n")
	first, second := clitest.NewAuthority(t), clitest.NewAuthority(t)
	cert, key := first.Sign()
	g := startGateway(t, nil, "--memory", "--users", users, "--tls-cert", cert, "--tls-key", key)
	client := func(user string, by *clitest.Authority) *redis.Client {
		return g.client(t, redis.Options{Username: user, Password: password, TLSConfig: by.Trust(), PoolSize: 1, ReadTimeout: time.Minute})
	}
	app, old := client("app", first), client("old", first)
	wantSays(t, app, "LOCK.ACQUIRE job one 60000", "1")
	wantSays(t, old, "LOCK.ACQUIRE job two 60000", "0")
	id := says(app, "CLIENT ID")

	replace(users, "app "+hash+" LOCK.* CACHE.*\n")
	clitest.Await(t, "the removed user cannot log in", func() bool { return strings.Contains(says(old, "LOCK.STATUS job"), "WRONGPASS") })
	wantSays(t, app, "CACHE.SET key value 60000", "OK")

	newCert, newKey := second.Sign()
	replace(cert, string(must(os.ReadFile(newCert))))
	replace(key, string(must(os.ReadFile(newKey))))
	clitest.Await(t, "new connections get the new certificate", func() bool { return says(client("app", second), "LOCK.EXTEND job one 60000") == "1" })

	replace(users, "app "+hash+"\n") // an invalid file must leave the current users in effect
	const refusal = "expected a user name, a password hash and the allowed commands"
	log := ""
	for !strings.Contains(log, refusal) { // bounded only by the test timeout
		log += g.line(g.stderr)
	}
	time.Sleep(2 * serve.FilesInterval) // lets the gateway check the file twice more; it must not log the error again
	wantSays(t, app, "CACHE.GET key", "value")
	wantSays(t, app, "CLIENT ID", id) // the client never had to reconnect
	g.signal(syscall.SIGTERM)
	_, stderr, code := g.end()
	if code != 0 || strings.Contains(stderr, refusal) || strings.Contains(log+stderr, hash) {
		t.Errorf("exit code %d, want one error in the log:\n%s\n%s", code, log, stderr)
	}
}

// After a CA is removed from --tls-client-ca, its clients cannot open new connections. That includes resumed TLS sessions, in
// which clients do not present their certificate again.
func TestServe_RejectsClientsOfRemovedCA(t *testing.T) {
	t.Parallel()
	first, second := clitest.NewAuthority(t), clitest.NewAuthority(t)
	cert, key := first.Sign()
	trusted := clitest.WriteFile(t, "trusted.pem", string(must(os.ReadFile(first.File))))
	g := startGateway(t, nil, "--memory", "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", trusted)
	ping := func(cfg *tls.Config) (resumed, answered bool) {
		c, err := tls.Dial("tcp", g.ready.Listen, cfg)
		if err != nil {
			return false, false
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		_, _ = c.Write([]byte("PING\r\n")) // the gateway may already have closed the connection
		reply := make([]byte, len("+PONG"))
		_, err = io.ReadFull(c, reply)
		return c.ConnectionState().DidResume, err == nil
	}
	with := func(by *clitest.Authority) *tls.Config {
		cert, key := by.Sign()
		return first.Trust(cert, key)
	}
	client, other := with(first), with(second)
	client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	if _, answered := ping(client); !answered {
		t.Fatal("the client is refused")
	}
	if resumed, answered := ping(client); !resumed || !answered {
		t.Fatalf("second connection: resumed = %v, answered = %v, want both true", resumed, answered)
	}
	damaged := strings.Replace(string(must(os.ReadFile(first.File))), "\nMII", "\n?II", 1)
	testkit.Must(t, os.WriteFile(trusted, append(must(os.ReadFile(second.File)), damaged...), 0o600))
	for !strings.Contains(g.line(g.stderr), "contains an invalid PEM block") { // bounded only by the test timeout
	}
	if _, answered := ping(client); !answered {
		t.Error("a client is refused because the new file is damaged")
	}
	testkit.Must(t, os.WriteFile(trusted, must(os.ReadFile(second.File)), 0o600))
	clitest.Await(t, "the gateway trusts the other authority", func() bool { _, answered := ping(other); return answered })
	if resumed, answered := ping(client); answered {
		t.Errorf("a client of the former authority is served; its session was resumed: %v", resumed)
	}
}
