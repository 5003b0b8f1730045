package fleet

import (
	"context"
	"errors"
	"fmt"
	"io"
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

// ReconfigureCommand is redlock reconfigure.
type ReconfigureCommand struct {
	connect.NodesFlag
	To []string `required:"" placeholder:"URLS" help:"The complete new list of nodes, separated by commas."`
	connect.MaxTTLFlag
	Yes bool `help:"Make the change. Without this flag, only print the plan."`
	cli.JSONFlag
}

// Validate returns an error if the value of a flag is out of range.
func (c ReconfigureCommand) Validate() error { return c.CheckRange() }

// Run changes the fleet, or only prints the plan without --yes.
func (c ReconfigureCommand) Run(env *cli.Env) error {
	s, err := c.settings()
	if err != nil {
		return err
	}
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	cli.SurviveHangup()
	if err := errors.Join(checkDistinct(ctx, s.From), checkDistinct(ctx, s.To)); err != nil {
		return err
	}
	plan, err := reconfigure.Preview(ctx, s)
	if err != nil {
		return err
	}
	d := newPlanDocument(plan)
	if !c.JSON {
		if _, err := io.WriteString(env.Stdout, describePlan(plan)); err != nil && !c.Yes {
			return err
		}
		s.Progress = func(e reconfigure.Event) { _, _ = fmt.Fprintln(env.Stdout, describeEvent(e)) }
	}
	if c.Yes && !d.Done {
		if err := reconfigure.Run(ctx, s); err != nil {
			return unfinishedError(err, plan)
		}
		d.Done = true
	}
	if d.Done {
		c.PrintDone(env, d)
		return nil
	}
	return errors.Join(c.Print(env.Stdout, d), cli.ExitWith(cli.ExitUsage, errors.New("nothing was changed: add --yes to carry out this plan")))
}

// unfinishedError adds advice to the error of a change that stopped half way.
func unfinishedError(err error, p reconfigure.Plan) error {
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted")
	}
	if pausesLocking(p) {
		err = fmt.Errorf("%w; no lock can be acquired until you run the command again with the same lists", err)
	}
	return cli.ExitWith(cli.ExitFailed, err)
}

// pausesLocking reports whether carrying out a plan stops all locking. It does not if only removed nodes are drained again.
func pausesLocking(p reconfigure.Plan) bool {
	return !p.Done && (p.Left > 0 || len(p.Drain) == 0)
}

func checkDistinct(ctx context.Context, servers []*redis.Options) error {
	endpoints := make([]*redisnode.Endpoint, len(servers))
	for i, opts := range servers {
		endpoints[i] = &redisnode.Endpoint{Options: opts}
	}
	return connect.CheckDistinct(ctx, endpoints)
}

const reconfigureRefusal = "which reconfigure does not support, because a failover could undo the change: to replace a server of the group, " +
	"use replication and failover; to change the list of nodes, stop all clients, wait for the longest TTL, and start them " +
	"with the new list; if the number of nodes changes, give each node that stays a new tag or database"

func (c ReconfigureCommand) settings() (s reconfigure.Settings, err error) {
	if s.From, err = c.SingleServers(reconfigureRefusal); err != nil {
		return s, err
	}
	if s.To, err = (connect.NodesFlag{Nodes: c.To, NodesTLS: c.NodesTLS}).SingleServers(reconfigureRefusal); err != nil {
		return s, err
	}
	s.MaxTTL, s.Drift = c.MaxTTL, clock.Drift{Rate: clock.DefaultRate}
	return s, nil
}

// describePlan returns the plan as text.
func describePlan(p reconfigure.Plan) string {
	var text strings.Builder
	for _, line := range []struct {
		what  string
		nodes []string
	}{{"kept", p.Kept}, {"added", p.Added}, {"removed", p.Removed}, {"unreachable", p.Silent}, {"to be drained", p.Drain}} {
		if len(line.nodes) > 0 {
			fmt.Fprintf(&text, "%-14s %s\n", line.what, strings.Join(line.nodes, ", "))
		}
	}
	if pausesLocking(p) {
		fmt.Fprintf(&text, "No lock can be acquired for %v, and held locks are lost.\n", p.Left.Round(100*time.Millisecond))
	}
	if len(p.Silent) > 0 {
		text.WriteString("Unreachable nodes must not come back with their old data: flush them first.\n")
	}
	return text.String()
}

func describeEvent(e reconfigure.Event) string {
	switch {
	case e.Drained != "":
		return "drained " + e.Drained
	case e.Opened != "":
		return "enabled " + e.Opened
	}
	return fmt.Sprintf("waiting %v, until every lock has expired", e.Left.Round(100*time.Millisecond))
}

// A PlanDocument is the output of redlock reconfigure --json.
type PlanDocument struct {
	Kept       []string   `json:"kept"`
	Added      []string   `json:"added"`
	Removed    []string   `json:"removed"`
	Silent     []string   `json:"silent"`
	Drain      []string   `json:"drain"`
	Quarantine cli.Millis `json:"quarantine_ms"`
	Nodes      int        `json:"nodes"`
	Done       bool       `json:"done"`
}

func newPlanDocument(p reconfigure.Plan) PlanDocument {
	list := func(nodes []string) []string { return append([]string{}, nodes...) }
	return PlanDocument{
		Kept: list(p.Kept), Added: list(p.Added), Removed: list(p.Removed), Silent: list(p.Silent), Drain: list(p.Drain),
		Quarantine: cli.Millis(p.Left), Nodes: len(p.Kept) + len(p.Added), Done: p.Done,
	}
}

// String returns the outcome, or "" if nothing was changed. It omits the plan, which Run has already printed.
func (d PlanDocument) String() string {
	if !d.Done {
		return ""
	}
	return fmt.Sprintf("The new list of %s is ready to grant locks. Restart all clients with it.\n", cli.Plural(d.Nodes, "node"))
}
