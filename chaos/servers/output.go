package servers

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
)

// KeepOutput makes a cluster from [NewPrograms] save the output of each client in the folder, as SCENARIO.c1.stdout and
// SCENARIO.c1.stderr. Call it before Start.
func (p *SeparateProcesses) KeepOutput(folder string) *SeparateProcesses {
	p.folder = folder
	return p
}

// tailLines is how many lines [SeparateProcesses.OutputTail] shows of a program's output.
const tailLines = 10

// OutputTail returns a heading and the last lines that a program has written to standard error. If no program has written
// any, it returns the last lines of standard output that are not events, or nil. Call it after the run.
func (p *SeparateProcesses) OutputTail() []string {
	for _, stream := range []string{"standard error", "standard output"} {
		for client, o := range p.outputs {
			tail := &o.stderrTail
			if stream == "standard output" {
				tail = &o.otherTail
			}
			if text := strings.TrimSpace(tail.String()); text != "" {
				lines := strings.Split(text, "\n")
				return append([]string{fmt.Sprintf("the end of the %s of %s:", stream, experiment.ClientName(client))}, lines[max(len(lines)-tailLines, 0):]...)
			}
		}
	}
	return nil
}

// An output receives what the processes of one client print. They run one after the other.
type output struct {
	name  string // of the standard output, for messages
	lines int    // of the standard output so far
	// stderrTail has the end of the standard error, and otherTail that of the lines without events.
	stderrTail, otherTail process.Tail
	stdout, stderr        savedStream
}

// openOutputs prepares an output for each client.
func (p *SeparateProcesses) openOutputs(s experiment.Scenario) (err error) {
	for client := range s.Load.Clients {
		o := &output{name: "the output of " + experiment.ClientName(client)}
		if p.outputs = append(p.outputs, o); p.folder == "" {
			continue
		}
		base := filepath.Join(p.folder, s.Name+"."+experiment.ClientName(client))
		o.name = base + ".stdout"
		if o.stdout.file, err = os.Create(o.name); err != nil {
			return err
		}
		if o.stderr.file, err = os.Create(base + ".stderr"); err != nil {
			return err
		}
	}
	return nil
}

// Close stops the proxies and the servers, and closes the files of [SeparateProcesses.KeepOutput].
func (p *SeparateProcesses) Close() error {
	err := p.Processes.Close()
	for _, o := range p.outputs {
		err = errors.Join(err, o.stdout.close(), o.stderr.close())
	}
	return err
}

// addLine saves a line of the standard output. A killed process may leave its last line incomplete.
func (o *output) addLine(text []byte) {
	o.lines++
	if _, _ = o.stdout.Write(text); !bytes.HasSuffix(text, []byte("\n")) {
		_, _ = o.stdout.Write([]byte("\n"))
	}
}

// errorWriter returns the writer for the standard error.
func (o *output) errorWriter() io.Writer { return io.MultiWriter(&o.stderrTail, &o.stderr) }

// A savedStream writes to a file, if it has one. Write never fails, because a program whose output is not read would block.
type savedStream struct {
	file *os.File
	err  error // the first error of the file
}

func (s *savedStream) Write(text []byte) (int, error) {
	if s.file != nil && s.err == nil {
		_, s.err = s.file.Write(text)
	}
	return len(text), nil
}

func (s *savedStream) close() error {
	file := s.file
	if s.file = nil; file == nil {
		return nil
	}
	return errors.Join(s.err, file.Close())
}
