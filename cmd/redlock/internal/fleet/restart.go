package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

// RestartCommand is redlock restart.
type RestartCommand struct {
	Node  []string      `arg:"" optional:"" help:"The nodes to restart, in order, written as in --nodes."`
	All   bool          `help:"Restart all nodes, one at a time."`
	Start string        `placeholder:"COMMAND" xor:"how" help:"Shell command that starts a node after it has shut down. Not needed if a supervisor restarts it."`
	With  string        `placeholder:"COMMAND" xor:"how" help:"Shell command that both stops and starts a node, such as a package upgrade."`
	Wait  time.Duration `default:"5m" help:"How long to wait for each node to come back. Its quarantine does not count."`
	Force bool          `help:"Restart a node even if the others are not a majority, so that no lock can be acquired until its quarantine is over."`
	connect.NodesFlag
	cli.JSONFlag
}

// Validate returns an error for each flag whose value is out of range.
func (c RestartCommand) Validate() error {
	return cli.ErrorIf(c.Wait < 0, "--wait %v must not be negative", c.Wait)
}

// A RestartsDocument is the output of redlock restart --json.
type RestartsDocument struct {
	Nodes []restartDocument `json:"nodes"`
}

// String returns "", because without --json each step was already printed when it happened.
func (RestartsDocument) String() string { return "" }

type restartDocument struct {
	Node       string     `json:"node"`
	Down       cli.Millis `json:"down_ms"`
	Quarantine string     `json:"quarantine,omitempty"`
}

const restartRefusal = "which restart does not support, because a replica may be promoted while the server is down: " +
	"restart its replicas, fail over, and restart the former primary, with your usual tools; each of these steps pauses new " +
	"locks for one quarantine, see docs/replicas.md"

// Run restarts the nodes.
func (c RestartCommand) Run(env *cli.Env) error {
	nodes, err := c.SingleServers(restartRefusal)
	if err != nil {
		return err
	}
	all := make([]string, len(nodes))
	for i, o := range nodes {
		all[i] = connect.NodeName(o)
	}
	chosen, err := c.chosen(all)
	if err != nil {
		return err
	}
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	cli.SurviveHangup()
	d := RestartsDocument{}
	for i, name := range chosen {
		done, err := c.restart(ctx, env, nodes, slices.Index(all, name), i < len(chosen)-1)
		if err != nil {
			return restartError(err, chosen[i+1:])
		}
		d.Nodes = append(d.Nodes, done)
	}
	c.PrintDone(env, d)
	return nil
}

// chosen returns the names of the nodes to restart.
func (c RestartCommand) chosen(all []string) (chosen []string, err error) {
	switch {
	case c.All == (len(c.Node) > 0):
		return nil, cli.UsageError(errors.New("give either the nodes to restart or --all"))
	case c.All:
		return all, nil
	}
	for _, spec := range c.Node {
		wanted, err := redisnode.ParseURL(spec)
		if err != nil || !slices.Contains(all, connect.NodeName(wanted)) {
			return nil, cli.UsageError(fmt.Errorf("%q is not one of --nodes: %s", spec, strings.Join(all, ", ")))
		}
		if name := connect.NodeName(wanted); !slices.Contains(chosen, name) {
			chosen = append(chosen, name)
		}
	}
	return chosen, nil
}

// restart restarts one node. If another node follows, it then waits for the length of a quarantine: a lock that was granted during
// this node's quarantine gets its key there only when its holder extends it, and needs that key while the next node is in quarantine.
func (c RestartCommand) restart(ctx context.Context, env *cli.Env, nodes []*redis.Options, node int, hasNext bool) (restartDocument, error) {
	name := connect.NodeName(nodes[node])
	d := restartDocument{Node: name}
	s := reconfigure.Restarting{Nodes: nodes, Node: node, Outage: c.Force, Patience: c.Wait, Stops: c.With != ""}
	if line := c.Start + c.With; line != "" {
		command := serverCommand{line: line, node: name, exits: s.Stops}
		s.Start = func(back context.Context) error { return command.run(ctx, back, env) }
	}
	say := func(format string, args ...any) {
		if !c.JSON {
			_, _ = fmt.Fprintf(env.Stdout, name+" "+format+"\n", args...)
		}
	}
	var (
		stopped, settled time.Time
		quarantine       time.Duration
	)
	s.Progress = func(e reconfigure.RestartEvent) {
		switch {
		case e.Stopped:
			stopped = time.Now()
			say("%s", c.afterStop())
		case e.Quarantine:
			d.Quarantine, quarantine = cli.NodeReason(e.Reason), max(quarantine, e.Left)
			say("is in quarantine for another %v: %s", e.Left.Round(100*time.Millisecond), d.Quarantine)
		case e.Votes:
			d.Down, settled = cli.Millis(time.Since(stopped)), time.Now().Add(quarantine)
			say("grants locks again after %v", time.Since(stopped).Round(time.Millisecond))
		}
	}
	if err := reconfigure.Restart(ctx, s); err != nil || !hasNext || time.Until(settled) <= 0 {
		return d, err
	}
	say("needs another %v, so that holders can extend their locks on it", time.Until(settled).Round(100*time.Millisecond))
	return d, clock.Sleep(ctx, time.Until(settled))
}

// afterStop returns the message for a node that has stopped, or, with --with, that is ready to be stopped.
func (c RestartCommand) afterStop() string {
	switch {
	case c.With != "":
		return "accepts no writes until it has restarted"
	case c.Start != "":
		return "has saved its data and stopped"
	}
	return "has saved its data and stopped: start it, unless its supervisor does"
}

// restartError returns the exit error for a failed restart. The message lists rest, the nodes that are still to be
// restarted.
func restartError(err error, rest []string) error {
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted: start the node if it has stopped; it grants locks again after its quarantine")
	}
	if len(rest) > 0 {
		err = fmt.Errorf("%w; still to be restarted: %s", err, strings.Join(rest, ", "))
	}
	return cli.ExitWith(cli.ExitFailed, err)
}
