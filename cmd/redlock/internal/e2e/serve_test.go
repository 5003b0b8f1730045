//go:build unix

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// client returns a client of the gateway.
func (g *gatewayProcess) client(t *testing.T, opts redis.Options) *redis.Client {
	t.Helper()
	opts.Addr = g.ready.Listen
	opts.MaxRetries = -1
	c := redis.NewClient(&opts)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// says sends a command, split at spaces, and returns the reply as text.
func says(c *redis.Client, command string) string {
	args := []any{}
	for word := range strings.FieldsSeq(command) {
		args = append(args, word)
	}
	reply, err := c.Do(context.Background(), args...).Result()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}

func wantSays(t *testing.T, c *redis.Client, command, want string) {
	t.Helper()
	if got := says(c, command); got != want {
		t.Errorf("%s: got %q, want %q", command, got, want)
	}
}

// Flags take precedence over the environment, and the environment over the config file. The file may also contain settings of
// redlock queue, such as prefix.
func TestServe_FlagsOverrideEnvironmentAndConfigFile(t *testing.T) {
	t.Parallel()
	config := clitest.WriteFile(t, "config.json", `{"max-ttl": "1m", "max-connections": 1, "http": "127.0.0.1:0", "memory": true, "prefix": "jobs:"}`)
	tests := map[string]struct {
		environ []string
		args    []string
		want    time.Duration
	}{
		"config file":           {nil, nil, time.Minute},
		"environment over file": {[]string{"REDLOCK_MAX_TTL=2m"}, nil, 2 * time.Minute},
		"flag over environment": {[]string{"REDLOCK_MAX_TTL=2m"}, []string{"--max-ttl=3m"}, 3 * time.Minute},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			g := startGateway(t, append(tc.environ, "REDLOCK_CONFIG="+config), tc.args...)
			if time.Duration(g.ready.MaxTTL) != tc.want || g.ready.HTTP == "" || time.Duration(g.ready.Quarantine) <= tc.want {
				t.Errorf("the gateway reports %+v, want the expected MaxTTL, a longer quarantine and an HTTP address", g.ready)
			}
			c := g.client(t, redis.Options{PoolSize: 1})
			wantSays(t, c, fmt.Sprintf("LOCK.ACQUIRE job one %d", tc.want.Milliseconds()), "1")
			wantSays(t, c, fmt.Sprintf("LOCK.ACQUIRE job one %d", tc.want.Milliseconds()+1),
				fmt.Sprintf("ERR ttl_ms must be between 10 and %d, got %d: shorten it, or restart the gateway with a greater --max-ttl",
					tc.want.Milliseconds(), tc.want.Milliseconds()+1))
			if got := says(g.client(t, redis.Options{}), "PING"); got == "PONG" { // the connection may close before the error reply arrives, so any failure is accepted
				t.Error("a second client was accepted despite max-connections 1")
			}
		})
	}
}

func TestServe_OffersHealthAndMetricsEndpoints(t *testing.T) {
	t.Parallel()
	g := startGateway(t, nil, "--http", "127.0.0.1:0", "--memory")
	for path, want := range map[string]string{"/healthz": "alive", "/readyz": "ready", "/metrics": "redlock_gateway_lock_acquired_total 0"} {
		request := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+g.ready.HTTP+path, http.NoBody))
		response := must(http.DefaultClient.Do(request))
		body := string(must(io.ReadAll(response.Body)))
		if _ = response.Body.Close(); response.StatusCode != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: %s, %s, want %q", path, response.Status, body, want)
		}
	}
	http.DefaultClient.CloseIdleConnections()
}

