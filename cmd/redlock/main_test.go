package main

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/run"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// asCommand is an environment variable that makes the test binary behave as the redlock command. The end-to-end tests start
// the test binary this way, so the command has the same build flags as the tests, including the race detector.
const asCommand = "REDLOCK_TEST_AS_COMMAND"

// realGrace is an environment variable without which the commands wait for all nodes. On a busy machine, they could otherwise
// skip a healthy server that a test expects in the output.
const realGrace = "REDLOCK_TEST_REAL_GRACE"

func TestMain(m *testing.M) {
	if os.Getenv(realGrace) == "" {
		connect.MinGrace, connect.LoginTimeout = time.Minute, time.Second
	}
	switch {
	case child.RunWatcher(os.Args, os.Stderr, run.NewLog): // an in-process redlock run starts this binary as its watcher
		return
	case os.Getenv(asCommand) != "":
		main()
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}

func must[T any](v T, err error) T { return clitest.Must(v, err) }

// port returns the port of a valid address.
func port(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}
