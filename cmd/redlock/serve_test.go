package main

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// A fullDisk is a standard output on which every write fails. Its log method serves as standard error: it records the
// gateway's log, and shuts the gateway down once the log reports the failed write.
type fullDisk struct {
	bytes.Buffer
	end context.CancelFunc
}

func (*fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func (d *fullDisk) log(text []byte) (int, error) {
	if bytes.Contains(text, []byte("cannot write to standard output")) {
		d.end()
	}
	return d.Buffer.Write(text)
}

func TestServe_KeepsServingIfStdoutFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	disk := &fullDisk{end: cancel}
	code := execute(ctx, []string{"serve", "--memory", "--listen=127.0.0.1:0"}, strings.NewReader(""), disk, writerFunc(disk.log))
	if said := disk.String(); code != 0 || !strings.Contains(said, "no space left on device") || !strings.Contains(said, "shutting down") {
		t.Errorf("got exit code %d and %s, want 0, the write error and a normal shutdown", code, said)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(text []byte) (int, error) { return f(text) }

func TestServe_UsageErrorNamesSourceOfNodeList(t *testing.T) {
	t.Setenv("REDLOCK_NODES", "a:1")
	if _, said, code := called(t, "serve"); code != cli.ExitUsage || !strings.Contains(said, "add --memory to try the gateway without the nodes from REDLOCK_NODES") {
		t.Errorf("got exit code %d and %q, want a usage error that names REDLOCK_NODES", code, said)
	}
	if _, said, code := called(t, "serve", "--memory", "--nodes=b:1", "--data=c:1"); code != cli.ExitUsage || !strings.Contains(said, "--memory with --nodes") {
		t.Errorf("got exit code %d and %q, want a usage error that names --nodes", code, said)
	}
}

func TestPassword_HashesFirstLineAndRejectsInvalidInput(t *testing.T) {
	var out, errs bytes.Buffer
	code := execute(t.Context(), []string{"password"}, strings.NewReader("hunter2\nignored"), &out, &errs)
	if code != 0 || !strings.HasPrefix(out.String(), "$2a$10$") || strings.Count(out.String(), "\n") != 1 {
		t.Errorf("got exit code %d, %q and %q, want 0 and one bcrypt hash", code, out.String(), errs.String())
	}
	for name, in := range map[string]string{"none": "\n", "one that is too long": strings.Repeat("hunter2", 11) + "\n"} {
		out.Reset()
		errs.Reset()
		if code := execute(t.Context(), []string{"password"}, strings.NewReader(in), &out, &errs); code != cli.ExitUsage || strings.Contains(errs.String(), "hunter2") {
			t.Errorf("%s: got exit code %d and %q, want a usage error without the password", name, code, errs.String())
		}
	}
}
