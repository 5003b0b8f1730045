package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
)

// ListCommand is redlock list.
type ListCommand struct {
	connect.NodesFlag
	connect.GuardFlag
	connect.MaxTTLFlag
	All   bool          `help:"Also list locks of other libraries. This includes every string key with a TTL, such as cached values."`
	Rate  int           `default:"10000" help:"Keys to scan per second on each node."`
	Watch bool          `help:"Repeat until Ctrl-C."`
	Every time.Duration `default:"2s" help:"Interval for --watch."`
	cli.JSONFlag
	Pattern string `arg:"" optional:"" help:"List only names that match this glob pattern, as in the Redis command KEYS."`
}

// Validate returns an error if the value of a flag is out of range.
func (c ListCommand) Validate() error {
	return errors.Join(cli.ErrorIf(c.Rate <= 0, "--rate %d must be positive", c.Rate), cli.ErrorIf(c.Every <= 0, "--every %v must be positive", c.Every))
}

// Run lists the locks once, or until Ctrl-C with --watch.
func (c ListCommand) Run(env *cli.Env, parsed *kong.Context) error {
	if !c.Watch && connect.FlagOrigin(parsed, "every") == "--every" {
		c.Warn(env.Stderr, "--every has no effect without --watch")
	}
	survey, err := c.NewSurvey(c.MaxTTL, c.GuardOption())
	if err != nil {
		return err
	}
	defer survey.Close()
	var found ListDocument
	seen, messages := make(firstSeen), env.Stderr
	err = c.PrintOrWatch(env, c.Watch, c.Every, func(ctx context.Context) (_ fmt.Stringer, err error) {
		found, err = c.collect(ctx, survey, messages)
		if c.Watch {
			seen.update(found.Locks, time.Now())
			messages = io.Discard // later scans show no progress, because the previous list stays on the screen
		}
		return found, err
	})
	return cli.RequireQuorum(err, c.Watch || found.Complete)
}

// collect finds names that may be locks, and then reads the holder of each from the nodes.
func (c ListCommand) collect(ctx context.Context, survey *connect.Survey, messages io.Writer) (d ListDocument, err error) {
	s := newSearch(c, messages)
	err = survey.Read(ctx, func(v connect.View) (conclusive bool, err error) {
		guards, err := v.Locker.Guards(ctx)
		if err != nil {
			return false, err
		}
		s.scanNodes(ctx, v.Nodes, guards)
		return coversAllLocks(s.nodes), nil
	})
	if err != nil {
		return d, err
	}
	names := slices.Sorted(maps.Keys(s.names))
	err = survey.Read(ctx, func(v connect.View) (conclusive bool, err error) {
		locks, uncertain, err := c.holders(ctx, v, names)
		if err != nil {
			return false, err
		}
		guards, err := v.Locker.Guards(ctx)
		s.noteQuarantines(guards)
		s.noteAbsences(v.Nodes)
		d = newListDocument(locks, uncertain, s.nodes)
		return len(uncertain) == 0, err
	})
	return d, err
}

// firstSeen records when --watch first saw each lease. The key combines the lock's name and value.
type firstSeen map[string]time.Time

// update sets the Seen field of each lock, and forgets the leases that are no longer listed.
func (s firstSeen) update(locks []heldLock, now time.Time) {
	present := make(map[string]bool)
	for i, lock := range locks {
		lease := lock.Name + "\x00" + lock.value
		present[lease] = true
		if _, known := s[lease]; !known {
			s[lease] = now
		}
		locks[i].Seen = new(cli.Millis(now.Sub(s[lease]).Truncate(time.Millisecond)))
	}
	maps.DeleteFunc(s, func(lease string, _ time.Time) bool { return !present[lease] })
}
