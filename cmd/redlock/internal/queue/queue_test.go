package queue

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

var noon = time.Date(2026, 12, 20, 12, 0, 0, 0, time.UTC)

func TestQueueOutput_TextAndJSONMatchGoldenFile(t *testing.T) {
	mail := queueDocument{
		Queue: "mail", Paused: true, Waiting: new(int64(120)), Running: 2, Delayed: 1, Dead: 1,
		Oldest: noon.Add(-12 * time.Minute), NextDue: noon.Add(3 * time.Second), now: noon,
	}
	fields := map[string]string{"payload": "{\"to\":\n\"\x1b[2J\"}", "timestamp": "1797681600", "h:cron": "digest", "reason": "skip"}
	info := taskqueue.TaskInfo{
		ID: "1-0", Payload: fields["payload"], Retries: 3, Fields: fields, Added: noon.Add(-time.Minute),
		Consumer: "web\x1b", Group: "workers", Deliveries: 1, Idle: 2 * time.Second,
	}
	task := newTaskDocument(info)
	letter := newLetterDocument(taskqueue.DeadLetter{
		ID: "2-0", Task: "1-0", Reason: "skip", Err: strings.Repeat("no ", 20), Payload: fields["payload"], DeadLettered: noon.Add(-3 * time.Hour), Fields: fields,
	})
	var said strings.Builder
	for _, d := range []fmt.Stringer{
		QueuesDocument{emptyText: "there are none"},
		QueuesDocument{Queues: []queueDocument{{Queue: "a\nb", now: noon}, mail}},
		TasksDocument{queueDocument: mail, Tasks: []taskDocument{task}},
		StatsDocument{queueDocument: mail, Groups: []groupDocument{
			{Group: "workers", Waiting: new(int64(120)), Running: 2, Consumers: []consumerDocument{{"web-1", 2, cli.Millis(time.Second)}}},
		}},
		StatsDocument{queueDocument: queueDocument{Queue: "new", Waiting: new(int64(1)), now: noon}},
		DeadDocument{Queue: "mail", Total: 2, Dead: []letterDocument{letter}, now: noon},
		DeadDocument{Queue: "mail"},
		DeadDocument{Queue: "mail", Total: 2},
		FoundDocument{Tasks: []taskDocument{task}, Dead: []letterDocument{letter}, now: noon},
	} {
		fmt.Fprintf(&said, "# %T\n", d)
		testkit.Must(t, errors.Join(cli.JSONFlag{}.Print(&said, d), cli.WriteJSONLine(&said, d)))
	}
	doctest.Golden(t, "testdata/golden/queue.txt", said.String())
}

func TestRoughDuration_TruncatesToOneUnit(t *testing.T) {
	for want, d := range map[string]time.Duration{
		"0s": -time.Second, "1s": 1999 * time.Millisecond, "119s": 2*time.Minute - 1, "2m": 2 * time.Minute, "119m": 2*time.Hour - 1,
		"47h": 48*time.Hour - 1, "2d": 71 * time.Hour, "400d": 400 * 24 * time.Hour,
	} {
		if got := roughDuration(d); got != want {
			t.Errorf("roughDuration(%v) = %s, want %s", d, got, want)
		}
	}
}

// Redis sometimes does not report how many tasks a consumer group has not read yet. If the queue has one group, the number
// of waiting tasks can be calculated from the stream's length. If it has several groups, each of which gets every task, that
// calculation is not possible, and the number is shown as unknown.
func TestQueueDocument_DerivesMissingWaitingCountOnlyForSingleGroup(t *testing.T) {
	one := taskqueue.GroupStats{Name: "one", Pending: 2, Unread: -1}
	two := taskqueue.GroupStats{Name: "two", Unread: 7}
	for name, tc := range map[string]struct {
		groups []taskqueue.GroupStats
		want   string
	}{
		"no group yet":                 {nil, "9"},
		"a single group":               {[]taskqueue.GroupStats{one}, "7"},
		"groups with known counts":     {[]taskqueue.GroupStats{two, two}, "14"},
		"one of two counts is unknown": {[]taskqueue.GroupStats{one, two}, "?"},
	} {
		d := newQueueDocument("q", taskqueue.Stats{Entries: 9, Groups: tc.groups}, noon)
		if got := orUnknown(d.Waiting); got != tc.want {
			t.Errorf("%s: Waiting = %s, want %s", name, got, tc.want)
		}
	}
}