// A gateway at a public address rejects clients without a valid certificate or password.
func TestServe_RequiresClientCertificateAndPassword(t *testing.T) {
	t.Parallel()
	const password = "hunter2-hunter2"
	hash := string(must(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost))) // slow under the race detector
	users := clitest.WriteFile(t, "users", "app "+hash+" LOCK.* PING\n")
	ca, stranger := clitest.NewAuthority(t), clitest.NewAuthority(t)
	cert, key := ca.Sign()
	g := startGateway(t, nil, "--memory", "--listen", "0.0.0.0:0", "--users", users,
		"--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca.File, "--http", "127.0.0.1:0")
	g.ready.Listen = "127.0.0.1:" + port(g.ready.Listen)
	clientCert, clientKey := ca.Sign()
	strangerCert, strangerKey := stranger.Sign()
	tests := map[string]struct {
		opts redis.Options
		want string // part of the answer to a command
	}{
		"without TLS":                   {redis.Options{}, "EOF"},
		"without certificate":           {redis.Options{TLSConfig: ca.Trust(), Username: "app", Password: password}, "certificate required"},
		"with an untrusted certificate": {redis.Options{TLSConfig: ca.Trust(strangerCert, strangerKey), Username: "app", Password: password}, "unknown certificate authority"},
		"without password":              {redis.Options{TLSConfig: ca.Trust(clientCert, clientKey)}, "NOAUTH"},
		"with a wrong password":         {redis.Options{TLSConfig: ca.Trust(clientCert, clientKey), Username: "app", Password: "x"}, "WRONGPASS"},
		"with both":                     {redis.Options{TLSConfig: ca.Trust(clientCert, clientKey), Username: "app", Password: password}, "1"},
		"with both, in RESP2":           {redis.Options{TLSConfig: ca.Trust(clientCert, clientKey), Username: "app", Password: password, Protocol: 2}, "1"},
		"as an unknown user":            {redis.Options{TLSConfig: ca.Trust(clientCert, clientKey), Username: "root", Password: password}, "WRONGPASS"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			tc.opts.ReadTimeout = time.Minute // checking a password is slow
			got := says(g.client(t, tc.opts), "LOCK.ACQUIRE job one 60000")
			if !strings.Contains(got, tc.want) && !(tc.want == "EOF" && strings.Contains(got, "reset")) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
	t.Run("through redis-cli", func(t *testing.T) {
		out, err := exec.CommandContext(t.Context(), "redis-cli", "-h", "127.0.0.1", "-p", port(g.ready.Listen), "--tls", "--cacert", ca.File,
			"--cert", clientCert, "--key", clientKey, "--user", "app", "--pass", password, "--no-auth-warning", "LOCK.EXTEND", "job", "one", "60000").CombinedOutput()
		if err != nil && strings.Contains(string(out), "Unrecognized option") {
			testenv.Skipf(t, "this redis-cli was built without TLS")
		}
		if string(out) != "1\n" {
			t.Errorf("redis-cli printed %q (%v), want 1", out, err)
		}
	})
	t.Run("without revealing the password", func(t *testing.T) {
		cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", g.cmd.Process.Pid))
		if err == nil && (strings.Contains(string(cmdline), password) || strings.Contains(string(cmdline), hash)) {
			t.Error("the process list shows the password or its hash")
		}
		g.signal(syscall.SIGTERM)
		stdout, stderr, code := g.end()
		if code != 0 || strings.Contains(stdout+stderr, password) || strings.Contains(stdout+stderr, hash) {
			t.Errorf("exit code %d\n%s%s", code, stdout, stderr)
		}
	})
}

// Passwords in command-line arguments are masked in the process list.
func TestServe_MasksPasswordsInProcessList(t *testing.T) {
	t.Parallel()
	const password = "hunter2-hunter2"
	secured := redisserver.WithConfig("--requirepass", password)
	var urls []string
	for _, node := range quorumtest.LockNodes(t, 3, secured) {
		urls = append(urls, "redis://:"+password+"@"+node.Addr())
	}
	g := startGateway(t, nil, "--nodes="+strings.Join(urls, ","), "--data", urls[0])
	wantSays(t, g.client(t, redis.Options{}), "LOCK.ACQUIRE job one 60000", "1")
	cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", g.cmd.Process.Pid))
	if err != nil {
		testenv.Skipf(t, "this test needs /proc: %v", err)
	}
	if !strings.Contains(string(cmdline), "redis://***") || strings.Contains(string(cmdline), password) {
		t.Errorf("the command line is %q, want the password masked", cmdline)
	}
}

// On SIGTERM, blocked commands get a reply before the gateway exits.
func TestServe_AnswersBlockedCommandsOnSIGTERM(t *testing.T) {
	t.Parallel()
	g := startGateway(t, nil, "--memory")
	c := g.client(t, redis.Options{ReadTimeout: time.Minute})
	wantSays(t, c, "LOCK.ACQUIRE job one 60000", "1")
	waiting := make(chan string, 1)
	go func() {
		waiting <- says(g.client(t, redis.Options{ReadTimeout: time.Minute}), "LOCK.ACQUIRE job two 60000 WAIT 60000")
	}()
	clitest.Await(t, "the command is blocked", func() bool { return strings.Contains(says(c, "INFO clients"), "blocked_clients:1") })
	g.signal(syscall.SIGTERM)
	if got := <-waiting; got != "SHUTDOWN the gateway is shutting down: reconnect" {
		t.Errorf("the blocked client got %q, want SHUTDOWN", got)
	}
	g.ends(0)
}

// Without --nodes, the output warns that the gateway is only for evaluation.
func TestServe_WarnsThatMemoryModeIsOnlyForEvaluation(t *testing.T) {
	t.Parallel()
	p := start(t, nil, "serve", "--memory", "--listen", "127.0.0.1:0")
	var said strings.Builder
	for {
		line := p.line(p.stdout)
		said.WriteString(line + "\n")
		if strings.HasPrefix(line, "ready ") {
			break
		}
	}
	p.signal(syscall.SIGINT)
	stdout, stderr, code := p.end()
	if code != 0 || stdout != "stopped\n" || !strings.Contains(said.String(), "FOR TRYING OUT ONLY") ||
		!strings.Contains(said.String(), "max TTL      10m0s\n") {
		t.Errorf("exit code %d\n%s%s%s", code, said.String(), stdout, stderr)
	}
}
