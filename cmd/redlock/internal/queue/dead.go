package queue

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

type deadCommand struct {
	Limit  int64  `default:"20" help:"Maximum number of dead letters to list, up to 1000."`
	Before string `placeholder:"ID" help:"List only dead letters older than this one, to get the next page."`
	Reason string `help:"List only dead letters with this reason."`
	cli.WatchFlag
	Queue string `arg:"" help:"Name of the queue."`
}

// Validate returns an error if the value of a flag is out of range.
func (c deadCommand) Validate() error { return checkLimit(c.Limit) }

// Run lists the dead letters.
func (c deadCommand) Run(env *cli.Env, q *Command) error {
	return q.inspect(env.Ctx, c.Queue, func(i inspectedQueue) error {
		return q.PrintOrWatch(env, c.Watch, cli.WatchInterval, func(ctx context.Context) (fmt.Stringer, error) { return c.read(ctx, i) })
	})
}

// A DeadDocument is the output of redlock queue dead --json.
type DeadDocument struct {
	Queue string           `json:"queue"`
	Total int64            `json:"total"`
	Dead  []letterDocument `json:"dead"`

	now time.Time
}

// A letterDocument describes one dead letter.
type letterDocument struct {
	ID           string    `json:"id"`
	Task         string    `json:"task,omitempty"`
	Reason       string    `json:"reason,omitempty"`
	Error        string    `json:"error,omitempty"`
	Retries      int       `json:"retries"`
	Deliveries   int       `json:"deliveries"`
	DeadLettered time.Time `json:"dead_lettered,omitzero"`
	payloadDocument
}

func newLetterDocument(l taskqueue.DeadLetter) letterDocument {
	return letterDocument{
		ID: l.ID, Task: l.Task, Reason: l.Reason, Error: l.Err, Retries: l.Retries, Deliveries: l.Deliveries,
		DeadLettered: l.DeadLettered.UTC(), payloadDocument: newPayloadDocument(l.Payload, l.Fields),
	}
}

// read returns the newest dead letters that match --reason and --before, up to --limit.
func (c deadCommand) read(ctx context.Context, i inspectedQueue) (fmt.Stringer, error) {
	stats, err := i.Stats(ctx)
	if err != nil {
		return nil, err
	}
	d := DeadDocument{Queue: c.Queue, Total: stats.Dead, Dead: []letterDocument{}, now: i.now(ctx)}
	page := c.Limit
	if c.Reason != "" {
		page = max(page, 100) // read larger pages, since the filter may drop most entries
	}
	for before := c.Before; ; {
		letters, err := i.NewestDead(ctx, before, page)
		if err != nil || len(letters) == 0 {
			return d, err
		}
		for _, letter := range letters {
			before = letter.ID
			if c.Reason == "" || letter.Reason == c.Reason {
				d.Dead = append(d.Dead, newLetterDocument(letter))
			}
			if len(d.Dead) == int(c.Limit) {
				return d, nil
			}
		}
	}
}

// String returns a table.
func (d DeadDocument) String() string {
	text := fmt.Sprintf("%q has %s.", d.Queue, cli.Plural(int(d.Total), "dead letter"))
	switch {
	case d.Total == 0:
		return text + "\n"
	case len(d.Dead) == 0:
		return text + " None matches --reason and --before.\n"
	case len(d.Dead) < int(d.Total):
		text += fmt.Sprintf(" Listed: %d, the newest first.", len(d.Dead))
	}
	t := cli.Table{{"ID", "TASK", "WHEN", "REASON", "RETRIES", "ERROR", "KIND", "PAYLOAD"}}
	for _, l := range d.Dead {
		t = append(t, []string{
			l.ID, cli.Printable(l.Task), ago(d.now, l.DeadLettered), abbreviate(l.Reason, errorWidth), strconv.Itoa(l.Retries),
			abbreviate(l.Error, errorWidth), abbreviate(l.Fields["kind"], kindWidth), abbreviate(l.text, payloadWidth),
		})
	}
	return text + "\n\n" + t.WithoutEmptyColumns().String()
}
