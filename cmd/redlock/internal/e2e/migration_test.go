//go:build unix

package e2e

import (
	"bufio"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A countingWorker is a process that repeatedly increments a counter in a file, under a redis-py lock.
type countingWorker struct {
	*testing.T
	command *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
}

// startWorker starts a worker, and returns once the worker has held the lock for the first time.
func startWorker(t *testing.T, url, folder string) *countingWorker {
	t.Helper()
	w := &countingWorker{T: t, command: exec.CommandContext(t.Context(), python(t), "testdata/libraries/worker.py", url, folder)}
	w.command.Stderr = os.Stderr
	w.in = must(w.command.StdinPipe())
	w.out = bufio.NewReader(must(w.command.StdoutPipe()))
	testkit.Must(t, w.command.Start())
	if line, err := w.out.ReadString('\n'); line != "at work\n" {
		t.Fatalf("a worker with %s: %q, %v", url, line, err)
	}
	return w
}

// stop stops the worker, and returns how often it incremented the counter.
func (w *countingWorker) stop() int {
	w.Helper()
	_ = w.in.Close()
	line, _ := w.out.ReadString('\n')
	turns, err := strconv.Atoi(strings.TrimSpace(line))
	if failed := w.command.Wait(); err != nil || failed != nil {
		w.Errorf("a worker exited with output %q: %v, %v", line, err, failed)
	}
	return turns
}

// A migration holds the commands of the migration guide, rewritten for the test's servers and database number.
type migration struct {
	*testing.T
	here *strings.Replacer
	// commands holds the code blocks of the "Migrate" section of docs/existing-clients.md, in order.
	commands []string
}

func newMigration(t *testing.T, database, users string) (m migration, oldURL string) {
	t.Helper()
	servers := addresses(quorumtest.Fleet(t, 4))
	m = migration{T: t, here: strings.NewReplacer(
		"10.0.0.4:6379/5", servers[0]+"/"+database, "db=5", "db="+database, "10.0.0.4:6379", servers[0], "10.0.0.5:6379", servers[1],
		"10.0.0.6:6379", servers[2], "10.0.0.9:6379", servers[3], "0.0.0.0:6380", "127.0.0.1:0", "users users", "users "+users,
		"--max-ttl 30s", "--max-ttl 3s", // reconfigure waits for one MaxTTL
		"\\\n", "",
	)}
	_, section, _ := strings.Cut(string(must(os.ReadFile(filepath.Join(root, librariesGuide)))), "\n## Migrate")
	for _, block := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(section, -1) {
		m.commands = append(m.commands, m.here.Replace(block[1]))
	}
	if len(m.commands) != 5 {
		t.Fatalf("the page has other steps than this test: %q", m.commands)
	}
	return m, m.here.Replace("redis://10.0.0.4:6379/5")
}

// args returns the arguments that follow prefix in the command with the given index. It fails the test if the command does
// not start with prefix.
func (m migration) args(command int, prefix string) []string {
	m.Helper()
	rest, found := strings.CutPrefix(m.commands[command], prefix)
	if !found {
		m.Fatalf("%q does not start with %q", m.commands[command], prefix)
	}
	return strings.Fields(strings.ReplaceAll(rest, "'", ""))
}

// Workers follow the guide in docs/existing-clients.md from one Redis server to a gateway, then to three nodes, and all the
// way back. At each step some use the old URL and some the new one, and no two may hold the lock at once.
func TestMigrationGuide_KeepsMutualExclusionToGatewayAndBack(t *testing.T) {
	t.Parallel()
	python(t)
	const bootstrap, serveOnOne, listClients, reconfigure, serveOnThree = 0, 1, 2, 3, 4
	const password = "a-long-enough-password"
	hash, _, _ := startWith(t, password+"\n", "password")
	for _, database := range []string{"0", "1", "5"} {
		t.Run("database "+database, func(t *testing.T) {
			t.Parallel()
			folder, turns := t.TempDir(), 0
			users := filepath.Join(folder, "users")
			testkit.Must(t, os.WriteFile(users, []byte("app "+strings.TrimSpace(hash)+" LOCK.*\n"), 0o600))
			testkit.Must(t, os.WriteFile(filepath.Join(folder, "counter"), []byte("0"), 0o600))
			m, oldURL := newMigration(t, database, users)
			serve := func(command int) (g *gatewayProcess, url string) {
				g = startGateway(t, nil, m.args(command, "redlock serve ")...)
				return g, "redis://app:" + password + "@" + g.ready.Listen + "/1"
			}
			oldClients := func() int {
				return len(strings.Fields(string(must(exec.CommandContext(t.Context(), "sh", "-c", m.commands[listClients]).Output()))))
			}

			first, second := startWorker(t, oldURL, folder), startWorker(t, oldURL, folder)
			start(t, nil, m.args(bootstrap, "redlock ")...).ends(0)
			g, url := serve(serveOnOne)
			checkExclusion(t, oldURL, url)
			moved := startWorker(t, url, folder)
			turns += first.stop()
			awaitOldClients(t, oldClients, 1)
			turns += second.stop()
			awaitOldClients(t, oldClients, 0)

			forward := m.args(reconfigure, "redlock ")
			start(t, nil, forward...).ends(0)
			turns += moved.stop()
			g.stop(t)
			g, url = serve(serveOnThree)
			first, second = startWorker(t, url, folder), startWorker(t, url, folder)

			backward, from, to := slices.Clone(forward), slices.Index(forward, "--nodes"), slices.Index(forward, "--to")
			backward[from], backward[to] = backward[to], backward[from]
			start(t, nil, backward...).ends(0)
			turns += first.stop() + second.stop()
			g.stop(t)
			_, url = serve(serveOnOne)
			checkExclusion(t, oldURL, url)
			first, second = startWorker(t, url, folder), startWorker(t, oldURL, folder)
			turns += first.stop() + second.stop()
			if count := string(must(os.ReadFile(filepath.Join(folder, "counter")))); count != strconv.Itoa(turns) {
				t.Errorf("the counter is %s, want %d: two workers held the lock at once", count, turns)
			}
		})
	}
}

// awaitOldClients waits until the guide's command lists want clients. The server notices a disconnect only after a delay.
func awaitOldClients(t *testing.T, listed func() int, want int) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); listed() != want; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the command lists %d clients with the old URL, want %d", listed(), want)
		}
	}
}

// checkExclusion checks in both directions that a lock that is held through one URL cannot be acquired through the other.
func checkExclusion(t *testing.T, a, b string) {
	t.Helper()
	for _, urls := range [][2]string{{a, b}, {b, a}} {
		holder, other := redis.NewClient(must(redis.ParseURL(urls[0]))), redis.NewClient(must(redis.ParseURL(urls[1])))
		// A busy machine can make a command fail, or make the lock expire before the second command.
		for deadline := time.Now().Add(time.Minute); ; {
			set, began := "SET "+rand.Text()+" value NX PX 2000", time.Now()
			first, second := says(holder, set), says(other, set)
			if first == "OK" && second == redis.Nil.Error() {
				break
			}
			if first == "OK" && second == "OK" && time.Since(began) < 2*time.Second || time.Now().After(deadline) {
				t.Fatalf("SET NX through %s = %s, then through %s = %s, want OK and then nil", urls[0], first, urls[1], second)
			}
		}
		testkit.Must(t, errors.Join(holder.Close(), other.Close()))
	}
}
