package redisserver_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// parent is the environment variable that turns the test binary into a program which starts a server
// and waits to be killed.
const parent = "REDISSERVER_TEST_PARENT"

func TestMain(m *testing.M) {
	if os.Getenv(parent) == "" {
		os.Exit(quorumtest.LeakFree(m))
	}
	// The server is started from a goroutine that is locked to its thread and then exits, which terminates the thread. Linux
	// sends a child the parent-death signal as soon as the thread that started the child exits. The server must keep running
	// nevertheless, until this whole process dies.
	started := make(chan *redisserver.Server)
	go func() {
		runtime.LockOSThread()
		s, err := redisserver.Start(context.Background())
		if err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		started <- s
	}()
	fmt.Println((<-started).PID())
	select {}
}

func TestServer_DiesWithParentProcess(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), parent+"=1", "TMPDIR="+t.TempDir())
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	var pid int
	if _, scan := fmt.Sscan(line, &pid); err != nil || scan != nil {
		t.Fatalf("the parent said %q (%v)", line, err)
	}
	if gone(pid) {
		t.Error("the server did not outlive the goroutine that started it")
	}
	testkit.Must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	// The server is not this process's child, so it may remain a zombie until the system reaps it.
	testkit.Eventually(t, "the server has exited", func() bool { return gone(pid) || zombie(pid) })
}

func zombie(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return strings.Contains(string(stat), ") Z ")
}
