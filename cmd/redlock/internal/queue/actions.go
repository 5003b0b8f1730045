package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A lettersFlag selects dead letters.
type lettersFlag struct {
	All    bool     `help:"Select all current dead letters."`
	Reason string   `help:"Select all dead letters with this reason."`
	Queue  string   `arg:"" help:"Name of the queue."`
	IDs    []string `arg:"" optional:"" name:"id" help:"IDs of dead letters, as redlock queue dead lists them."`
}

// Validate returns an error if no dead letters are selected, or if IDs are combined with --all or --reason.
func (f lettersFlag) Validate() error {
	switch many := f.All || f.Reason != ""; {
	case many && len(f.IDs) > 0:
		return errors.New("IDs cannot be combined with --all or --reason")
	case !many && len(f.IDs) == 0:
		return errors.New("no dead letters are selected: give their IDs, or add --all or --reason")
	}
	return nil
}

type requeueCommand struct{ lettersFlag }

// Run requeues dead letters.
func (c requeueCommand) Run(env *cli.Env, q *Command) error {
	return c.handle(env, q, "requeued", (*taskqueue.Inspector).Requeue, (*taskqueue.Inspector).RequeueAll)
}

type purgeCommand struct{ lettersFlag }

// Run deletes dead letters.
func (c purgeCommand) Run(env *cli.Env, q *Command) error {
	return c.handle(env, q, "deleted", (*taskqueue.Inspector).Purge, (*taskqueue.Inspector).PurgeAll)
}

// handle applies an action to the selected dead letters, and prints how many were affected. It calls the function some once
// per ID. With --all or --reason, it calls the function all once instead.
func (f lettersFlag) handle(
	env *cli.Env, q *Command, action string,
	some func(*taskqueue.Inspector, context.Context, ...string) (int64, error),
	all func(*taskqueue.Inspector, context.Context, string) (int64, error),
) error {
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	cli.SurviveHangup()
	return q.inspect(ctx, f.Queue, func(i inspectedQueue) (err error) {
		d := HandledDocument{Queue: f.Queue, Action: action, Missing: []string{}}
		if len(f.IDs) == 0 {
			d.Count, err = all(i.Inspector, ctx, f.Reason)
		}
		for _, id := range f.IDs {
			found, failed := some(i.Inspector, ctx, id)
			if invalid := (*taskqueue.ConfigError)(nil); errors.As(failed, &invalid) && i.deadLetterHints(ctx, []string{id}) != "" {
				failed = nil // id is a task ID, not a malformed dead-letter ID: report it as missing, with a hint
			}
			if err = failed; err != nil {
				break
			}
			if d.Count += found; found == 0 {
				d.Missing = append(d.Missing, id)
			}
		}
		if _, invalid := errors.AsType[*taskqueue.ConfigError](err); invalid {
			return err
		} else if err != nil {
			return fmt.Errorf("%s %s, and then failed (run the command again for the rest): %w", action, cli.Plural(int(d.Count), "dead letter"), err)
		}
		q.PrintDone(env, d)
		if len(d.Missing) > 0 {
			return cli.ExitWith(cli.ExitFailed, fmt.Errorf("%q has no dead letter %s (it may already have been requeued or deleted)%s",
				f.Queue, strings.Join(d.Missing, ", "), i.deadLetterHints(ctx, d.Missing)))
		}
		return nil
	})
}

// deadLetterHints returns text for an error message that gives the dead-letter ID of each task ID in tasks. Applications log
// task IDs, so users try those. requeue and purge still accept only dead-letter IDs: a task ID may equal the ID of an
// unrelated dead letter, and a repeated purge would then delete the wrong one.
func (i inspectedQueue) deadLetterHints(ctx context.Context, tasks []string) string {
	var text strings.Builder
	for _, task := range tasks {
		_, letters, _ := i.Find(ctx, task) // on failure, the message just lacks this hint
		for _, letter := range letters {
			fmt.Fprintf(&text, "; the task %s has become the dead letter %s", task, letter.ID)
		}
	}
	return text.String()
}

// A HandledDocument is the output of redlock queue requeue and purge with --json.
type HandledDocument struct {
	Queue   string   `json:"queue"`
	Action  string   `json:"action"`
	Count   int64    `json:"count"`
	Missing []string `json:"missing"`
}

// String returns the result as a sentence.
func (d HandledDocument) String() string {
	return fmt.Sprintf("%s of %q %s.\n", cli.Plural(int(d.Count), "dead letter"), d.Queue, d.Action)
}

type pauseCommand struct {
	Queue string `arg:"" help:"Name of the queue."`
}

// Run pauses the queue.
func (c pauseCommand) Run(env *cli.Env, q *Command) error {
	return q.setPaused(env, c.Queue, true, (*taskqueue.Inspector).Pause)
}

type resumeCommand struct {
	Queue string `arg:"" help:"Name of the queue."`
}

// Run resumes the queue.
func (c resumeCommand) Run(env *cli.Env, q *Command) error {
	return q.setPaused(env, c.Queue, false, (*taskqueue.Inspector).Resume)
}

func (q *Command) setPaused(
	env *cli.Env, queue string, paused bool, set func(*taskqueue.Inspector, context.Context) (changed bool, err error),
) error {
	return q.inspect(env.Ctx, queue, func(i inspectedQueue) error {
		changed, err := set(i.Inspector, env.Ctx)
		if err == nil {
			q.PrintDone(env, PauseDocument{queue, paused, changed})
		}
		return err
	})
}

// A PauseDocument is the output of redlock queue pause and resume with --json.
type PauseDocument struct {
	Queue   string `json:"queue"`
	Paused  bool   `json:"paused"`
	Changed bool   `json:"changed"`
}

// String returns the result as a sentence.
func (d PauseDocument) String() string {
	switch {
	case d.Paused && d.Changed:
		return fmt.Sprintf("%q is paused: consumers finish their current tasks, and take no more.\n", d.Queue)
	case d.Paused:
		return fmt.Sprintf("%q was already paused.\n", d.Queue)
	case d.Changed:
		return fmt.Sprintf("%q is resumed.\n", d.Queue)
	}
	return fmt.Sprintf("%q was not paused.\n", d.Queue)
}
