package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// repeat runs tests until each has run limit times or ctx is canceled, and stores the results in tests. It appends the
// output of each failed process to the file at logPath. A run that ctx interrupts does not count.
func repeat(ctx context.Context, tests []*test, limit int, logPath string) error {
	dir, err := os.MkdirTemp("", "repeat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a leftover temporary folder does not change the result

	group, ctx := errgroup.WithContext(ctx)
	binaries := map[*goPackage]func() (string, error){}
	for i, t := range tests {
		binaries[t.pkg] = sync.OnceValues(func() (string, error) {
			return compile(ctx, t.pkg, filepath.Join(dir, strconv.Itoa(i)+".test"))
		})
	}
	s := &scheduler{limit: limit, tests: tests}
	// Many tests wait more than they compute, so there are more workers than processors.
	for range runtime.NumCPU() + 1 {
		group.Go(func() error {
			for b, ok := s.next(); ok; b, ok = s.next() {
				binary, err := binaries[b.tests[0].pkg]()
				select {
				case <-ctx.Done(): // the time is up, or another worker has failed
					return nil
				default:
				}
				if err != nil {
					return err
				}
				results, failure := b.run(ctx, binary, dir)
				s.record(b, results)
				if failure == "" {
					continue
				}
				if err := appendToFile(logPath, failure); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

func appendToFile(path, text string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

// compile builds the test binary of pkg at path, and returns path.
func compile(ctx context.Context, pkg *goPackage, path string) (string, error) {
	// Like make test, it builds each module without the workspace, and so finds the packages in the build cache.
	_, err := output(ctx, pkg.Dir, "env", "GOWORK=off", "go", "test", "-c", "-vet=off", "-o", path)
	return path, err
}

// A result is what one process found out about one test. The fields have the same meaning as those of [test].
type result struct {
	runs, failures int
	spent          time.Duration
	retired        bool
	// started is when the current run began, or zero if the test is not running.
	started time.Time
}

// run runs the batch in one process, whose temporary files go to tempDir. It returns a result for each test, and the
// output of the process if it failed.
func (b batch) run(ctx context.Context, binary, tempDir string) (results map[string]*result, failure string) {
	results = map[string]*result{}
	var names []string
	for _, t := range b.tests {
		results[t.name] = &result{}
		names = append(names, t.name)
	}
	pkg := b.tests[0].pkg
	cmd := exec.CommandContext(ctx, binary, "-test.v", "-test.short", "-test.shuffle=on", "-test.timeout=30m",
		"-test.run=^("+strings.Join(names, "|")+")$", fmt.Sprint("-test.count=", b.count), fmt.Sprint("-test.cpu=", b.processors))
	cmd.Dir = pkg.Dir
	// By default, the race detector sleeps for a second before a program exits.
	cmd.Env = append(cmd.Environ(), "GOWORK=off", "TMPDIR="+tempDir, "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	cmd.WaitDelay = time.Second // a child of a killed test can keep the output open

	reader, writer := io.Pipe()
	cmd.Stdout, cmd.Stderr = writer, writer
	printed := make(chan string)
	go func() { printed <- readResults(reader, results) }()
	err := cmd.Run()
	_ = writer.Close() // it always returns nil
	text := <-printed

	failed := false
	for _, r := range results {
		failed = failed || r.failures > 0
	}
	if !failed && ctx.Err() == nil {
		failed = err != nil
		retireUnfinished(results, failed)
	}
	if failed {
		failure = fmt.Sprintf("### %s %s: %v\n%s", pkg.ImportPath, strings.Join(cmd.Args[1:], " "), err, text)
	}
	return results, failure
}

// retireUnfinished handles a process that reported no failed test. If the process crashed all the same, the tests that were
// running count as failed. If none was running, as when TestMain finds a leak, all tests of the process do.
func retireUnfinished(results map[string]*result, crashed bool) {
	anyRunning := false
	for _, r := range results {
		anyRunning = anyRunning || !r.started.IsZero()
	}
	for _, r := range results {
		switch {
		case crashed && (!anyRunning || !r.started.IsZero()):
			r.runs, r.failures, r.retired = r.runs+1, 1, true
		case !crashed && r.runs == 0:
			r.retired = true // it skipped itself
		}
	}
}

// progressLine matches the lines with which a test binary announces and reports a top-level test.
var progressLine = regexp.MustCompile(`^(?:===|---) (RUN|PAUSE|CONT|PASS|FAIL|SKIP):? +(\w+)(?: \(.*\))?\n$`)

// readResults adds the runs that a test binary reports to results, and returns the binary's output. It measures the runs
// itself, because the time that a test reports leaves out its parallel subtests.
func readResults(output io.Reader, results map[string]*result) string {
	var text strings.Builder
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadString('\n')
		text.WriteString(line)
		if err != nil {
			return text.String()
		}
		match := progressLine.FindStringSubmatch(line)
		if len(match) == 0 || results[match[2]] == nil {
			continue
		}
		switch event, r := match[1], results[match[2]]; event {
		case "RUN", "CONT":
			r.started = time.Now()
		case "FAIL":
			r.failures++
			fallthrough
		case "PASS":
			r.runs++
			r.spent += time.Since(r.started)
			fallthrough
		default:
			r.started = time.Time{}
		}
	}
}
