package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

// outputs holds the user's --check commands and the paths of the result files.
type outputs struct {
	checks []string
	folder string // of the report, or none
	junit  string
}

// simpleCommand matches a shell command that begins with the plain name or path of a program.
var simpleCommand = regexp.MustCompile(`^\s*([\w./-]+)(?:\s|$)`)

// validate returns an error if a check cannot run or the JUnit file has no folder, so that no fault is injected in vain.
func (o outputs) validate() error {
	for _, command := range o.checks {
		if strings.TrimSpace(command) == "" {
			return errors.New("--check: the command is empty")
		}
		match := simpleCommand.FindStringSubmatch(command)
		if match == nil {
			continue
		}
		_, err := exec.LookPath(match[1])
		if err != nil && (strings.Contains(match[1], "/") || exec.Command("sh", "-c", "command -v "+match[1]).Run() != nil) {
			return fmt.Errorf("--check %q: %w", command, err)
		}
	}
	if folder := filepath.Dir(o.junit); o.junit != "" && folder != filepath.Clean(o.folder) {
		if _, err := os.Stat(folder); err != nil {
			return fmt.Errorf("--junit %q: %w", o.junit, err)
		}
	}
	return nil
}

// The exit codes with which a shell says that it could not run a command.
const notExecutable, notFound = 126, 127

// check runs the user's --check commands. A command that could not run counts as unchecked.
func (o outputs) check(ctx context.Context, scenario string) (verdicts []judge.Verdict) {
	for _, command := range o.checks {
		name := strings.Fields(command + " check")[0]
		name = strings.TrimSuffix(filepath.Base(name), filepath.Ext(name))
		v := judge.Verdict{Invariant: name, About: campaign.CheckPrefix + command}
		run := exec.CommandContext(ctx, "sh", "-c", command)
		run.Env = append(os.Environ(), "CHAOS_SCENARIO="+scenario)
		run.WaitDelay = time.Second // a process in its background may keep the output open
		out, err := run.CombinedOutput()
		const most = 2000
		text := fmt.Sprintf("%v: %s", err, bytes.TrimSpace(out[max(len(out)-most, 0):]))
		switch code := run.ProcessState.ExitCode(); {
		case code == 0:
		case run.ProcessState == nil || code == notExecutable || code == notFound || ctx.Err() != nil:
			v.Unchecked = "the command could not run: " + text
		default:
			v.Total, v.Violations = 1, []experiment.Violation{{Invariant: name, Text: text}}
		}
		verdicts = append(verdicts, v)
	}
	return verdicts
}

// Names of files in the folder.
const (
	pageName    = "index.html"
	resultsName = "results.json"
)

func (o outputs) historyPath(scenario string) string {
	return filepath.Join(o.folder, scenario+".jsonl.gz")
}

// write writes the results.
func (o outputs) write(results *campaign.Results) error {
	var failed error
	if o.junit != "" {
		failed = writeFile(o.junit, junitOf(results).write)
	}
	if o.folder == "" {
		return failed
	}
	return errors.Join(
		failed,
		os.MkdirAll(o.folder, 0o755),
		writeFile(filepath.Join(o.folder, resultsName), results.WriteJSON),
		writeFile(filepath.Join(o.folder, pageName), results.WritePage),
	)
}

func writeFile(path string, write func(io.Writer) error) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(file), file.Close())
}

// createHistory creates the file for a scenario's history.
func (o outputs) createHistory(scenario string) (io.WriteCloser, error) {
	file, err := os.Create(o.historyPath(scenario))
	if err != nil {
		return nil, err
	}
	return zipped{gzip.NewWriter(file), file}, nil
}

type zipped struct {
	*gzip.Writer
	file *os.File
}

// Close closes the writer and the file.
func (z zipped) Close() error { return errors.Join(z.Writer.Close(), z.file.Close()) }

// openHistory opens a file, which may be compressed, or the standard input for "-".
func openHistory(path string) (io.ReadCloser, error) {
	if path == "-" {
		return os.Stdin, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	magic := make([]byte, 2)
	if _, err := file.ReadAt(magic, 0); err != nil || string(magic) != "\x1f\x8b" {
		return file, nil //nolint:nilerr // it is short or a pipe; reading it reports any other error
	}
	content, err := gzip.NewReader(file)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{content, file}, nil
}
