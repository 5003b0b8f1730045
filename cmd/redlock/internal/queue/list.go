package queue

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

type listCommand struct {
	Limit int64 `default:"10" help:"Maximum number of tasks to list per state, up to 1000."`
	cli.WatchFlag
	Queue string `arg:"" optional:"" help:"Name of the queue. Without it, all queues are listed."`
}

// Validate returns an error if the value of a flag is out of range.
func (c listCommand) Validate() error { return checkLimit(c.Limit) }

func checkLimit(limit int64) error {
	return cli.ErrorIf(limit < 1 || limit > taskqueue.MaxCount, "--limit %d must be between 1 and %d", limit, taskqueue.MaxCount)
}

// Run lists the queues, or the tasks of one.
func (c listCommand) Run(env *cli.Env, q *Command) error {
	if c.Queue == "" {
		return q.withServer(func(s queueServer) error { return q.PrintOrWatch(env, c.Watch, cli.WatchInterval, s.queues) })
	}
	return q.inspect(env.Ctx, c.Queue, func(i inspectedQueue) error {
		return q.PrintOrWatch(env, c.Watch, cli.WatchInterval, func(ctx context.Context) (fmt.Stringer, error) { return i.tasks(ctx, c.Limit) })
	})
}

// A queueDocument holds the task counts of one queue.
type queueDocument struct {
	Queue  string `json:"queue"`
	Paused bool   `json:"paused"`
	// Waiting is the number of waiting tasks, or nil if the server cannot determine it. Every consumer group receives every
	// task, so with several groups Waiting and Running are sums over all groups.
	Waiting *int64    `json:"waiting,omitempty"`
	InTurn  int64     `json:"in_turn,omitempty"`
	Running int64     `json:"running"`
	Delayed int64     `json:"delayed"`
	Dead    int64     `json:"dead"`
	Oldest  time.Time `json:"oldest,omitzero"`
	NextDue time.Time `json:"next_due,omitzero"`

	now time.Time
}

func newQueueDocument(queue string, s taskqueue.Stats, now time.Time) queueDocument {
	d := queueDocument{
		Queue: queue, Paused: s.Paused, InTurn: s.InTurn, Delayed: s.Delayed, Dead: s.Dead,
		Oldest: s.Oldest.UTC(), NextDue: s.NextDue.UTC(), now: now,
	}
	waiting := s.InTurn
	known := true
	for _, g := range s.Groups {
		d.Running += g.Pending
		w := waitingFor(g, s)
		known = known && w != nil
		if known {
			waiting += *w
		}
	}
	if len(s.Groups) == 0 {
		waiting += s.Entries
	}
	if known {
		d.Waiting = &waiting
	}
	return d
}

// waitingFor returns the number of tasks that wait for group g, or nil if that is unknown. If the server does not report the
// number and there is only one group, the number is derived from the stream's length, since finished tasks are deleted at
// once.
func waitingFor(g taskqueue.GroupStats, s taskqueue.Stats) *int64 {
	n := g.Unread
	switch {
	case n >= 0:
	case len(s.Groups) > 1:
		return nil
	default:
		n = max(s.Entries-g.Pending, 0)
	}
	return &n
}

// orUnknown formats *n, or returns "?" if n is nil.
func orUnknown(n *int64) string {
	if n == nil {
		return "?"
	}
	return strconv.FormatInt(*n, 10)
}

// summary returns the task counts as a sentence.
func (d queueDocument) summary() string {
	text := fmt.Sprintf("%q has %s waiting, %d running and %d delayed tasks, and %s.\n",
		d.Queue, orUnknown(d.Waiting), d.Running, d.Delayed, cli.Plural(int(d.Dead), "dead letter"))
	if d.Paused {
		text += "It is paused: consumers take no tasks until you resume it.\n"
	}
	return text
}

// A QueuesDocument is the output of redlock queue list --json without a queue name.
type QueuesDocument struct {
	Queues []queueDocument `json:"queues"`

	// emptyText is printed instead of the table if there are no queues.
	emptyText string
}

// queues returns the task counts of all queues.
func (s queueServer) queues(ctx context.Context) (fmt.Stringer, error) {
	names, err := taskqueue.Queues(ctx, s.Client, taskqueue.WithPrefix(s.prefix))
	if err != nil {
		return nil, err
	}
	d := QueuesDocument{Queues: []queueDocument{}, emptyText: s.noQueuesText()}
	for _, name := range names {
		i, err := taskqueue.NewInspector(s.Client, name, taskqueue.WithPrefix(s.prefix))
		if err != nil {
			return nil, err
		}
		stats, err := i.Stats(ctx)
		if err != nil {
			return nil, err
		}
		d.Queues = append(d.Queues, newQueueDocument(name, stats, s.now(ctx)))
	}
	return d, nil
}

// String returns a table.
func (d QueuesDocument) String() string {
	if len(d.Queues) == 0 {
		return d.emptyText + "\n"
	}
	t := cli.Table{{"QUEUE", "WAITING", "RUNNING", "DELAYED", "DEAD", "OLDEST", "STATE"}}
	for _, q := range d.Queues {
		state := ""
		if q.Paused {
			state = "paused"
		}
		t = append(t, []string{
			cli.Printable(q.Queue), orUnknown(q.Waiting), strconv.FormatInt(q.Running, 10), strconv.FormatInt(q.Delayed, 10),
			strconv.FormatInt(q.Dead, 10), ago(q.now, q.Oldest), state,
		})
	}
	return t.String()
}

