//go:build unix

package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// These values were not written by this library: one is an application's session data, and one is a lock of redsync.
const (
	session      = `{"user":"ada"}`
	redsyncValue = "Zm9vYmFyYmF6cXV4cXV1eA=="
)

// occupy stores keys of other applications and libraries on every node.
func (f *testFleet) occupy(t *testing.T) {
	t.Helper()
	f.each(t, func(c *redis.Client) error {
		pipe := c.Pipeline()
		pipe.Set(t.Context(), "by redsync", redsyncValue, time.Hour)
		pipe.Set(t.Context(), "session", session, time.Hour)
		pipe.Set(t.Context(), "for ever", "0123456789012345678901.host:1", 0)
		pipe.HSet(t.Context(), "a hash", "field", "value")
		_, err := pipe.Exec(t.Context())
		return err
	})
}

// each calls do with a client of every server.
func (f *testFleet) each(t *testing.T, do func(*redis.Client) error) {
	t.Helper()
	for _, server := range f.servers {
		c := redis.NewClient(&redis.Options{Addr: server.Addr()})
		if err := do(c); err != nil {
			t.Error(err)
		}
		_ = c.Close()
	}
}

// command runs redlock with the nodes of the fleet in --nodes, and waits for it to exit.
func (f *testFleet) command(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	nodes := strings.TrimPrefix(f.environ[0], "REDLOCK_NODES=")
	return called(t, append([]string{args[0], "--nodes", nodes}, args[1:]...)...)
}

// list runs redlock list --json and returns the document with the names of the locks.
func (f *testFleet) list(t *testing.T, args ...string) (d inspect.ListDocument, names []string, code int) {
	t.Helper()
	stdout, stderr, code := f.command(t, append([]string{"list", "--json"}, args...)...)
	if err := json.Unmarshal([]byte(stdout), &d); err != nil {
		t.Fatalf("%v\n%s%s", err, stdout, stderr)
	}
	for _, lock := range d.Locks {
		names = append(names, lock.Name)
	}
	return d, names, code
}

