package e2e

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The script in docs/command.md records its runs in PostgreSQL. It must run its job once a day, even if the lock servers lose
// all data between two calls.
func TestProveDailyJobRecipe_RunsOncePerDay(t *testing.T) {
	t.Parallel()
	blocks := codeBlocks(t, "docs/command.md", "bash")
	if len(blocks) != 1 {
		t.Fatalf("got the bash blocks %q, want exactly one", blocks)
	}
	f, folder := newFleet(t), startPostgreSQL(t)
	runs, script := filepath.Join(folder, "runs"), filepath.Join(folder, "once-a-day.sh")
	text := strings.ReplaceAll(blocks[0], "/opt/report.sh", "sh -c 'echo ran >>"+runs+"'")
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	query := func(sql string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), "psql", "-h", folder, "-U", "tester", "-d", "postgres", "-c", sql).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", sql, err, out)
		}
	}
	_, table, _ := strings.Cut(blocks[0], "psql -c '")
	table, _, _ = strings.Cut(table, "'")
	query(table)
	for _, step := range []struct {
		after func()
		want  int
	}{
		{func() {}, 1},
		{func() {}, 1},
		{func() { f.each(t, func(c *redis.Client) error { return c.FlushAll(t.Context()).Err() }) }, 1},
		{func() { query("UPDATE runs SET day = day - 1") }, 2},
	} {
		step.after()
		p := f.startBy(t, []string{"env", "PGHOST=" + folder, "PGUSER=tester", "PGDATABASE=postgres"},
			"run", "--guard=off", "--wait=1m", "--ttl=20s", "nightly", "--", script)
		p.ends(0)
		if done, _ := os.ReadFile(runs); strings.Count(string(done), "ran") != step.want {
			t.Errorf("the job ran %d times, want %d", strings.Count(string(done), "ran"), step.want)
		}
	}
}

// startPostgreSQL starts a server for this test alone, and returns the folder that contains the server's socket. PostgreSQL
// refuses to run as root, so if the test runs as root, the server runs as the user "nobody".
func startPostgreSQL(t *testing.T) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	if path, err := exec.LookPath("postgres"); err == nil {
		found = append(found, must(filepath.EvalSymlinks(path))) // initdb is in the same directory
	}
	if _, err := exec.LookPath("psql"); err != nil || len(found) == 0 {
		testkit.SkipOutsideCI(t, "this test needs PostgreSQL")
	}
	folder := must(os.MkdirTemp("", "sql-")) //nolint:usetesting // the path of t.TempDir is too long for a socket
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	own := &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGQUIT}
	if os.Getuid() == 0 {
		nobody := must(user.Lookup("nobody"))
		uid, gid := must(strconv.Atoi(nobody.Uid)), must(strconv.Atoi(nobody.Gid))
		testkit.Must(t, os.Chown(folder, uid, gid))
		own.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	binary, data := slices.Max(found), filepath.Join(folder, "data")
	create := exec.CommandContext(t.Context(), filepath.Join(filepath.Dir(binary), "initdb"),
		"--pgdata", data, "--username", "tester", "--auth", "trust", "--no-locale", "--no-sync")
	create.Dir, create.SysProcAttr = folder, own
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := exec.Command(binary, "-D", data, "-k", folder, "-h", "", "-F", "-c", "shared_buffers=16MB")
	server.Dir, server.SysProcAttr = folder, own
	started, ended := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // Pdeathsig stops the server when this thread exits
		defer close(ended)
		started <- server.Start()
		_ = server.Wait() // the server is killed, so an error is expected
	}()
	testkit.Must(t, <-started)
	t.Cleanup(func() { _ = server.Process.Signal(syscall.SIGQUIT); <-ended })
	clitest.Await(t, "PostgreSQL answers", func() bool {
		return exec.CommandContext(t.Context(), "psql", "-h", folder, "-U", "tester", "-d", "postgres", "-c", "").Run() == nil
	})
	return folder
}
