package taskqueue_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// The index is deleted while the first task of an ordering key is in each of its states. After the repair, the key's tasks must run
// one at a time and in order, and a uniqueness key must be taken again.
func TestRepair_RebuildsLostIndex(t *testing.T) {
	t.Parallel()
	const tasks = 4
	for _, state := range []string{"unread", "running", "delayed", "finished"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			c, ctx := newClient(t), t.Context()
			q, steps := newQueue(t, c), taskqueue.Steps{Client: c, Queue: queue}
			createGroups(t, c, taskqueue.DefaultGroup)
			for n := range tasks {
				publish(t, c, fmt.Sprint(n), taskqueue.OneAtATime("ada"), taskqueue.Unique(fmt.Sprint(n)))
			}
			delayMany(t, c, 2500, float64(time.Now().Add(time.Hour).UnixMilli())) // the rebuild finds a retry only in a later step
			var first taskqueue.Attempt
			if state != "unread" {
				first = takeOnlyTask(t, c).Attempt
			}
			if state == "delayed" {
				testkit.Must(t, steps.Later(ctx, 2*time.Hour, first))
			}
			testkit.Must(t, c.Del(ctx, turnsKey).Err())
			next, wantWaiting := 0, int64(tasks-1)
			if state == "finished" {
				testkit.Must(t, q.Finish(ctx, first))
				next, wantWaiting = 1, tasks-2
			}

			for _, want := range []bool{true, false} {
				if rebuilt, err := steps.Repair(ctx); rebuilt != want || err != nil {
					t.Fatalf("Repair() = %v, %v; want %v", rebuilt, err, want)
				}
			}
			if waiting := stats(t, c).InTurn; waiting != wantWaiting {
				t.Fatalf("%d tasks wait for their key, want %d", waiting, wantWaiting)
			}
			if again, err := producer(t, c).Publish(ctx, "again", taskqueue.Unique("2")); !again.Already || err != nil {
				t.Errorf("Publish() of a duplicate = %+v, %v; want it skipped", again, err)
			}
			switch state {
			case "running":
				testkit.Must(t, q.Finish(ctx, first))
				next = 1
			case "delayed":
				testkit.Must(t, c.ZAdd(ctx, delayedKey, redis.Z{Score: 1, Member: c.ZRange(ctx, delayedKey, -1, -1).Val()[0]}).Err())
				testkit.Must(t, steps.Promote(ctx))
			}
			for ; next < tasks; next++ {
				entry := takeOnlyTask(t, c)
				if want := strconv.Quote(fmt.Sprint(next)); entry.Payload() != want {
					t.Fatalf("the next task is %s, want %s", entry.Payload(), want)
				}
				testkit.Must(t, q.Finish(ctx, entry.Attempt))
			}
		})
	}
}

func TestConsumer_RunsOrderedTasksSoonAfterIndexIsLost(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		publishMany(t, c, 10, "task", taskqueue.OneAtATime("ada"))
		s.mini.Del(turnsKey)
		var l timeline
		began := time.Now()
		s.start(l.handler(between(0, 0)))
		if took := l.await(t, "task", 10)[9].Sub(began); took > 2*time.Second {
			t.Errorf("the last task started after %v, want at most 2s", took)
		}
	})
}