func TestList_ShowsHeldLocksMatchingPattern(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.occupy(t)
	for _, name := range []string{"invoice:42", "invoice:7", "clear\x1b[2J"} {
		if _, err := f.locker.Acquire(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	for args, want := range map[string][]string{
		"":             {"clear\x1b[2J", "invoice:42", "invoice:7"},
		"invoice:*":    {"invoice:42", "invoice:7"},
		"--all":        {"by redsync", "clear\x1b[2J", "invoice:42", "invoice:7", "session"},
		"--all *s*":    {"by redsync", "session"},
		"no such lock": nil,
	} {
		split := strings.Fields(args)
		if args == "no such lock" {
			split = []string{args}
		}
		d, names, code := f.list(t, split...)
		if !slices.Equal(names, want) || code != 0 || !d.Complete {
			t.Errorf("list %s: %q, exit code %d, complete %v, want %q", args, names, code, d.Complete, want)
		}
	}
	d, _, _ := f.list(t, "invoice:42")
	if l := d.Locks[0]; l.Holder != "the test" || l.Nodes != 3 || l.Remaining <= 0 || l.ThirdParty {
		t.Errorf("got %+v, want our lock, held by the test on 3 nodes", l)
	}
	stdout, stderr, code := f.command(t, "list")
	if code != 0 || stderr != "" || strings.Contains(stdout, "\x1b") || !strings.Contains(stdout, `"clear\x1b[2J"`) ||
		!strings.Contains(stdout, "Found 3 held locks.") {
		t.Errorf("list: exit code %d\n%s%s", code, stdout, stderr)
	}
	for args, want := range map[string]string{
		"--every 2s":        "redlock: --every has no effect without --watch\n",
		"--every 2s --json": `{"warning":"--every has no effect without --watch"}` + "\n",
		"--json":            "",
	} {
		if _, stderr, code := f.command(t, append([]string{"list"}, strings.Fields(args)...)...); code != 0 || stderr != want {
			t.Errorf("list %s: exit code %d, %q, want %q", args, code, stderr, want)
		}
	}

	// A held lock may be stored on only two of the three nodes. With one node down, every lock is still on a reachable node,
	// so the list is complete. With two nodes down, a lock may be missing from the list.
	for down, complete := range []bool{true, true, false} {
		if down > 0 {
			testkit.Must(t, f.servers[down-1].Kill())
		}
		d, names, code := f.list(t)
		if d.Complete != complete || complete && len(names) != 3 || (code == 0) != complete {
			t.Errorf("with %d nodes down: %q, complete %v, exit code %d", down, names, d.Complete, code)
		}
	}
}

func TestList_WatchShowsLockUntilItIsReleased(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lease := f.hold(t)
	p := f.start(t, "list", "--watch", "--every", "10ms", "--json")
	document := func() (d inspect.ListDocument) {
		t.Helper()
		testkit.Must(t, json.Unmarshal([]byte(p.line(p.stdout)), &d))
		return d
	}
	first, second := document(), document()
	if len(first.Locks) != 1 || len(second.Locks) != 1 || *first.Locks[0].Seen != 0 || *second.Locks[0].Seen <= 0 {
		t.Errorf("got %+v and then %+v, want one lock whose Seen time starts at 0 and grows", first, second)
	}
	testkit.Must(t, lease.Release(t.Context()))
	for len(document().Locks) > 0 { // bounded only by the test timeout
	}
	p.signal(syscall.SIGINT)
	p.prints(0, whatever, "")
}

// Ctrl-C is the normal way to stop --watch, so it must exit with 0 even during the first scan, which may take minutes.
func TestList_WatchExitsWithZeroOnCtrlCDuringFirstScan(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	testkit.Must(t, errors.Join(f.servers[1].Pause(), f.servers[2].Pause()))
	p := f.start(t, "list", "--watch", "--json")
	p.line(p.stderr) // the message that list is waiting for the paused servers
	p.signal(syscall.SIGINT)
	p.ends(0)
}

// docs/reference/permissions.md lists the ACL permissions that redlock list needs in addition to those for locking.
func TestList_NeedsOnlyDocumentedPermissions(t *testing.T) {
	t.Parallel()
	const extra = "+scan +getrange"
	page := string(must(os.ReadFile(filepath.Join(root, "docs", "servers.md"))))
	_, user, _ := strings.Cut(page, "\nACL SETUSER ")
	user, _, found := strings.Cut(user, "```")
	permissions := string(must(os.ReadFile(filepath.Join(root, "docs", "reference", "permissions.md"))))
	if !found || !strings.Contains(permissions, "| `redlock list` | `"+extra+"` |") {
		t.Fatalf("docs/servers.md has no user, or docs/reference/permissions.md does not list %s", extra)
	}
	asAdmin := func(rules string) func(c *redis.Client) error {
		var command []any
		for word := range strings.FieldsSeq("ACL SETUSER " + rules) {
			command = append(command, word)
		}
		return func(c *redis.Client) error { return c.Do(t.Context(), command...).Err() }
	}
	f := newFleet(t)
	for _, name := range []string{"jobs:nightly", "other"} {
		if _, err := f.locker.Acquire(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	f.each(t, asAdmin(user))
	f.environ[0] = strings.ReplaceAll(f.environ[0], "redis://", "redis://locker:PASSWORD@")
	if d, _, code := f.list(t); code != cli.ExitNotAcquired || !strings.Contains(d.Nodes[0].Error, "+scan +getrange") {
		t.Errorf("without the permissions: got exit code %d and %+v, want an error that names them", code, d)
	}
	f.each(t, asAdmin("locker "+extra))
	if d, names, code := f.list(t); code != 0 || !slices.Equal(names, []string{"jobs:nightly"}) || d.Nodes[0].Unreadable != 1 {
		t.Errorf("with the permissions: got exit code %d, %q and %+v, want only jobs:nightly", code, names, d)
	}
}

func TestStatusAndRelease_RecognizeKeysThatAreNotLocks(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.occupy(t)
	for name, want := range map[string]struct {
		status, release string
		left            int64 // keys that remain on each server
		code            int   // exit code of release
	}{
		"a hash":     {`"a hash" is not a lock: the key is not a string`, "is not a lock, and was left unchanged", 1, cli.ExitFailed},
		"for ever":   {`"for ever" is not a lock: the key never expires`, "is not a lock, and was left unchanged", 1, cli.ExitFailed},
		"by redsync": {"it is another library's lock, or not a lock at all", "It was held by " + redsyncValue, 0, 0},
	} {
		if stdout, stderr, code := f.command(t, "status", name); code != 0 || !strings.Contains(stdout, want.status) {
			t.Errorf("status of %s: exit code %d\n%s%s", name, code, stdout, stderr)
		}
		if stdout, stderr, code := f.command(t, "release", "--force", name); code != want.code || !strings.Contains(stdout, want.release) {
			t.Errorf("release of %s: exit code %d\n%s%s", name, code, stdout, stderr)
		}
		f.each(t, func(c *redis.Client) error {
			left, err := c.Exists(t.Context(), name).Result()
			if left != want.left {
				t.Errorf("%s: %d keys are left, want %d", name, left, want.left)
			}
			return err
		})
	}
}

// list names an unresponsive server that it needs while it is still waiting for that server, not only in the final output.
func TestList_ReportsUnresponsiveNodeWhileWaiting(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	testkit.Must(t, errors.Join(f.servers[1].Pause(), f.servers[2].Pause()))
	for _, flag := range []string{"--json=false", "--json"} {
		p := f.start(t, "list", flag)
		want := "waiting for a reply from "
		if line := p.line(p.stderr); !strings.Contains(line, want) || !strings.Contains(line, f.servers[1].Addr()) {
			t.Errorf("list %s says %q, want %q and %s", flag, line, want, f.servers[1].Addr())
		}
		p.signal(syscall.SIGKILL)
		p.end()
	}
}
