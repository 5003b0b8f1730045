package taskqueue_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// unconnectedClient returns a client without a server, for tests that send nothing.
func unconnectedClient(t *testing.T) *redis.Client {
	return client(t, &redis.Options{Addr: "127.0.0.1:1"})
}

// An invalid call returns one single-line ConfigError that lists every invalid argument and option.
func TestValidation_ReportsAllInvalidArgumentsInOneError(t *testing.T) {
	c := unconnectedClient(t)
	q := newQueue(t, c)
	p := producer(t, c)
	handler := doNothing
	attempt := taskqueue.Attempt{Stream: "s", Group: "g", Consumer: "c", ID: "1-1", Deliveries: 1}
	ctx := t.Context()
	var none context.Context
	tests := map[string]struct {
		do   func() error
		want []string
	}{
		"a queue without a client": {func() error { _, err := taskqueue.NewQueue((*redis.Client)(nil)); return err }, []string{"the client is nil"}},
		"a publish": {func() error {
			_, err := q.Publish(none, "", strings.Repeat("x", taskqueue.MaxPayloadBytes+1))
			return err
		}, []string{"ctx is nil", "the stream is empty", "payload of 8388609 bytes is over"}},
		"a read": {func() error {
			_, err := q.Consume(ctx, taskqueue.ConsumeArgs{Stream: strings.Repeat("x", 1025), Count: 1001, Block: -1})
			return err
		}, []string{"of 1025 bytes is over 1024", "the group is empty", "the consumer is empty", "count 1001 is not in", "block -1ns is negative"}},
		"an acknowledgement":             {func() error { _, err := q.Ack(ctx, "s", "g", "x"); return err }, []string{`id "x" is not of the form`}},
		"an acknowledgement without IDs": {func() error { _, err := q.Ack(ctx, "s", "g"); return err }, []string{"no IDs were given"}},
		"a retry": {
			func() error { _, _, err := q.Retry(ctx, taskqueue.RetryArgs{ID: "1-x", RetryCount: -1}); return err },
			[]string{"the stream is empty", "the retry stream is empty", "the dead stream is empty", `id "1-x"`, "retry count -1"},
		},
		"an attempt": {
			func() error { return q.Finish(ctx, taskqueue.Attempt{}) },
			[]string{"the stream is empty", "the group is empty", "the consumer is empty", `id ""`, "delivery count 0"},
		},
		"an extension": {func() error { return q.Extend(none, attempt) }, []string{"ctx is nil"}},
		"a release":    {func() error { return q.Release(none, attempt) }, []string{"ctx is nil"}},
		"a failure": {
			func() error { _, err := q.Fail(ctx, attempt, taskqueue.Failure{Delay: -1, MaxRetries: -1}); return err },
			[]string{"delay -1ns is under 0s", "maximum number of retries -1", "the key of delayed tasks is empty"},
		},
		"a reclaim": {
			func() error { _, err := q.Reclaim(ctx, taskqueue.ReclaimArgs{}); return err },
			[]string{"visibility timeout 0s is under 1ms", "count 0", "maximum number of deliveries 0", "the dead stream is empty"},
		},
		"a producer": {
			func() error { _, err := taskqueue.NewProducer[string](nil, "{", taskqueue.WithPrefix("}")); return err },
			[]string{"the client is nil", `queue "{" has a brace`, `prefix "}" has a brace`},
		},
		"a codec of another type": {func() error {
			_, err := taskqueue.NewProducer[string](c, "q", taskqueue.WithCodec(taskqueue.JSON[int]()))
			return err
		}, []string{"is not for tasks of type string"}},
		"a task": {func() error {
			_, err := p.Publish(ctx, "p", taskqueue.Delay(taskqueue.MaxTime+1), taskqueue.Dedupe("", 0), taskqueue.MaxRetries(-2), taskqueue.Header("", "v"))
			return err
		}, []string{"delay 87600h0m0.000000001s is over", "the deduplication key is empty", "deduplication TTL 0s", "maximum number of retries -2", "the header is empty"}},
		"many tasks": {func() error {
			_, err := p.PublishMany(ctx, make([]string, 1001), taskqueue.Delay(1))
			return err
		}, []string{"number of tasks 1001", "cannot be delayed or have a deduplication key"}},
		"a consumer": {func() error {
			_, err := taskqueue.NewConsumer[string](c, "", nil, taskqueue.WithConcurrency(0), taskqueue.WithPrefetch(-1), taskqueue.WithGroup(""),
				taskqueue.WithName(""), taskqueue.WithVisibility(1), taskqueue.WithReclaim(1), taskqueue.WithTaskTimeout(-1), taskqueue.WithGrace(-1),
				taskqueue.WithMaxRetries(-1), taskqueue.WithMaxDeliveries(0), taskqueue.WithBackoff(2, 1))
			return err
		}, []string{
			"the name of the queue is empty", "the handler is nil", "concurrency 0", "prefetch -1", "the group is empty", "the name of the consumer is empty",
			"visibility timeout 1ns", "reclaim interval 1ns", "timeout -1ns", "grace period -1ns", "maximum number of retries -1", "maximum number of deliveries 0", "maximum backoff 1ns",
		}},
		"the kinds of a consumer": {func() error {
			_, err := taskqueue.NewConsumer(c, "q", handler, taskqueue.HandleKind("", handler), taskqueue.HandleKind[int]("fax", nil),
				taskqueue.HandleKind(strings.Repeat("x", 1025), handler), taskqueue.WithCodec(taskqueue.JSON[bool]()))
			return err
		}, []string{
			`there are two handlers for kind ""`, `kind "fax": the handler is nil`, "of 1025 bytes is over 1024",
			"is not for tasks of type string or int",
		}},
		"the kind of a producer": {func() error {
			_, err := taskqueue.NewProducer[string](c, "q", taskqueue.WithKind(strings.Repeat("x", 1025)))
			return err
		}, []string{"of 1025 bytes is over 1024"}},
		"a run": {func() error {
			consumer, err := taskqueue.NewConsumer(c, "q", handler)
			testkit.Must(t, err)
			return consumer.Run(none)
		}, []string{"ctx is nil"}},
		"a maintainer": {func() error {
			_, err := taskqueue.NewMaintainer(c, "q", nil, taskqueue.WithTick(1), taskqueue.WithHousekeeping(1), taskqueue.WithCatchUp(-1),
				taskqueue.WithRetention(-1, -1), taskqueue.WithCron[string]("", nil, nil), taskqueue.WithCron[string]("", nil, nil),
				taskqueue.WithCron("unset", taskqueue.Every(0), func(time.Time) string { return "" }),
				taskqueue.WithCronKind("fax", "daily"))
			return err
		}, []string{
			"tick 1ns", "housekeeping interval 1ns", "ticks to catch up -1", "retention -1ns", "retained dead letters -1",
			"the name of the schedule is empty", "the schedule is nil", "the task function of a schedule is nil", `two schedules have the name ""`, "interval 0s is under 1ms",
			`kind "daily" is for schedule "fax", which does not exist`,
		}},
		"a maintainer without elector": {func() error { return maintainer(t, c).Run(ctx) }, []string{"the elector is nil"}},
		"a term without token":         {func() error { return maintainer(t, c).Lead(ctx, leader.Term{}) }, []string{"the term has no fencing token"}},
		"dead letters":                 {func() error { _, err := inspector(t, c).Dead(ctx, "x", 0); return err }, []string{`id "x"`, "count 0"}},
		"requeue":                      {func() error { _, err := inspector(t, c).Requeue(ctx, "x"); return err }, []string{`id "x"`}},
		"stats":                        {func() error { _, err := inspector(t, c).Stats(none); return err }, []string{"ctx is nil"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			err := tc.do()
			if _, ok := errors.AsType[*taskqueue.ConfigError](err); !ok {
				t.Fatalf("error %v, want a *ConfigError", err)
			}
			for _, want := range tc.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("error %q does not say %q", err, want)
				}
			}
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("error %q has several lines", err)
			}
		})
	}
}

