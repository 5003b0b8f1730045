package queue

import (
	"fmt"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

type cancelCommand struct {
	Queue string `arg:"" help:"Name of the queue."`
	ID    string `arg:"" name:"id" help:"ID of the task, as your program sees it in Task.ID."`
}

// Run cancels the task.
func (c cancelCommand) Run(env *cli.Env, q *Command) error {
	return q.inspect(env.Ctx, c.Queue, func(i inspectedQueue) error {
		result, err := i.Cancel(env.Ctx, c.ID)
		switch {
		case err != nil:
			return err
		case result == taskqueue.NotFound:
			return cli.ExitWith(cli.ExitFailed, fmt.Errorf("queue %q has no waiting, running or delayed task %q: it may have completed, or become a dead letter", c.Queue, c.ID))
		}
		q.PrintDone(env, CancelDocument{c.Queue, c.ID, result.String()})
		return nil
	})
}

// A CancelDocument is the output of redlock queue cancel --json.
type CancelDocument struct {
	Queue  string `json:"queue"`
	ID     string `json:"id"`
	Result string `json:"result"`
}

// String returns the result as a sentence.
func (d CancelDocument) String() string {
	if d.Result == taskqueue.Interrupted.String() {
		return fmt.Sprintf("Task %s is interrupted: its context is canceled within a third of the visibility timeout, and it is not retried.\n", cli.Printable(d.ID))
	}
	return fmt.Sprintf("Task %s is canceled.\n", cli.Printable(d.ID))
}
