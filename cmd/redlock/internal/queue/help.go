package queue

import (
	"maps"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// Describe returns the documentation of the command.
func (Command) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"export REDLOCK_DATA=10.0.0.9:6379",
			"redlock queue",
			"redlock queue stats --watch mail",
			"redlock queue dead mail",
			"redlock queue requeue mail --all",
		},
		About: `Works on the queues of package taskqueue. Without a command, it lists all queues. A dead letter is a task that
has failed and is no longer retried.`,
		Exits: []cli.Exit{
			{Code: "1", Meaning: "The queue, task or dead letter does not exist, or the data server failed."},
		},
	}
}

// merge combines descriptions of JSON fields.
func merge(all ...map[string]string) map[string]string {
	merged := make(map[string]string)
	for _, fields := range all {
		maps.Copy(merged, fields)
	}
	return merged
}

// The descriptions of the types that are part of several JSON documents.
var (
	countFields = map[string]string{
		"queue":    "Name of the queue.",
		"paused":   "Whether the queue is paused.",
		"waiting":  "Number of waiting tasks. It is left out if the server cannot tell.",
		"in_turn":  "Number of waiting tasks that wait for an earlier task with the same key.",
		"running":  "Number of running tasks.",
		"delayed":  "Number of delayed tasks.",
		"dead":     "Number of dead letters.",
		"oldest":   "When the oldest unfinished task became due. Retries do not reset this time.",
		"next_due": "When the next delayed task is due.",
	}
	taskFields = map[string]string{
		"tasks":              "The tasks.",
		"tasks[].id":         "ID of the task.",
		"tasks[].state":      `One of "running", "waiting" and "delayed".`,
		"tasks[].group":      "Consumer group.",
		"tasks[].consumer":   "Consumer that is running the task.",
		"tasks[].deliveries": "How often the task was delivered.",
		"tasks[].idle_ms":    "Time since the consumer's last heartbeat for the task.",
		"tasks[].retries":    "How often the task was retried.",
		"tasks[].added":      "When the task was added to the queue.",
		"tasks[].due":        "When a delayed task is due.",
		"tasks[].cancelled":  "Whether the task was canceled while its handler is still running. Its payload is then gone.",
	}
	letterFields = map[string]string{
		"dead":                 "The dead letters.",
		"dead[].id":            "ID of the dead letter.",
		"dead[].task":          "ID of the task.",
		"dead[].reason":        "Why the task is no longer retried.",
		"dead[].error":         "The task's last error.",
		"dead[].retries":       "How often the task was retried.",
		"dead[].deliveries":    "How often the task was delivered.",
		"dead[].dead_lettered": "When the task became a dead letter.",
	}
	payloadFields = map[string]string{
		".payload":        "The payload, if it is valid UTF-8.",
		".payload_base64": "The payload in base64, if it is not valid UTF-8.",
		".fields":         "The other fields of the entry, such as headers.",
	}
	handledFields = map[string]string{
		"queue":   "Name of the queue.",
		"action":  `Either "requeued" or "deleted".`,
		"count":   "Number of dead letters that were requeued or deleted.",
		"missing": "The given IDs that are not dead letters.",
	}
	pauseFields = map[string]string{
		"queue":   "Name of the queue.",
		"paused":  "Whether the queue is paused now.",
		"changed": "False if the queue already was in that state.",
	}
)

// queuesFields describes a QueuesDocument, which has the fields of countFields for each queue.
func queuesFields() map[string]string {
	fields := map[string]string{"queues": "All queues."}
	for name, text := range countFields {
		fields["."+name] = text
	}
	return fields
}

// Describe returns the documentation of the command.
func (listCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue list",
			"redlock queue list --limit 100 mail",
		},
		About: `Tasks are listed by state (running, waiting, delayed), the oldest or next due first. LAST SEEN is the time since
the consumer's last heartbeat for a running task. Consumers send one every third of the visibility timeout,
which is 30s by default.`,
		JSON: []cli.Output{
			{When: "Without QUEUE, the JSON document is:", Document: QueuesDocument{}, Fields: queuesFields()},
			{When: "With QUEUE, the JSON document is:", Document: TasksDocument{}, Fields: merge(countFields, taskFields, payloadFields)},
		},
	}
}

// Describe returns the documentation of the command.
func (statsCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue stats --watch mail",
			"redlock queue stats --json mail | jq .waiting",
		},
		About: `LAST SEEN is the time since the server last heard from a consumer. An idle consumer may be silent for a while.`,
		JSON: []cli.Output{
			{Document: StatsDocument{}, Fields: merge(countFields, groupFields)},
		},
	}
}

