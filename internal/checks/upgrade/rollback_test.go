package main

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// releaseWithoutOrder is the last release that lacks taskqueue.OneAtATime.
const releaseWithoutOrder = "bd20a5018c0d"

// Tasks are blocked behind an earlier task with the same ordering key. That earlier task is waiting for a retry, or its
// consumer has died. After a rollback to a release without OneAtATime, the old consumer must still run all of these tasks.
// After upgrading again, a new task with the same key must not wait for the tasks that have already run.
func TestOneAtATime_BlockedTasksRunAfterRollbackToReleaseWithoutOrdering(t *testing.T) {
	at := newServers(t, quorumtest.LockNodes(t, 3), releasedUser).addresses
	released, present := start(t, "released", releasedClient(t, releaseWithoutOrder, "ordered.go"), nil, at), startPresent(t, at)
	const queue = "turns"
	producer, err := taskqueue.NewProducer[string](connect(t, at.Data[len("redis://"):]), queue)
	if err != nil {
		t.Fatal(err)
	}
	var published []string
	publish := func(customer, payload string) {
		receipt, err := producer.Publish(t.Context(), payload, taskqueue.OneAtATime(customer))
		if err != nil {
			t.Fatal(err)
		}
		published = append(published, receipt.ID)
	}
	publish("dropped", "first")
	call[Task](present, "Tasks.Drop", queue) // it also creates the group
	publish("failing", Fails)
	call[[]Task](present, "Tasks.Work", Work{queue, 1, time.Minute})
	for n := range 5 {
		publish("dropped", fmt.Sprint("task ", n))
		publish("failing", fmt.Sprint("task ", n))
	}
	ids := func(tasks []Task) (ids []string) {
		for _, task := range tasks {
			ids = append(ids, task.ID)
		}
		slices.Sort(ids)
		return ids
	}
	slices.Sort(published)
	if found := ids(call[[]Task](released, "Tasks.Work", Work{queue, len(published), time.Second})); !slices.Equal(found, published) {
		t.Errorf("the released consumer ran\n%q, want\n%q", found, published)
	}
	published = nil
	publish("dropped", "again")
	publish("failing", "again")
	slices.Sort(published)
	if found := ids(call[[]Task](present, "Tasks.Work", Work{queue, len(published), time.Second})); !slices.Equal(found, published) {
		t.Errorf("the present consumer ran %q, want %q", found, published)
	}
}
