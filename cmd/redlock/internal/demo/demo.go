package demo

import (
	"math/rand/v2"
	"os/signal"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// Command is redlock demo.
type Command struct {
	For    time.Duration `default:"15s" help:"Duration of the demo, from 1s to 10m."`
	Seed   *uint64       `placeholder:"N" help:"Repeat the faults and job lengths of the demo that printed this seed. Timing still varies."`
	Memory bool          `help:"Use in-memory nodes, even if redis-server is installed."`
	cli.JSONFlag
}

// Validate returns an error if the value of a flag is out of range.
func (c Command) Validate() error {
	return cli.ErrorIf(c.For < minDemoTime || c.For > maxDemoTime, "--for %v must be between %v and %v", c.For, minDemoTime, maxDemoTime)
}

const (
	minDemoTime = time.Second // a shorter demo leaves no time for the faults
	maxDemoTime = 10 * time.Minute
)

// Run runs the demo and prints its report.
func (c Command) Run(env *cli.Env) error {
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// Ignore SIGPIPE, so that the demo cleans up if the reader of its output, such as head, exits. The demo detects the
	// reader's exit by the failed write. SIGPIPE would be ambiguous, because a connection to a killed node can raise it too.
	signal.Ignore(syscall.SIGPIPE)
	defer signal.Reset(syscall.SIGPIPE)
	seed := rand.Uint64() % 1_000_000 // the seed is no secret, and should be short enough to type
	if c.Seed != nil {
		seed = *c.Seed
	}
	d := newDemo(c.For, seed)
	d.stop = stop
	if !c.JSON {
		d.out = env.Stdout
	}
	p, err := d.play(ctx, c.Memory)
	if err == nil {
		err = c.Print(env.Stdout, p)
	}
	if err == nil && len(p.Problems) > 0 {
		return cli.ExitWith(cli.ExitFailed, nil)
	}
	return err
}
