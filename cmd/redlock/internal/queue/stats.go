package queue

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

type statsCommand struct {
	cli.WatchFlag
	Queue string `arg:"" help:"Name of the queue."`
}

// Run prints the statistics of the queue.
func (c statsCommand) Run(env *cli.Env, q *Command) error {
	return q.inspect(env.Ctx, c.Queue, func(i inspectedQueue) error { return q.PrintOrWatch(env, c.Watch, cli.WatchInterval, i.stats) })
}

// A StatsDocument is the output of redlock queue stats --json.
type StatsDocument struct {
	queueDocument
	Groups []groupDocument `json:"groups"`
}

type groupDocument struct {
	Group     string             `json:"group"`
	Waiting   *int64             `json:"waiting,omitempty"`
	Running   int64              `json:"running"`
	Consumers []consumerDocument `json:"consumers"`
}

type consumerDocument struct {
	Consumer string     `json:"consumer"`
	Running  int64      `json:"running"`
	Idle     cli.Millis `json:"idle_ms"`
}

func (i inspectedQueue) stats(ctx context.Context) (fmt.Stringer, error) {
	stats, err := i.Stats(ctx)
	if err != nil {
		return nil, err
	}
	d := StatsDocument{queueDocument: newQueueDocument(i.name, stats, i.now(ctx)), Groups: []groupDocument{}}
	for _, g := range stats.Groups {
		group := groupDocument{Group: g.Name, Waiting: waitingFor(g, stats), Running: g.Pending, Consumers: []consumerDocument{}}
		// With a single group, use the queue's total. The total includes tasks that wait for an earlier task with the same
		// ordering key; Stats does not attribute such tasks to a group.
		if len(stats.Groups) == 1 {
			group.Waiting = d.Waiting
		}
		consumers, err := i.Consumers(ctx, g.Name)
		if err != nil {
			return nil, err
		}
		for _, c := range consumers {
			group.Consumers = append(group.Consumers, consumerDocument{c.Name, c.Pending, cli.Millis(c.Idle)})
		}
		d.Groups = append(d.Groups, group)
	}
	return d, nil
}

// String returns the task counts, the oldest and the next due time, and a table of the consumers.
func (d StatsDocument) String() string {
	text := d.summary()
	if d.InTurn > 0 {
		text += fmt.Sprintf("Waiting for an earlier task with the same key: %d.\n", d.InTurn)
	}
	if !d.Oldest.IsZero() {
		text += "The oldest task became due " + ago(d.now, d.Oldest) + ".\n"
	}
	if !d.NextDue.IsZero() {
		text += "The first delayed task is " + due(d.now, d.NextDue) + ".\n"
	}
	t := cli.Table{{"GROUP", "WAITING", "RUNNING", "CONSUMER", "LAST SEEN"}}
	for _, g := range d.Groups {
		t = append(t, []string{cli.Printable(g.Group), orUnknown(g.Waiting), strconv.FormatInt(g.Running, 10), cli.Plural(len(g.Consumers), "consumer")})
		for _, c := range g.Consumers {
			t = append(t, []string{"", "", strconv.FormatInt(c.Running, 10), cli.Printable(c.Consumer), roughDuration(time.Duration(c.Idle)) + " ago"})
		}
	}
	if len(d.Groups) == 0 {
		return text + "No consumer has ever taken a task from it.\n"
	}
	return text + "\n" + t.String()
}
