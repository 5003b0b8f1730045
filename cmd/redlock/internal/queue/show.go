package queue

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

type showCommand struct {
	Queue string `arg:"" help:"Name of the queue."`
	ID    string `arg:"" name:"id" help:"ID of the task, as your program sees it in Task.ID, or of the dead letter."`
}

// Run prints the tasks and dead letters that have the ID.
func (c showCommand) Run(env *cli.Env, q *Command) error {
	return q.inspect(env.Ctx, c.Queue, func(i inspectedQueue) error {
		tasks, letters, err := i.Find(env.Ctx, c.ID)
		if err != nil {
			return err
		}
		if len(tasks)+len(letters) == 0 {
			return cli.ExitWith(cli.ExitFailed, fmt.Errorf("queue %q has no task or dead letter %q: completed tasks are deleted", c.Queue, c.ID))
		}
		d := FoundDocument{Queue: c.Queue, Tasks: []taskDocument{}, Dead: []letterDocument{}, now: i.now(env.Ctx)}
		for _, t := range tasks {
			d.Tasks = append(d.Tasks, newTaskDocument(t))
		}
		for _, l := range letters {
			d.Dead = append(d.Dead, newLetterDocument(l))
		}
		return q.Print(env.Stdout, d)
	})
}

// A FoundDocument is the output of redlock queue show --json.
type FoundDocument struct {
	Queue string           `json:"queue"`
	Tasks []taskDocument   `json:"tasks"`
	Dead  []letterDocument `json:"dead"`

	now time.Time
}

// String returns a paragraph for each task and dead letter, with the whole payload.
func (d FoundDocument) String() string {
	var found []string
	for _, t := range d.Tasks {
		rows := cli.Table{{"task", cli.Printable(t.ID)}, {"state", t.State}}
		if t.Consumer != "" {
			rows = append(rows, []string{"consumer", cli.Printable(t.Consumer) + ", seen " + roughDuration(time.Duration(*t.Idle)) + " ago"},
				[]string{"deliveries", strconv.Itoa(t.Deliveries)})
		}
		rows = append(rows, []string{"added", formatTime(d.now, t.Added)}, []string{"due", formatTime(d.now, t.Due)})
		found = append(found, t.describe(d.now, rows))
	}
	for _, l := range d.Dead {
		found = append(found, l.describe(d.now, cli.Table{
			{"dead letter", l.ID},
			{"task", cli.Printable(l.Task)},
			{"since", formatTime(d.now, l.DeadLettered)},
			{"reason", cli.Printable(l.Reason)},
			{"error", cli.Printable(l.Error)},
		}))
	}
	return strings.Join(found, "\n")
}

// formatTime formats at as an RFC 3339 time, followed by its distance from now. It returns "" if at is zero.
func formatTime(now, at time.Time) string {
	switch {
	case at.IsZero():
		return ""
	case at.After(now):
		return at.UTC().Format(time.RFC3339) + ", in " + roughDuration(at.Sub(now))
	}
	return at.UTC().Format(time.RFC3339) + ", " + ago(now, at)
}

// A payloadDocument has the payload of an entry and its other fields.
type payloadDocument struct {
	Payload *string           `json:"payload,omitempty"`
	Binary  []byte            `json:"payload_base64,omitempty"`
	Fields  map[string]string `json:"fields"`

	// text is the raw payload, whether or not it is valid UTF-8.
	text string
}

func newPayloadDocument(payload string, fields map[string]string) payloadDocument {
	d := payloadDocument{Fields: make(map[string]string), text: payload}
	if utf8.ValidString(payload) {
		d.Payload = &payload
	} else {
		d.Binary = []byte(payload)
	}
	for name, value := range fields {
		if name != "payload" {
			d.Fields[name] = value
		}
	}
	return d
}

// describe formats an entry: the non-empty rows, then the entry's other fields, then the whole payload. The payload is
// indented, so that none of its lines can be mistaken for redlock's own output.
func (d payloadDocument) describe(now time.Time, rows cli.Table) string {
	if at, err := strconv.ParseInt(d.Fields["timestamp"], 10, 64); err == nil {
		rows = append(rows, []string{"published", formatTime(now, time.Unix(at, 0))})
	}
	rows = slices.DeleteFunc(rows, func(row []string) bool { return row[1] == "" })
	for _, name := range slices.Sorted(maps.Keys(d.Fields)) {
		if !slices.Contains([]string{"task", "reason", "error", "timestamp"}, name) {
			rows = append(rows, []string{cli.Printable(name), cli.Printable(d.Fields[name])})
		}
	}
	var text strings.Builder
	text.WriteString(rows.String() + "payload\n")
	for line := range strings.Lines(d.text) {
		text.WriteString("    " + cli.Printable(strings.TrimSuffix(line, "\n")) + "\n")
	}
	return text.String()
}
