package fleet

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

// LowerTTLCommand is redlock lower-ttl.
type LowerTTLCommand struct {
	connect.NodesFlag
	MaxTTL time.Duration `name:"max-ttl" default:"30s" help:"The new MaxTTL: the longest TTL of any lock. REDLOCK_MAX_TTL has no effect on it."`
	cli.JSONFlag
}

// Validate returns an error if the value of a flag is out of range.
func (c LowerTTLCommand) Validate() error { return connect.MaxTTLFlag{MaxTTL: c.MaxTTL}.CheckRange() }

// A LoweredDocument is the output of redlock lower-ttl --json.
type LoweredDocument struct {
	MaxTTL cli.Millis `json:"max_ttl_ms"`
}

func (d LoweredDocument) String() string {
	return fmt.Sprintf("The nodes now remember a MaxTTL of %v.\n", time.Duration(d.MaxTTL))
}

// Run lowers the longest TTL that the nodes remember.
func (c LowerTTLCommand) Run(env *cli.Env) error {
	nodes, err := c.Endpoints()
	if err != nil {
		return err
	}
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	cli.SurviveHangup()
	if err := connect.CheckDistinct(ctx, nodes); err != nil {
		return err
	}
	s := reconfigure.Lowering{Endpoints: nodes, MaxTTL: c.MaxTTL, Drift: clock.Drift{Rate: clock.DefaultRate}}
	reported := false
	s.Progress = func(left time.Duration) {
		if !reported && !c.JSON {
			_, _ = fmt.Fprintf(env.Stdout, "Waiting %v, until every lock with a longer TTL has expired.\n", left.Round(100*time.Millisecond))
		}
		reported = true
	}
	longest, err := reconfigure.LowerMaxTTL(ctx, s)
	switch {
	case errors.Is(err, context.Canceled):
		return cli.ExitWith(cli.ExitFailed, errors.New("interrupted before the MaxTTL was lowered: run the command again"))
	case err != nil:
		return err
	}
	c.PrintDone(env, LoweredDocument{cli.Millis(longest)})
	return nil
}
