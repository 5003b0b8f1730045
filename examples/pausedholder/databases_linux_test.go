package main

import (
	"bytes"
	"cmp"
	"database/sql"
	"errors"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A program is a private database server for one test. It has its own folder, listens only on a socket in that folder, and
// does not sync to disk.
type program struct {
	cmd    *exec.Cmd
	output bytes.Buffer
	ended  chan struct{}
}

// startPostgreSQL returns a connection pool to a new PostgreSQL server.
func startPostgreSQL(t *testing.T) *sql.DB {
	t.Helper()
	binary := find(t, "postgres", "/usr/lib/postgresql/*/bin")
	folder, own := newFolder(t, syscall.SIGQUIT) // SIGQUIT also stops the server's child processes
	data := filepath.Join(folder, "data")
	create := exec.CommandContext(t.Context(), filepath.Join(filepath.Dir(binary), "initdb"),
		"--pgdata", data, "--username", "tester", "--auth", "trust", "--encoding", "UTF8", "--no-locale", "--no-sync")
	create.Dir, create.SysProcAttr = folder, own
	if output, err := create.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, output)
	}
	cmd := exec.Command(binary, "-D", data, "-k", folder, "-h", "", "-F", "-c", "log_min_messages=fatal", "-c", "shared_buffers=16MB")
	cmd.Dir, cmd.SysProcAttr = folder, own
	return start(t, cmd, "postgres", "host="+folder+" user=tester dbname=postgres sslmode=disable")
}

// startMariaDB returns a connection pool to a new MariaDB server.
func startMariaDB(t *testing.T) *sql.DB {
	t.Helper()
	binary := find(t, "mariadbd", "/usr/sbin", "/usr/libexec")
	folder, own := newFolder(t, syscall.SIGKILL)
	socket := filepath.Join(folder, "socket")
	cmd := exec.Command(binary, "--no-defaults", "--datadir="+folder, "--socket="+socket, "--skip-networking", "--skip-grant-tables",
		"--innodb-flush-log-at-trx-commit=0", "--innodb-log-file-size=4M", "--innodb-buffer-pool-size=16M")
	cmd.Dir, cmd.SysProcAttr = folder, own
	db := start(t, cmd, "mysql", "tester@unix("+socket+")/")
	run(t, db, "CREATE DATABASE tests")
	return connect(t, "mysql", "tester@unix("+socket+")/tests")
}

// find returns the path of the newest version of a program in folders, or else looks in PATH. If the program is missing, find
// skips the test, or fails it in CI, where "scripts/ensure databases" installs the servers.
func find(t *testing.T, name string, folders ...string) string {
	t.Helper()
	var found []string
	for _, folder := range folders {
		more, err := filepath.Glob(filepath.Join(folder, name))
		testkit.Must(t, err)
		found = append(found, more...)
	}
	slices.SortFunc(found, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	if len(found) > 0 {
		return found[len(found)-1]
	}
	path, err := exec.LookPath(name)
	if err != nil {
		testkit.SkipOutsideCI(t, "this test needs %s: %v", name, err)
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real // initdb is in the same directory as postgres
	}
	return path
}

// newFolder returns a folder whose path is short enough for a Unix socket, and the process attributes for a server that uses
// the folder. The server gets its own process group, so Ctrl-C at the terminal does not reach it. When the test process
// exits, the server gets the signal given by end. Database servers refuse to run as root, so if the test runs as root, the
// server runs as the user "nobody".
func newFolder(t *testing.T, end syscall.Signal) (string, *syscall.SysProcAttr) {
	t.Helper()
	folder, err := os.MkdirTemp("", "sql-") //nolint:usetesting // the path of t.TempDir is too long for a socket
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := os.RemoveAll(folder); err != nil {
			t.Error(err)
		}
	})
	own := &syscall.SysProcAttr{Setpgid: true, Pdeathsig: end}
	if os.Getuid() != 0 {
		return folder, own
	}
	nobody, err := user.Lookup("nobody")
	testkit.Must(t, err)
	uid, err := strconv.Atoi(nobody.Uid)
	testkit.Must(t, err)
	gid, err := strconv.Atoi(nobody.Gid)
	if err = errors.Join(err, os.Chown(folder, uid, gid)); err != nil {
		t.Fatal(err)
	}
	own.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return folder, own
}

// start runs a server until the test ends, and returns a connection pool once it answers.
func start(t *testing.T, cmd *exec.Cmd, driver, source string) *sql.DB {
	t.Helper()
	p := &program{cmd: cmd, ended: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &p.output, &p.output
	started := make(chan error)
	go p.live(started)
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.end)
	db := connect(t, driver, source)
	for deadline := time.Now().Add(time.Minute); ; {
		err := db.PingContext(t.Context())
		if err == nil {
			return db
		}
		select {
		case <-p.ended:
			t.Fatalf("%s exited before it was ready: %v\n%s", cmd.Path, err, p.output.String())
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s does not answer: %v", cmd.Path, err)
		}
	}
}

// live runs the server from a locked OS thread, because Linux sends Pdeathsig when the starting thread exits.
func (p *program) live(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.ended)
	err := p.cmd.Start()
	started <- err
	if err == nil {
		_ = p.cmd.Wait() // the server is stopped by a signal, so an error is expected
	}
}

// end stops the server immediately.
func (p *program) end() {
	_ = p.cmd.Process.Signal(p.cmd.SysProcAttr.Pdeathsig)
	select {
	case <-p.ended:
	case <-time.After(10 * time.Second):
		_ = p.cmd.Process.Kill()
		<-p.ended
	}
}

func connect(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}
