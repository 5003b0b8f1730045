//go:build unix

package gotest_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/checks/checkouttest"
	"github.com/quorumlock/quorumlock/internal/checks/gotest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// hangingTest writes its temporary folder to a named pipe, and keeps the pipe open for as long as it lives.
const hangingTest = `package sample

import ("os"; "testing"; "time")

func TestHangs(t *testing.T) {
	pipe, _ := os.OpenFile("pipe", os.O_WRONLY, 0)
	defer pipe.Close()
	pipe.WriteString(t.TempDir())
	time.Sleep(time.Minute)
	pipe.WriteString("it was not killed")
}
`

func TestRun_CancelKillsTestBinaryAndRemovesItsFiles(t *testing.T) {
	dir := t.TempDir()
	checkouttest.Write(t, dir, checkouttest.Files{"go.mod": "module sample\ngo 1.26\n", "sample_test.go": hangingTest})
	testkit.Must(t, syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := gotest.Run(ctx, dir, []string{"GOWORK=off"})
		ended <- err
	}()
	pipe, err := os.Open(filepath.Join(dir, "pipe"))
	testkit.Must(t, err)
	defer pipe.Close()
	temp := make([]byte, 4096)
	n, err := pipe.Read(temp)
	testkit.Must(t, err)

	cancel()
	if rest, err := io.ReadAll(pipe); err != nil || len(rest) > 0 {
		t.Errorf("after the cancellation, the test wrote %q (%v), want it killed", rest, err)
	}
	if err := <-ended; err == nil {
		t.Error("Run returned no error")
	}
	if _, err := os.Stat(string(temp[:n])); err == nil {
		t.Errorf("%s is left behind", temp[:n])
	}
}