// A TasksDocument is the output of redlock queue list --json for one queue.
type TasksDocument struct {
	queueDocument
	Tasks []taskDocument `json:"tasks"`

	groups int
}

// A taskDocument describes one task.
type taskDocument struct {
	ID         string      `json:"id"`
	State      string      `json:"state"`
	Group      string      `json:"group,omitempty"`
	Consumer   string      `json:"consumer,omitempty"`
	Deliveries int         `json:"deliveries,omitempty"`
	Idle       *cli.Millis `json:"idle_ms,omitempty"`
	Retries    int         `json:"retries"`
	Added      time.Time   `json:"added,omitzero"`
	Due        time.Time   `json:"due,omitzero"`
	Cancelled  bool        `json:"cancelled,omitempty"`
	payloadDocument
}

func newTaskDocument(t taskqueue.TaskInfo) taskDocument {
	d := taskDocument{
		ID: t.ID, State: "waiting", Group: t.Group, Retries: t.Retries, Added: t.Added.UTC(), Due: t.Due.UTC(),
		Cancelled: t.Cancelled, payloadDocument: newPayloadDocument(t.Payload, t.Fields),
	}
	switch {
	case !t.Due.IsZero():
		d.State = "delayed"
	case t.Consumer != "":
		d.State, d.Consumer, d.Deliveries, d.Idle = "running", t.Consumer, t.Deliveries, new(cli.Millis(t.Idle))
	}
	return d
}

// tasks returns the tasks of a queue: those that run in any group, those that wait, and those that are delayed.
func (i inspectedQueue) tasks(ctx context.Context, limit int64) (fmt.Stringer, error) {
	stats, err := i.Stats(ctx)
	if err != nil {
		return nil, err
	}
	d := TasksDocument{queueDocument: newQueueDocument(i.name, stats, i.now(ctx)), Tasks: []taskDocument{}, groups: len(stats.Groups)}
	var groups []string
	for _, g := range stats.Groups {
		groups = append(groups, g.Name)
	}
	if len(groups) == 0 { // no consumer has created a group yet
		groups = []string{taskqueue.DefaultGroup}
	}
	for _, list := range []func(ctx context.Context, group string, count int64) ([]taskqueue.TaskInfo, error){i.Running, i.Waiting} {
		for _, group := range groups {
			tasks, err := list(ctx, group, limit)
			if err != nil {
				return nil, err
			}
			for _, t := range tasks {
				t.Group = group
				d.Tasks = append(d.Tasks, newTaskDocument(t))
			}
		}
	}
	delayed, err := i.Delayed(ctx, limit)
	for _, t := range delayed {
		d.Tasks = append(d.Tasks, newTaskDocument(t))
	}
	return d, err
}

// String returns the task counts and a table of the tasks.
func (d TasksDocument) String() string {
	text := d.summary()
	if len(d.Tasks) == 0 {
		return text
	}
	t := cli.Table{{"STATE", "TASK", "WHEN", "RETRIES", "CONSUMER", "LAST SEEN", "KIND", "PAYLOAD"}}
	for _, task := range d.Tasks {
		state, seen := task.State, ""
		if task.Cancelled {
			state = "cancelled, " + state
		}
		if d.groups > 1 && task.Group != "" {
			state += " in " + cli.Printable(task.Group)
		}
		if task.Idle != nil {
			seen = roughDuration(time.Duration(*task.Idle)) + " ago"
		}
		when := ago(d.now, task.Added) + due(d.now, task.Due)
		t = append(t, []string{
			state, cli.Printable(task.ID), when, strconv.Itoa(task.Retries), cli.Printable(task.Consumer), seen,
			abbreviate(task.Fields["kind"], kindWidth), abbreviate(task.text, payloadWidth),
		})
	}
	return text + "\n" + t.WithoutEmptyColumns().String()
}

// ago formats the time since then, such as "3m ago". It returns "" if then is zero.
func ago(now, then time.Time) string {
	if then.IsZero() {
		return ""
	}
	return roughDuration(now.Sub(then)) + " ago"
}

// due formats a due time relative to now, such as "due in 3m". It returns "" if at is zero.
func due(now, at time.Time) string {
	switch left := at.Sub(now); {
	case at.IsZero():
		return ""
	case left < 0:
		return "due " + roughDuration(-left) + " ago"
	default:
		return "due in " + roughDuration(left)
	}
}

// roughDuration formats d in the largest unit that fits into it at least twice: 119 seconds are "119s", and 120 are "2m".
func roughDuration(d time.Duration) string {
	d = max(d, 0)
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{24 * time.Hour, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if d >= 2*unit.length {
			return strconv.Itoa(int(d/unit.length)) + unit.name
		}
	}
	return strconv.Itoa(int(d/time.Second)) + "s"
}

const (
	// payloadWidth is how much of a payload a table shows.
	payloadWidth = 60
	// kindWidth is how much of a task's kind a table shows.
	kindWidth = 20
	// errorWidth is how much of an error a table shows.
	errorWidth = 40
)

// abbreviate truncates text to width characters, and quotes it if it has characters that could control a terminal.
func abbreviate(text string, width int) string {
	runes := 0
	for at := range text {
		if runes == width {
			return cli.Printable(text[:at]) + "…"
		}
		runes++
	}
	return cli.Printable(strings.TrimSuffix(text, "\n"))
}
