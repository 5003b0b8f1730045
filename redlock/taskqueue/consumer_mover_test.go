package taskqueue_test

import (
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// moverKey is the Redis key that identifies the mover: the one consumer that moves due delayed tasks to the stream on behalf
// of all consumers.
const moverKey = "tq:{mail}:mover"

// Only one consumer moves the delayed tasks, and only one at a time searches for the tasks of dead consumers. The number of
// commands for these two jobs therefore does not grow with the number of consumers.
func TestConsumer_BackgroundCommandsDoNotGrowWithConsumerCount(t *testing.T) {
	t.Parallel()
	const consumers, reclaim = 30, time.Second
	c := client(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr(), PoolSize: 4 * consumers})
	for range consumers {
		start(t, c, doNothing, taskqueue.WithReclaim(reclaim))
	}
	awaitBlocked(t, c, consumers)
	<-time.After(2 * reclaim) // let the consumers, which started together, agree on who does each job
	began, looks, searches := time.Now(), commandCalls(t, c, "zrange"), commandCalls(t, c, "xpending")
	<-time.After(4 * reclaim)
	looks, searches = commandCalls(t, c, "zrange")-looks, commandCalls(t, c, "xpending")-searches
	took := time.Since(began)
	if most := int(2*took/time.Second) + 2; looks > most || looks == 0 {
		t.Errorf("consumers polled the delayed tasks %d times in %v, want 1 to %d", looks, took, most)
	}
	if most := int(2*took/reclaim) + 2; searches > most || searches == 0 {
		t.Errorf("consumers searched for tasks of dead consumers %d times in %v, want 1 to %d", searches, took, most)
	}
	publish(t, c, "p", taskqueue.Delay(time.Millisecond))
	testkit.Eventually(t, "the delayed task is done", func() bool { return idle(t, c) })
}

// If the consumer that moves delayed tasks dies, another one takes its place.
func TestDelayedTasks_AreMovedByAnotherConsumerAfterMovingConsumerDies(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	testkit.Must(t, c.Set(t.Context(), moverKey, "~ the greatest ID, of a consumer that has died", 300*time.Millisecond).Err())
	start(t, c, doNothing)
	publish(t, c, "p", taskqueue.Delay(time.Millisecond))
	testkit.Eventually(t, "the delayed task is done", func() bool { return idle(t, c) })
}

// A consumer that stops deletes the mover key, so that another consumer can start moving delayed tasks immediately.
func TestShutdown_GivesUpRoleOfMovingDelayedTasks(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	stop := start(t, c, doNothing)
	testkit.Eventually(t, "the consumer has become the mover", func() bool { return c.Exists(t.Context(), moverKey, tasksKey).Val() == 2 })
	stop()
	if c.Exists(t.Context(), moverKey).Val() != 0 {
		t.Error("the mover key still exists after the consumer has stopped")
	}
	testkit.Eventually(t, "only the stream is left", func() bool { return slices.Equal(c.Keys(t.Context(), "*").Val(), []string{tasksKey}) })
}
