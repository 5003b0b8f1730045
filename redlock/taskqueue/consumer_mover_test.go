package taskqueue_test

import (
	"fmt"
	"math/rand/v2"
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

// A delayed task starts at most a second late, whenever it is published. If the consumer that moves delayed tasks dies, another one
// takes its place within the time that the comment on Consumer states.
func TestDelayedTasks_StartOnTime(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		var l timeline
		check := func(name string, bound time.Duration) {
			t.Helper()
			delay := time.Millisecond + rand.N(100*time.Millisecond)
			publish(t, c, name, taskqueue.Delay(delay))
			due := time.Now().Add(delay)
			if late := l.await(t, name, 1)[0].Sub(due); late > bound {
				t.Errorf("the task %q started %v late, want at most %v", name, late, bound)
			}
		}
		crash := s.start(l.handler(between(0, 0)))
		for n := range 20 {
			check(fmt.Sprint(n), time.Second+20*time.Millisecond)
		}
		s.start(l.handler(between(0, 0)))
		crash()
		time.Sleep(6 * time.Second) // miniredis does not end the dead consumer's blocking read, which would take the task
		check("after the crash", 7*time.Second)
	})
}

// A consumer without a free worker still moves delayed tasks, so that they get their place in the queue when they are due.
func TestDelayedTasks_AreMovedWhileAllWorkersAreBusy(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		testkit.Must(t, c.Set(t.Context(), moverKey, "a consumer that has died", 6*time.Second).Err())
		publish(t, c, "long")
		publish(t, c, "delayed", taskqueue.Delay(time.Second))
		s.start(hang, taskqueue.WithConcurrency(1))
		time.Sleep(13 * time.Second)
		if n := stats(t, c).Delayed; n != 0 {
			t.Errorf("%d tasks are still delayed, want 0", n)
		}
	})
}

func TestDelay_AcceptsTimeThatHasPassed(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	publish(t, c, "late", taskqueue.Delay(-time.Hour))
	publishMany(t, c, 2, "late", taskqueue.Delay(-1))
	if s := stats(t, c); s.Entries != 3 || s.Delayed != 0 {
		t.Errorf("the stats are %+v, want three tasks in the stream", s)
	}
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
