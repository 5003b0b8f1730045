package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Command is redlock queue. It holds the subcommands and the flags that they share.
type Command struct {
	Config kong.ConfigFlag `env:"REDLOCK_CONFIG" placeholder:"FILE" help:"JSON settings file, which can be shared with redlock serve."`
	Data   string          `env:"REDLOCK_DATA" placeholder:"URL" help:"The data server: host:port, or a redis://, rediss://, unix://, redis+sentinel:// or redis+cluster:// URL. Put a URL with a password in the environment variable."`
	Prefix string          `default:"tq:" help:"Key prefix of the queues, as set with WithPrefix."`
	connect.NodesTLS
	cli.JSONFlag

	List    listCommand    `cmd:"" default:"withargs" help:"List all queues, or the tasks of one queue."`
	Stats   statsCommand   `cmd:"" help:"Show a queue's task counts and consumers."`
	Show    showCommand    `cmd:"" help:"Show one task or dead letter in full."`
	Dead    deadCommand    `cmd:"" help:"List a queue's dead letters."`
	Requeue requeueCommand `cmd:"" help:"Move dead letters back into the queue."`
	Purge   purgeCommand   `cmd:"" help:"Delete dead letters permanently."`
	Cancel  cancelCommand  `cmd:"" help:"Cancel a waiting, delayed or running task."`
	Pause   pauseCommand   `cmd:"" help:"Pause a queue."`
	Resume  resumeCommand  `cmd:"" help:"Resume a paused queue."`
}

// A queueServer is the data server with the queues.
type queueServer struct {
	connect.DataNode
	prefix string
}

// withServer connects to the data server and calls f. It adds the server's address to errors that come from the server.
func (q *Command) withServer(f func(queueServer) error) error {
	if q.Data == "" {
		return cli.UsageError(errors.New("no data server: set --data or REDLOCK_DATA to the Redis server that stores the queues"))
	}
	node, err := connect.OpenData(q.Data, 1, q.NodesTLS)
	if err != nil {
		return cli.ExitWith(cli.ExitUsage, fmt.Errorf("--data: %w", err))
	}
	defer node.Client.Close() //nolint:errcheck // a failed Close loses nothing: no request is in flight
	err = f(queueServer{node, q.Prefix})
	_, known := errors.AsType[*cli.ExitError](err)
	_, config := errors.AsType[*taskqueue.ConfigError](err)
	switch {
	case err == nil, known, config:
		return err
	case strings.Contains(err.Error(), "NOAUTH"):
		return fmt.Errorf("data server %s requires a password: put %s in REDLOCK_DATA (%w)", node.Address, cli.URLExample, err)
	}
	return fmt.Errorf("data server %s: %w", node.Address, err)
}

// An inspectedQueue is a queue that is known to exist, with its Inspector.
type inspectedQueue struct {
	queueServer
	*taskqueue.Inspector
	name string
}

// inspect calls f with a queue. It returns an error if there is no such queue.
func (q *Command) inspect(ctx context.Context, queue string, f func(inspectedQueue) error) error {
	return q.withServer(func(s queueServer) error {
		i, err := taskqueue.NewInspector(s.Client, queue, taskqueue.WithPrefix(s.prefix))
		if err != nil {
			return err
		}
		exists, err := i.Exists(ctx)
		switch {
		case err != nil:
			return err
		case !exists:
			return cli.ExitWith(cli.ExitFailed, s.unknownQueueError(ctx, queue))
		}
		return f(inspectedQueue{s, i, queue})
	})
}

// maxSuggested is the maximum number of existing queues that the error for an unknown queue lists.
const maxSuggested = 20

// unknownQueueError returns the error for a queue that does not exist. The error lists the existing queues if they can be
// read.
func (s queueServer) unknownQueueError(ctx context.Context, queue string) error {
	names, err := taskqueue.Queues(ctx, s.Client, taskqueue.WithPrefix(s.prefix))
	switch {
	case err != nil:
		return fmt.Errorf("unknown queue %q at %s; the existing queues cannot be listed: %w", queue, s.Address, err)
	case len(names) == 0:
		return fmt.Errorf("unknown queue %q: %s", queue, s.noQueuesText())
	}
	more := ""
	if len(names) > maxSuggested {
		more = fmt.Sprintf(" and %d more", len(names)-maxSuggested)
		names = names[:maxSuggested]
	}
	for at, name := range names {
		names[at] = cli.Printable(name)
	}
	return fmt.Errorf("unknown queue %q; the queues at %s are %s%s", queue, s.Address, strings.Join(names, ", "), more)
}

func (s queueServer) noQueuesText() string {
	return fmt.Sprintf("%s has no queues whose keys begin with %q", s.Address, s.prefix)
}

// now returns the server's time, because all timestamps in a queue come from the server's clock.
func (s queueServer) now(ctx context.Context) time.Time {
	now, err := s.Client.Time(ctx).Result()
	if err != nil {
		return time.Now() // an ACL may forbid TIME; the local clock is usually close enough
	}
	return now
}
