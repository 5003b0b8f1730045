package servers

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// NewPrograms returns a cluster like [NewSeparateServers], whose clients run a shell command, which may be any program that
// uses a lock.
//
// The program gets the environment variables that redlock-chaos run --help lists, and writes the lines of chaos/histories.md
// to its standard output, with the time of the machine. It must keep running when a server fails. When its standard input
// is closed, it has two seconds to exit before it is killed. Pauses and kills reach every process that the command has started.
func NewPrograms(seed uint64, fleet Fleet, command string) *SeparateProcesses {
	p := NewSeparateServers(seed, fleet, "sh", "-c", command)
	p.programs = true
	return p
}

// environment returns the beginning of a command that sets the variables of a program.
func (s clientSpec) environment() []string {
	command := []string{
		"env",
		"CHAOS_CLIENT=" + experiment.ClientName(s.Client),
		"CHAOS_SERVERS=" + strings.Join(s.Addresses, ","),
		"CHAOS_TOPOLOGY=" + cmp.Or(string(s.Topology), "independent"),
		"CHAOS_NODES=" + strings.Join(s.Topology.URLs(s.Addresses), ","),
		"CHAOS_LOCKS=" + strings.Join(s.Locks, ","),
		fmt.Sprintf("CHAOS_TTL_MS=%d", s.TTL.Milliseconds()),
		"REDIS_URL=redis://" + s.Addresses[0],
		"PYTHONUNBUFFERED=1", // or its lines would arrive late, or never
	}
	if s.Topology == experiment.Sentinel {
		command = append(command, "CHAOS_MASTER_NAME="+experiment.MasterName)
	}
	return command
}

// A program translates the lines of a client.
type program struct {
	client string
	began  time.Time // of the run
	ttl    time.Duration
	lines  *trace.Translator
	output *output
	whole  int // lines in a row whose time has no fraction
}

func newProgram(client string, spec clientSpec, o *output) *program {
	p := &program{client: client, ttl: spec.TTL, began: time.Now().Add(spec.Origin - monotonic()), lines: trace.NewTranslator(), output: o}
	p.lines.Continue(client, spec.Attempts)
	return p
}

// maxWhole is how many times in a row may have no fraction by chance.
const maxWhole = 3

// timeSlack is how far a program's times may lie outside the run, for example because they are rounded.
const timeSlack = 2 * time.Second

// read returns the events of the last line of the output. It ignores lines that are not about a lock. If it returns an error, any events describe
// the gap in the program's output.
func (p *program) read(text []byte) (experiment.History, error) {
	line, err := trace.ParseLine(text, p.client)
	if err != nil || line.At.IsZero() {
		_, _ = p.output.otherTail.Write(text) // it cannot fail
		return nil, err
	}
	line.File, line.Number, line.Client = p.output.name, p.output.lines, p.client
	if line.Event == "" { // an unknown event, which may be any message: its time is not checked
		return p.lines.Translate(line, max(min(line.At.Sub(p.began), time.Since(p.began)), 0))
	}
	if p.whole++; line.HasFraction() {
		p.whole = 0
	}
	if p.whole > maxWhole {
		return nil, errors.New(`"time" has whole seconds only: want at least milliseconds`)
	}
	if line.At.Before(p.began.Add(-timeSlack)) || time.Until(line.At) > timeSlack { // such times would hide every overlap
		return nil, errors.New(`"time" is not the current time: want a Unix time, or a date with a time zone`)
	}
	if line.TTL == 0 { // the program got its TTL from the environment
		line.TTL = p.ttl
	}
	return p.lines.Translate(line, max(line.At.Sub(p.began), 0))
}

// programExitTimeout is how long a program may take to exit by itself.
const programExitTimeout = 2 * time.Second
