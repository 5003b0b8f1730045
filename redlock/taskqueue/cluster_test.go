package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// All Redis keys of a queue are in one hash slot, so every queue operation works on Redis Cluster.
func TestRedisCluster_SupportsAllQueueOperations(t *testing.T) {
	t.Parallel()
	nodes := quorumtest.Cluster(t)
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}})
	t.Cleanup(func() { _ = c.Close() })
	names := []string{"queue 0", "queue 1", "queue 2", "queue 3"} // on both nodes
	for _, name := range names {
		exerciseQueue(t, c, name)
	}
	if found, err := taskqueue.Queues(t.Context(), c); err != nil || !slices.Equal(found, names) {
		t.Errorf("Queues() = %q, %v; want %q", found, err, names)
	}
	if found, err := taskqueue.Queues(t.Context(), struct{ *redis.ClusterClient }{c}); err != nil || !slices.Equal(found, names) {
		t.Errorf("Queues() through a wrapper that embeds the client = %q, %v; want %q", found, err, names)
	}
	auto, err := c.AutoPipeline()
	testkit.Must(t, err)
	if found, err := taskqueue.Queues(t.Context(), auto); err == nil || !strings.Contains(err.Error(), "AutoPipeliner") {
		t.Errorf("Queues() through an AutoPipeliner = %q, %v; want an error that names it", found, err)
	}
	exerciseQueue(t, auto, "through a wrapper")
	for i, node := range nodes {
		if node.DBSize(t.Context()).Val() == 0 {
			t.Errorf("node %d has no keys, want queues on both nodes", i)
		}
	}
}

func TestRedisRingClient_SupportsAllQueueOperations(t *testing.T) {
	t.Parallel()
	addrs := make(map[string]string)
	for i, s := range quorumtest.Fleet(t, 2) {
		addrs[fmt.Sprint("shard ", i)] = s.Addr()
	}
	ring := redis.NewRing(&redis.RingOptions{Addrs: addrs})
	t.Cleanup(func() { _ = ring.Close() })
	for n := range 4 {
		exerciseQueue(t, ring, fmt.Sprint("queue ", n))
	}
}

// exerciseQueue publishes tasks of every kind and checks their outcomes.
func exerciseQueue(t *testing.T, c redis.UniversalClient, queue string) {
	t.Helper()
	p, err := taskqueue.NewProducer[string](c, queue)
	testkit.Must(t, err)
	m, err := taskqueue.NewMaintainer(c, queue, nil, taskqueue.WithTick(taskqueue.MinTick))
	testkit.Must(t, err)
	i, err := taskqueue.NewInspector(c, queue)
	testkit.Must(t, err)
	var l journal
	consumer, err := taskqueue.NewConsumer(c, queue, func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("%s %d", task.Payload, task.Retries)
		switch {
		case task.Payload == "bad":
			return taskqueue.Skip(errors.New("no"))
		case task.Payload == "flaky" && task.Retries == 0:
			return errors.New("not yet")
		}
		return nil
	}, taskqueue.WithBackoff(time.Millisecond, time.Millisecond), taskqueue.WithReclaim(taskqueue.MinReclaim), taskqueue.WithLimit(2))
	testkit.Must(t, err)
	for task, opts := range map[string][]taskqueue.PublishOption{
		"plain": {taskqueue.OneAtATime("ada")}, "late": {taskqueue.Delay(time.Millisecond)}, "keyed": {taskqueue.Dedupe("k", time.Hour)}, "bad": nil, "flaky": {taskqueue.OneAtATime("ada")},
	} {
		_, err := p.Publish(t.Context(), task, opts...)
		testkit.Must(t, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 2)
	go func() { ended <- m.Lead(ctx, leader.Term{Token: 1}) }()
	go func() { ended <- consumer.Run(ctx) }()
	testkit.Eventually(t, "all tasks are done", func() bool {
		s, err := i.Stats(ctx)
		testkit.Must(t, err)
		return len(l.all()) >= 6 && s.Entries == 0 && s.Delayed == 0 && s.Dead == 1
	})
	letters, err := i.Dead(ctx, "", 1)
	testkit.Must(t, err)
	if n, err := i.Requeue(ctx, letters[0].ID); n != 1 || err != nil {
		t.Errorf("Requeue() = %d, %v; want 1", n, err)
	}
	testkit.Eventually(t, "the requeued task has run again", func() bool { return l.count("bad 0") == 2 })
	stop()
	for range 2 {
		if err := receive(t, ended); !errors.Is(err, context.Canceled) {
			t.Errorf("Lead or Run returned %v, want context.Canceled", err)
		}
	}
	for _, want := range []string{"plain 0", "late 0", "keyed 0", "flaky 0", "flaky 1"} {
		if l.count(want) != 1 {
			t.Errorf("log %q, want %q once", l.all(), want)
		}
	}
}

// Keys in different slots are rejected before anything is sent.
func TestCluster_RejectsKeysInDifferentSlots(t *testing.T) {
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	t.Cleanup(func() { _ = c.Close() })
	q := newQueue(t, c)
	_, err := q.Fail(t.Context(), taskqueue.Attempt{Stream: "a", Group: "g", Consumer: "c", ID: "1-1", Deliveries: 1}, failure())
	if _, ok := errors.AsType[*taskqueue.ConfigError](err); !ok || !strings.Contains(err.Error(), "hash tag") {
		t.Errorf("error %v, want one about hash tags", err)
	}
}
