package process_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
)

const variable = "QUORUMLOCK_TEST_WORKER"

// A job tells the test binary what to do as a worker.
type job struct {
	Greeting string
	Deaf     bool // keep running after standard input is closed
	Fail     bool
	Tree     string // a shell script to run with StartTree; the first line of its output replaces Greeting
}

func TestMain(m *testing.M) {
	var j job
	asked, err := process.Job(variable, &j)
	if !asked {
		os.Exit(quorumtest.LeakFree(m))
	}
	if err != nil || j.Fail {
		fmt.Fprintln(os.Stderr, "no luck today", err)
		os.Exit(3)
	}
	if j.Tree != "" {
		if tree, err := process.StartTree("sh", "-c", j.Tree); err == nil {
			j.Greeting, _ = tree.Line() // on an error, the test fails on the empty line
		}
	}
	fmt.Println(j.Greeting)
	for in := bufio.NewReader(os.Stdin); ; {
		line, err := in.ReadString('\n')
		if errors.Is(err, io.EOF) && !j.Deaf {
			os.Exit(0)
		}
		fmt.Print(line)
		if err != nil {
			time.Sleep(time.Hour)
		}
	}
}

// start starts a worker and waits for its first line.
func start(t *testing.T, j job) *process.Worker {
	t.Helper()
	w, err := process.StartWorker(t.Context(), variable, j)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Kill() })
	if line, err := w.Line(); line != j.Greeting || err != nil {
		t.Fatalf("the worker's first line is %q, %v, want its greeting", line, err)
	}
	return w
}

func TestWorker_ReceivesJobAndExchangesLines(t *testing.T) {
	w := start(t, job{Greeting: "hello"})
	_, _ = fmt.Fprintln(w.In, "and you?")
	if line, err := w.Line(); line != "and you?" || err != nil {
		t.Errorf("Line() = %q, %v, want the echoed line", line, err)
	}
	_, _ = fmt.Fprintln(w.In, "the last one")
	if err := errors.Join(w.End(time.Minute), w.Err()); err != nil || w.Alive() {
		t.Errorf("End() = %v, alive %v, want a clean exit", err, w.Alive())
	}
	if line, err := w.Line(); line != "the last one" || err != nil {
		t.Errorf("Line() after End = %q, %v, want the last echoed line", line, err)
	}
}

func TestWorker_SuspendedProcessRepliesOnlyAfterResume(t *testing.T) {
	w := start(t, job{})
	if err := w.Suspend(); err != nil {
		testenv.Skipf(t, "%v", err)
	}
	_, _ = fmt.Fprintln(w.In, "late")
	answer := make(chan string, 1)
	go func() {
		line, _ := w.Line()
		answer <- line
	}()
	select {
	case line := <-answer:
		t.Errorf("it answers %q while suspended", line)
	case <-time.After(50 * time.Millisecond):
	}
	if err := w.Resume(); err != nil {
		t.Error(err)
	}
	if line := <-answer; line != "late" {
		t.Errorf("Line() = %q, want late", line)
	}
}

func TestWorker_ReportsEachKindOfExit(t *testing.T) {
	t.Run("killed after ignoring End", func(t *testing.T) {
		w := start(t, job{Deaf: true})
		if err := w.End(10 * time.Millisecond); err == nil || w.Alive() {
			t.Errorf("End() = %v, alive %v, want an error and a dead worker", err, w.Alive())
		}
	})
	t.Run("killed while suspended", func(t *testing.T) {
		w := start(t, job{})
		_ = w.Suspend() // not on every system
		if err := errors.Join(w.Kill(), w.Kill()); err != nil || w.Alive() || w.Err() == nil {
			t.Errorf("Kill() = %v, alive %v, Err() = %v, want a worker that was killed", err, w.Alive(), w.Err())
		}
	})
	t.Run("the error includes the worker's stderr", func(t *testing.T) {
		w, err := process.StartWorker(t.Context(), variable, job{Fail: true})
		if err != nil {
			t.Fatal(err)
		}
		_ = w.Err()
		if _, err := w.Line(); err == nil || !strings.Contains(err.Error(), "no luck today") {
			t.Errorf("Line() = %v, want an error with the worker's stderr", err)
		}
	})
	t.Run("the program does not exist", func(t *testing.T) {
		if _, err := process.StartWorker(t.Context(), variable, nil, "/no/such/program"); !errors.Is(err, exec.ErrNotFound) && !errors.Is(err, os.ErrNotExist) {
			t.Errorf("StartWorker() = %v, want a not-found error", err)
		}
	})
}
