package taskqueue_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// This test uses the low-level Queue methods: three tasks are published, and two consumers of one group read one each. One
// task is acknowledged; the other is retried and then dead-lettered.
func TestQueue_DeliversPublishedTasksAndAcksRetriesOrDeadLettersThem(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q := newQueue(t, c)
	testkit.Must(t, c.XGroupCreateMkStream(t.Context(), "tasks", "workers", "$").Err())
	before := time.Now().Add(-time.Second)
	for n := range 3 {
		_, err := q.Publish(t.Context(), "tasks", "task "+strconv.Itoa(n))
		testkit.Must(t, err)
	}
	if n := c.XLen(t.Context(), "tasks").Val(); n != 3 {
		t.Fatalf("XLEN is %d after three publishes", n)
	}
	first := consume(t, q, "one")
	second := consume(t, q, "two")
	if first.ID == second.ID || first.Payload() != "task 0" || second.Payload() != "task 1" {
		t.Errorf("two consumers got %+v and %+v, want tasks 0 and 1", first, second)
	}
	if first.RetryCount() != 0 || first.Fields["retry_count"] != "0" {
		t.Errorf("retry_count is %q, want 0", first.Fields["retry_count"])
	}
	if at := first.Published(); at.Before(before) || at.After(time.Now()) {
		t.Errorf("timestamp is %q, want the current Unix time in seconds", first.Fields["timestamp"])
	}
	for _, want := range []int64{1, 0} {
		if n, err := q.Ack(t.Context(), "tasks", "workers", first.ID); n != want || err != nil {
			t.Errorf("Ack = %d, %v; want %d", n, err, want)
		}
	}
	r := taskqueue.RetryArgs{Stream: "tasks", ID: second.ID, Payload: second.Payload(), RetryStream: "retry", DeadStream: "dead", MaxRetries: 3}
	retry(t, q, r, false)
	if n := c.XLen(t.Context(), "retry").Val(); n != 1 {
		t.Errorf("the retry stream has %d entries, want 1", n)
	}
	if got := c.XRange(t.Context(), "retry", "-", "+").Val()[0].Values; got["retry_count"] != "1" || got["payload"] != "task 1" {
		t.Errorf("the retry stream has %v, want task 1 with retry_count 1", got)
	}
	r.RetryCount = 3
	for _, want := range []int64{1, 2} { // a repeated Retry adds another entry
		retry(t, q, r, true)
		if n := c.XLen(t.Context(), "dead").Val(); n != want {
			t.Errorf("the dead stream has %d entries, want %d", n, want)
		}
	}
}

func consume(t *testing.T, q *taskqueue.Queue, consumer string) taskqueue.Entry {
	t.Helper()
	return consumeOne(t, q, taskqueue.ConsumeArgs{Stream: "tasks", Group: "workers", Consumer: consumer, Count: 1})
}

func retry(t *testing.T, q *taskqueue.Queue, r taskqueue.RetryArgs, wantDead bool) {
	t.Helper()
	if _, dead, err := q.Retry(t.Context(), r); dead != wantDead || err != nil {
		t.Errorf("Retry of %d of %d: dead %v, %v; want %v", r.RetryCount, r.MaxRetries, dead, err, wantDead)
	}
}

// Consume waits for a task for the given time, and creates a missing group.
func TestConsume_BlocksUntilTaskOrTimeout(t *testing.T) {
	t.Parallel()
	q := newQueue(t, newClient(t))
	ask := taskqueue.ConsumeArgs{Stream: "tasks", Group: "workers", Consumer: "one", Count: 10, Block: 20 * time.Millisecond}
	began := time.Now()
	if entries, err := q.Consume(t.Context(), ask); entries != nil || err != nil || time.Since(began) < ask.Block {
		t.Errorf("Consume of nothing = %v, %v after %v; want nil after %v", entries, err, time.Since(began), ask.Block)
	}
	got := make(chan []taskqueue.Entry)
	ask.Block = time.Minute
	go func() {
		entries, _ := q.Consume(t.Context(), ask)
		got <- entries
	}()
	_, err := q.Publish(t.Context(), "tasks", "p")
	testkit.Must(t, err)
	if entries := receive(t, got); len(entries) != 1 || entries[0].Payload() != "p" {
		t.Errorf("Consume = %v, want the task that was published meanwhile", entries)
	}
}

// Canceling a blocked Consume also ends its read on the server, so that a task published later goes to another consumer.
func TestConsume_CancellationUnblocksReadOnServer(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q := newQueue(t, c)
	ask := taskqueue.ConsumeArgs{Stream: "tasks", Group: "workers", Consumer: "one", Count: 1, Block: time.Minute}
	ctx, leave := context.WithCancel(t.Context())
	left := make(chan error)
	go func() {
		_, err := q.Consume(ctx, ask)
		left <- err
	}()
	awaitBlocked(t, c, 1)
	leave()
	if err := receive(t, left); !errors.Is(err, context.Canceled) {
		t.Errorf("Consume() = %v, want context.Canceled", err)
	}
	if !strings.Contains(c.Info(t.Context(), "commandstats").Val(), "client|unblock") {
		t.Error("the server received no CLIENT UNBLOCK")
	}
	_, err := q.Publish(t.Context(), "tasks", "p")
	testkit.Must(t, err)
	ask.Consumer = "two"
	if entries, err := q.Consume(t.Context(), ask); err != nil || len(entries) != 1 {
		t.Errorf("the next Consume() = %v, %v; want the task", entries, err)
	}
}
