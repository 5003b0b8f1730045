package fleet

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// BootstrapCommand is redlock bootstrap.
type BootstrapCommand struct {
	connect.NodesFlag
	connect.MaxTTLFlag
	Force bool          `help:"Also end the quarantine of nodes that were in use before. Only safe if no client holds a lock."`
	Wait  time.Duration `help:"How long to wait for nodes that are still starting."`
	cli.JSONFlag
}

// Validate returns an error for each flag whose value is out of range.
func (c BootstrapCommand) Validate() error {
	return cli.ErrorIf(c.Wait < 0, "--wait %v must not be negative", c.Wait)
}

// Run opens the nodes, so that they vote without waiting for their quarantine to pass.
func (c BootstrapCommand) Run(env *cli.Env) error {
	nodes, err := c.Open(false)
	if err != nil {
		return err
	}
	locker, err := connect.NewObserver(nodes, c.MaxTTL)
	if err != nil {
		return err
	}
	defer locker.Close() //nolint:errcheck // a failed Close loses nothing: the Locker holds no lock
	connect.Dial(env.Ctx, nodes, len(nodes))
	if err := awaitNodes(env, locker, c.Wait); err != nil {
		return err
	}
	c.warnAboutDatabases(env)
	cli.SurviveHangup()
	var opts []redlock.BootstrapOption
	if c.Force {
		opts = append(opts, redlock.Forced())
	}
	if err := locker.Bootstrap(env.Ctx, opts...); err != nil {
		return bootstrapError(err)
	}
	guards, err := locker.Guards(env.Ctx)
	if err != nil {
		return err
	}
	d := GuardsDocument{Nodes: []guardDocument{}}
	for _, g := range guards {
		d.Nodes = append(d.Nodes, guardDocument{g.Node, g.RunID, g.State.String()})
	}
	c.PrintDone(env, d)
	return nil
}

// warnAboutDatabases warns about each node whose server has keys in other databases.
func (c BootstrapCommand) warnAboutDatabases(env *cli.Env) {
	nodes, _ := c.Endpoints() // Run has already reported any error
	warnings := make([]string, len(nodes))
	var requests sync.WaitGroup
	for i, node := range nodes {
		requests.Go(func() { warnings[i] = connect.DatabaseWarning(env.Ctx, node) })
	}
	requests.Wait()
	for _, warning := range warnings {
		if warning != "" {
			c.Warn(env.Stderr, warning)
		}
	}
}

// startupGrace is how long bootstrap --wait waits silently before it reports the nodes that do not reply.
const startupGrace = time.Second

// awaitNodes waits until all nodes reply, a node fails permanently (so that an operator must act), or limit has passed.
// Nodes that still do not reply are not an error here, because Bootstrap reports them afterwards.
func awaitNodes(env *cli.Env, locker *redlock.Locker, limit time.Duration) error {
	began, reported := time.Now(), false
	broken := func(g redlock.NodeGuard) bool {
		failure, is := errors.AsType[*redlock.NodeError](g.Err)
		return is && failure.Permanent
	}
	for end := began.Add(limit); time.Now().Before(end); {
		guards, err := locker.Guards(env.Ctx)
		silent := describeFailures(guards)
		if err != nil || silent == "" || slices.ContainsFunc(guards, broken) {
			return err
		}
		if !reported && time.Since(began) > startupGrace {
			reported = true
			_, _ = fmt.Fprintf(env.Stderr, "redlock: waiting up to %v for unavailable nodes (check their addresses, and that they are running): %s\n",
				limit, silent)
		}
		if clock.Sleep(env.Ctx, min(100*time.Millisecond, time.Until(end))) != nil {
			return env.Ctx.Err()
		}
	}
	return nil
}

// describeFailures joins the errors of the nodes that failed to reply. It returns "" if all replied.
func describeFailures(guards []redlock.NodeGuard) string {
	var causes cli.Causes
	for _, g := range guards {
		if g.Err != nil {
			causes.Add(g.Node, cli.NodeReason(g.Err))
		}
	}
	return strings.Join(causes.Lines(), "; ")
}

// bootstrapError adds advice to the error if a node had been in use before, or cannot run the restart guard.
func bootstrapError(err error) error {
	switch {
	case errors.Is(err, quorum.ErrOpened):
		return cli.ExitWith(cli.ExitFailed, fmt.Errorf("%w; wait for the quarantine to end, or add --force if no client holds a lock", err))
	case errors.Is(err, quorum.ErrGuardUnsupported):
		return fmt.Errorf("%w; with the guard off, skip bootstrap and give that flag to the other commands", err)
	}
	return err
}

// A GuardsDocument is the output of redlock bootstrap --json.
type GuardsDocument struct {
	Nodes []guardDocument `json:"nodes"`
}

type guardDocument struct {
	Node  string `json:"node"`
	Run   string `json:"run_id"`
	Guard string `json:"guard"`
}

// String returns a table of the nodes.
func (d GuardsDocument) String() string {
	t := cli.Table{{"NODE", "RUN ID"}}
	for _, n := range d.Nodes {
		t = append(t, []string{n.Node, n.Run})
	}
	return t.String() + "\nAll nodes are ready to grant locks.\n"
}
