package miniredis_test

import (
	"errors"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// newQueue returns a client, a producer and an inspector for an empty queue with one consumer group, on a new miniredis.
func newQueue(t *testing.T) (*redis.Client, *taskqueue.Producer[string], *taskqueue.Inspector) {
	t.Helper()
	data := redis.NewClient(&redis.Options{Addr: miniredis.RunT(t).Addr()})
	t.Cleanup(func() { _ = data.Close() })
	producer, err := taskqueue.NewProducer[string](data, "mail")
	testkit.Must(t, err)
	inspector, err := taskqueue.NewInspector(data, "mail")
	testkit.Must(t, err)
	_, err = inspector.CreateGroup(t.Context(), taskqueue.DefaultGroup, taskqueue.AllTasks)
	testkit.Must(t, err)
	return data, producer, inspector
}

func TestQueue_CancelFreesUniqueKey(t *testing.T) {
	for name, opts := range map[string][]taskqueue.PublishOption{
		"Unique":             {taskqueue.Unique("k")},
		"UniqueUntilStarted": {taskqueue.UniqueUntilStarted("k")},
		"with OneAtATime":    {taskqueue.UniqueUntilStarted("k"), taskqueue.OneAtATime("k")},
		"with Delay":         {taskqueue.Unique("k"), taskqueue.Delay(time.Hour)},
	} {
		t.Run(name, func(t *testing.T) {
			_, producer, inspector := newQueue(t)
			first, err := producer.Publish(t.Context(), "first", opts...)
			testkit.Must(t, err)
			if r, err := producer.Publish(t.Context(), "second", opts...); err != nil || !r.Already || r.ID != first.ID {
				t.Errorf("the second Publish = %+v, %v; want it to be skipped because of %s", r, err, first.ID)
			}
			_, err = inspector.Stats(t.Context())
			testkit.Must(t, err)
			if result, err := inspector.Cancel(t.Context(), first.ID); err != nil || result != taskqueue.Cancelled {
				t.Errorf("Cancel = %v, %v; want %v", result, err, taskqueue.Cancelled)
			}
			if r, err := producer.Publish(t.Context(), "third", opts...); err != nil || r.Already {
				t.Errorf("Publish after Cancel = %+v, %v; want a new task", r, err)
			}
		})
	}
}

func TestQueue_CancelOfRunningTaskUnblocksNextTask(t *testing.T) {
	data, producer, inspector := newQueue(t)
	opts := []taskqueue.PublishOption{taskqueue.UniqueUntilStarted("k"), taskqueue.OneAtATime("k")}
	queue, err := taskqueue.NewQueue(data)
	testkit.Must(t, err)
	take := func(want string) taskqueue.Attempt {
		t.Helper()
		entries, err := queue.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: "tq:{mail}:tasks", Group: taskqueue.DefaultGroup, Consumer: "one", Count: 5})
		if err != nil || len(entries) != 1 || entries[0].Fields["task"] != want {
			t.Fatalf("Consume = %+v, %v; want only task %s", entries, err, want)
		}
		return entries[0].Attempt
	}
	first, err := producer.Publish(t.Context(), "first", opts...)
	testkit.Must(t, err)
	running := take(first.ID)
	second, err := producer.Publish(t.Context(), "second", opts...)
	if err != nil || second.Already {
		t.Fatalf("Publish during the run = %+v, %v; want a new task", second, err)
	}
	if result, err := inspector.Cancel(t.Context(), first.ID); err != nil || result != taskqueue.Interrupted {
		t.Errorf("Cancel = %v, %v; want %v", result, err, taskqueue.Interrupted)
	}
	if err := queue.Finish(t.Context(), running); !errors.Is(err, taskqueue.ErrCancelled) {
		t.Errorf("Finish of the canceled task = %v, want ErrCancelled", err)
	}
	testkit.Must(t, queue.Finish(t.Context(), take(second.ID)))
}
