package main

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// freeAddress returns an address where nothing listens.
func freeAddress(t *testing.T) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func TestFaultTestingPage_ShowsExampleWorker(t *testing.T) {
	text, err := os.ReadFile("../../../../examples/anylock/worker.py")
	if shown := blocks(t, "fault-testing.md", "python"); err != nil || len(shown) != 1 || shown[0] != string(text) {
		t.Errorf("fault-testing.md shows %q, want worker.py: %v", shown, err)
	}
}

// The commands in fault-testing.md exit and print as the page says. The test replaces Docker and the ports.
func TestFaultTestingPage_CommandsWorkAsShown(t *testing.T) {
	program(t, "", "python3 --version", "/usr/bin/python3 -c 'import redis'", "curl --version")
	calls := fakeDocker(t)
	folder := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(folder, "no-invoice-twice.sh"), []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Symlink(self, folder+"/redlock-chaos"), os.Symlink(root+"/examples", folder+"/examples")); err != nil {
		t.Fatal(err)
	}
	ports := strings.NewReplacer("127.0.0.1:7001", quorumtest.RedisServer(t).Addr(), "127.0.0.1:7100", freeAddress(t), "127.0.0.1:7101", freeAddress(t),
		"curl", "curl -sS --retry 9 --retry-connrefused", "python3 ", "/usr/bin/python3 ")
	ran := 0
	for _, step := range doctest.Steps(t, pageFolder+"fault-testing.md") {
		block, want := step.Script, 0
		switch {
		case !strings.Contains(block, "./redlock-chaos"), strings.Contains(block, "./peer "): // benchmarks/peers builds and tests that client
			continue
		case strings.Contains(block, "./fenced "): // the test of the table builds and tests that client
			continue
		case strings.Contains(block, "run --client"):
			want = exitBroken
		}
		ran++
		script := regexp.MustCompile(`(?m)^(sudo|go) .*\n`).ReplaceAllString(ports.Replace(block), "")
		cmd := exec.CommandContext(t.Context(), "bash", "-c", script+"\ncode=$?; kill $(jobs -p) 2>/dev/null; exit $code")
		cmd.Dir = folder
		step.Check(t, doctest.Run(t, cmd, want))
	}
	if ran != 3 || calls() != "pause redis-1\nunpause redis-1\n" {
		t.Errorf("%d blocks ran, want 3; docker was asked for\n%s", ran, calls())
	}
}
