package failover

import (
	"context"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// release is the latest released commit, as in internal/checks/upgrade.
const release = "444c48a731e4"

// buildReleased builds testdata/released with the released version of the lock, and returns the program's path.
func buildReleased(t *testing.T) string {
	t.Helper()
	tree := t.TempDir()
	run := func(dir string, command ...string) {
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off", "GIT_INDEX_FILE="+filepath.Join(tree, "index"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
	}
	run("../..", "git", "read-tree", release)
	run("../..", "git", "checkout-index", "--all", "--prefix="+tree+"/")
	testkit.Must(t, os.CopyFS(filepath.Join(tree, "released"), os.DirFS("testdata/released")))
	program := filepath.Join(tree, "released-client")
	// With -trimpath, the build cache does not depend on the temporary folder, so the release is compiled once per machine.
	run(tree, "go", "build", "-trimpath", "-race=false", "-o", program, "./released")
	return program
}

// releasedClient starts the program of buildReleased, which runs until the test ends.
func releasedClient(t *testing.T, program, url string, ttl time.Duration) client {
	t.Helper()
	cmd := exec.Command(program, url, ttl.String())
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	process := rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{out, in})
	t.Cleanup(func() {
		_ = process.Close() // the program exits at the end of its input
		testkit.Must(t, cmd.Wait())
	})
	var leases atomic.Int64
	return func(_ context.Context, name string) (lease, error) {
		l := &remoteLease{process: process, number: leases.Add(1)}
		return l, process.Call("Locks.Acquire", struct {
			Lease int64
			Name  string
		}{l.number, name}, &l.token)
	}
}

// A remoteLease is a lease in the process of a released client.
type remoteLease struct {
	process *rpc.Client
	number  int64
	token   uint64
}

func (l *remoteLease) Token() uint64 { return l.token }

func (l *remoteLease) Remaining() time.Duration {
	var expiry time.Time
	_ = l.process.Call("Locks.Expiry", l.number, &expiry) // if the process has died, the test's cleanup fails
	return max(time.Until(expiry), 0)
}

func (l *remoteLease) Release(context.Context) error {
	return l.process.Call("Locks.Release", l.number, new(bool))
}
