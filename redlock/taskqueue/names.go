package taskqueue

import (
	"errors"
	"fmt"
	"strings"
)

// names are the keys of a queue. They share a hash tag, so a Cluster keeps them in one slot.
type names struct {
	tasks, dead, delayed, fence, cron, schedules, paused, dedupe string

	// mover holds the ID of the Consumer that moves delayed tasks.
	mover string
	// search is the prefix of the keys that exist until the next search for tasks of dead consumers is due.
	search string
	// permits is the prefix of the keys, one per group, that list consumers with a reserved permit; see take.lua.
	permits string
	// processes is the prefix of the keys that record which process uses a consumer name.
	processes string
}

func namesOf(prefix, queue string) names {
	base := prefix + "{" + queue + "}:"
	return names{
		tasks: base + "tasks", dead: base + "dead", delayed: base + "delayed", fence: base + "fence",
		cron: base + "cron", schedules: base + "schedules", paused: base + "paused", dedupe: base + "dedupe:",
		mover: base + "mover", search: base + "search:", permits: base + "permits:", processes: base + "process:",
	}
}

func checkQueueName(queue string) error {
	switch {
	case queue == "":
		return errors.New("the name of the queue is empty")
	case len(queue) > MaxQueueBytes:
		return fmt.Errorf("queue %.32q... of %d bytes is over %d", queue, len(queue), MaxQueueBytes)
	case strings.ContainsAny(queue, "{}"):
		return fmt.Errorf("queue %q has a brace, which would change the Redis Cluster hash tag", queue)
	}
	return nil
}

func checkPrefix(prefix string) error {
	switch {
	case len(prefix) > MaxPrefixBytes:
		return fmt.Errorf("prefix %.32q... of %d bytes is over %d", prefix, len(prefix), MaxPrefixBytes)
	case strings.ContainsAny(prefix, "{}"):
		return fmt.Errorf("prefix %q has a brace, which would change the Redis Cluster hash tag", prefix)
	}
	return nil
}