var groupFields = map[string]string{
	"groups":             "The consumer groups.",
	"groups[].group":     "Name of the group.",
	"groups[].waiting":   "Number of tasks that wait for the group.",
	"groups[].running":   "Number of tasks that the group is running.",
	"groups[].consumers": "The consumers of the group.",
	".consumer":          "Name of the consumer.",
	".running":           "Number of tasks that the consumer is running.",
	".idle_ms":           "Time since the server last heard from the consumer.",
}

// Describe returns the documentation of the command.
func (showCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue show mail 1797718661874-1",
			"redlock queue show --json mail 1797718661874-1 | jq -r '.dead[0].payload'",
		},
		About: `Finds a task that is waiting, running, delayed or dead. Completed tasks are deleted, so they cannot be shown.`,
		Exits: []cli.Exit{
			{Code: "1", Meaning: "No task or dead letter has the ID."},
		},
		JSON: []cli.Output{
			{Document: FoundDocument{}, Fields: merge(taskFields, letterFields, payloadFields, map[string]string{"queue": "Name of the queue."})},
		},
	}
}

// Describe returns the documentation of the command.
func (deadCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue dead mail",
			"redlock queue dead --reason decode --limit 100 mail",
		},
		About: `The newest dead letters come first. The reason is max_retries (the task failed too often), max_deliveries (its
consumer crashed each time), skip (the handler asked for no retry), decode (the payload cannot be decoded), or a
reason that your program set.`,
		JSON: []cli.Output{
			{Document: DeadDocument{}, Fields: merge(deadFields, letterFields, payloadFields)},
		},
	}
}

var deadFields = map[string]string{
	"queue": "Name of the queue.",
	"total": "Number of dead letters in the queue, whatever their reason.",
}

// Describe returns the documentation of the command.
func (requeueCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue requeue mail 1797718661874-0",
			"redlock queue requeue mail --reason decode",
			"redlock queue requeue mail --all",
		},
		About: `A requeued task keeps its ID, payload and headers, and starts again with no retries counted. If the command is
interrupted, run it again: no task is added twice.`,
		Details: `With --all or --reason, the command works in batches, so that it does not block other clients. It skips tasks
that fail again in the meantime.`,
		Exits: []cli.Exit{
			{Code: "1", Meaning: "An ID is not a dead letter, for example because it was already requeued."},
		},
		JSON: []cli.Output{
			{Document: HandledDocument{}, Fields: handledFields},
		},
	}
}

// Describe returns the documentation of the command.
func (purgeCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue purge mail 1797718661874-0",
			"redlock queue purge mail --reason skip",
			"redlock queue purge mail --all",
		},
		About: `Waiting, running and delayed tasks are not affected. If the command is interrupted, run it again.`,
		Exits: []cli.Exit{
			{Code: "1", Meaning: "An ID is not a dead letter, for example because it was already deleted."},
		},
		JSON: []cli.Output{
			{Document: HandledDocument{}, Fields: handledFields},
		},
	}
}

// Describe returns the documentation of the command.
func (cancelCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue cancel mail 1797718661874-1",
		},
		About: `A waiting or delayed task is deleted. A running task is interrupted: its context is canceled within a third of
the visibility timeout (30s by default), and it is not retried.`,
		Details: `The next task with the same OneAtATime key starts when the handler has returned. The task's Unique key is free
at once. Its Dedupe key stays taken until it expires.`,
		Exits: []cli.Exit{
			{Code: "1", Meaning: "The task has completed, or is a dead letter. Use redlock queue purge for dead letters."},
		},
		JSON: []cli.Output{
			{Document: CancelDocument{}, Fields: cancelFields},
		},
	}
}

var cancelFields = map[string]string{
	"queue":  "Name of the queue.",
	"id":     "ID of the task.",
	"result": `Either "cancelled" (the task was deleted) or "interrupted" (it was running).`,
}

// Describe returns the documentation of the command.
func (pauseCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue pause mail",
		},
		About: `Consumers finish their current tasks, and take no more until you run redlock queue resume. They notice the pause
within 6 seconds, or 1.2 times the interval of WithReclaim. Programs can still publish tasks.`,
		JSON: []cli.Output{
			{Document: PauseDocument{}, Fields: pauseFields},
		},
	}
}

// Describe returns the documentation of the command.
func (resumeCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock queue resume mail",
		},
		About: `Consumers notice the change within 6 seconds, or 1.2 times the interval of WithReclaim.`,
		JSON: []cli.Output{
			{Document: PauseDocument{}, Fields: pauseFields},
		},
	}
}