// If the server cannot be reached, Publish has certainly added nothing, so its error is not ErrUnknown. A Consumer keeps
// retrying instead of returning from Run.
func TestUnreachableServer_PublishFailsAndConsumerKeepsRetrying(t *testing.T) {
	t.Parallel()
	c := client(t, &redis.Options{Addr: "127.0.0.1:1", DialerRetries: 1, MaxRetries: -1})
	if _, err := producer(t, c).Publish(t.Context(), "p"); err == nil || errors.Is(err, taskqueue.ErrUnknown) {
		t.Errorf("Publish() = %v, want an error other than ErrUnknown", err)
	}
	var l journal
	start(t, c, doNothing, taskqueue.WithHooks(l.hooks()))
	testkit.Eventually(t, "three reads have failed", func() bool { return l.count("error read") > 2 })
}

func TestConsumer_SecondRunReturnsErrRunning(t *testing.T) {
	t.Parallel()
	consumer, err := taskqueue.NewConsumer(newClient(t), "q", doNothing)
	testkit.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := consumer.Run(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Run() = %v, want context.DeadlineExceeded", err)
	}
	if err := consumer.Run(t.Context()); !errors.Is(err, taskqueue.ErrRunning) {
		t.Errorf("a second Run = %v, want ErrRunning", err)
	}
	if consumer.Name() == "" {
		t.Error("the consumer has no name")
	}
}
