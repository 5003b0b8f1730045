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
	Force bool          `help:"Also open nodes that were open before, and may have forgotten locks that are held."`
	Wait  time.Duration `placeholder:"0s" help:"How long to wait for nodes that do not answer yet, since they are still starting."`
	cli.JSONFlag
}

// Help returns the long description that --help prints.
func (BootstrapCommand) Help() string {
	return `Nodes that are new, have restarted or were flushed do not vote until every lock that they may have forgotten has ended, some seconds after the longest TTL. If you know that nobody holds a lock, this command lets all nodes vote at once. Fencing tokens keep increasing, because they follow the nodes' clocks.

It opens no node if one does not answer within a second (or --wait), belongs to a fleet of another size, was open before, or is new while others are open. --force opens nodes of the last two kinds too, but if somebody holds a lock, a second client may then acquire it.

Exit code: 0 if all nodes vote now, and 1 if not.

Examples:

    redlock bootstrap --nodes 10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379
    redlock bootstrap --force --json
    redlock bootstrap --force --wait 30s   # where all servers start empty each time, as in tests

The JSON document has: nodes (a list of {node, run_id, guard}, where guard is voting).`
}

// Validate returns an error for each flag whose value is out of range.
func (c BootstrapCommand) Validate() error {
	return cli.ErrorIf(c.Wait < 0, "--wait %v is negative", c.Wait)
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
			_, _ = fmt.Fprintf(env.Stderr, "redlock: waiting for up to %v for nodes that do not answer: check that they run, and their addresses: %s\n",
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
	var reasons []string
	for _, g := range guards {
		if g.Err != nil {
			reasons = append(reasons, cli.Explain(g.Err))
		}
	}
	return strings.Join(reasons, "; ")
}

// bootstrapError adds advice to the error if Bootstrap refused because a node had been opened (allowed to vote) before.
func bootstrapError(err error) error {
	if errors.Is(err, quorum.ErrOpened) {
		return cli.ExitWith(cli.ExitFailed, fmt.Errorf("%w; wait for its quarantine to end, or, if nobody holds a lock, add --force", err))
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
	t := cli.Table{{"NODE", "RUN", "VOTES"}}
	for _, n := range d.Nodes {
		t = append(t, []string{n.Node, n.Run, n.Guard})
	}
	return t.String() + "\nAll nodes vote.\n"
}
