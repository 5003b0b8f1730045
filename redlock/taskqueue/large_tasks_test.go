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

const megabyte = 1 << 20

// The size limit applies to the total of one Publish or PublishMany call, not only to each payload.
func TestPublish_RejectsCallOver512MiB(t *testing.T) {
	t.Parallel()
	p, err := taskqueue.NewProducer[string](newClient(t), queue, taskqueue.WithCodec(taskqueue.Raw[string]()))
	testkit.Must(t, err)
	large := strings.Repeat("x", taskqueue.MaxPayloadBytes)
	headers := make([]taskqueue.PublishOption, taskqueue.MaxHeaders)
	for i := range headers {
		headers[i] = taskqueue.Header(strconv.Itoa(i), large)
	}
	_, one := p.Publish(t.Context(), "", headers...)
	_, many := p.PublishMany(t.Context(), make([]string, 65), headers[0])
	for name, err := range map[string]error{"one task": one, "many tasks": many} {
		if err == nil || !strings.Contains(err.Error(), "over the 536870912 that one call may publish") {
			t.Errorf("publishing %s of more than 512 MiB = %v, want an error about the limit", name, err)
		}
	}
}

// Large tasks are moved and listed in several batches, and none is lost or truncated.
func TestLargeTasks_AreMovedAndListedCompletely(t *testing.T) {
	// Not parallel: the test keeps the processors busy, which could make other tests time out.
	client := newClient(t)
	p, err := taskqueue.NewProducer[string](client, queue, taskqueue.WithCodec(taskqueue.Raw[string]()))
	testkit.Must(t, err)
	i := inspector(t, client)
	const n = 20
	for range n {
		_, err := p.Publish(t.Context(), strings.Repeat("x", megabyte), taskqueue.Delay(time.Millisecond))
		testkit.Must(t, err)
	}
	if delayed, err := i.Delayed(t.Context(), n); len(delayed) != n || err != nil {
		t.Errorf("%d delayed tasks, %v; want %d", len(delayed), err, n)
	}
	stop := start(t, client, func(context.Context, taskqueue.Task[string]) error { return taskqueue.Skip(errors.New("large")) },
		taskqueue.WithCodec(taskqueue.Raw[string]()), taskqueue.WithConcurrency(n))
	testkit.Eventually(t, "all tasks are dead letters", func() bool { s, err := i.Stats(t.Context()); return err == nil && s.Dead == n })
	stop()
	letters, err := i.Dead(t.Context(), "", n+1)
	if len(letters) != n || err != nil || len(letters[n-1].Payload) != megabyte {
		t.Fatalf("%d dead letters, %v; want %d whole ones", len(letters), err, n)
	}
	ids := make([]string, n)
	for at, letter := range letters {
		ids[at] = letter.ID
	}
	if requeued, err := i.Requeue(t.Context(), ids...); requeued != n || err != nil {
		t.Errorf("%d requeued, %v; want %d", requeued, err, n)
	}
	if waiting, err := i.Waiting(t.Context(), "workers", n+1); len(waiting) != n || err != nil {
		t.Errorf("%d waiting tasks, %v; want %d", len(waiting), err, n)
	}
}
