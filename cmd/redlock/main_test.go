package main

import (
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/run"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

func TestMain(m *testing.M) {
	if os.Getenv(clitest.RealGrace) == "" {
		connect.MinGrace, connect.LoginTimeout = time.Minute, time.Second
	}
	switch {
	case child.RunWatcher(os.Args, os.Stderr, run.NewLog): // an in-process redlock run starts this binary as its watcher
		return
	case os.Getenv(clitest.AsCommand) != "":
		main()
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}

func must[T any](v T, err error) T { return clitest.Must(v, err) }
