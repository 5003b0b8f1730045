package taskqueue_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// The server loses its data while all workers of one group are busy, and tasks are published at once. The idle group must not delete them
// before the busy group exists again.
func TestEmptyRestart_BusyGroupMissesNoTask(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]int{"without a limit": 0, "with a limit": 50} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
				const tasks = 20
				var idle, busy timeline
				for range 2 {
					s.start(idle.handler(between(0, 0)), taskqueue.WithGroup("idle"), taskqueue.WithLimit(limit))
				}
				record := busy.handler(between(0, 0))
				s.start(func(ctx context.Context, task taskqueue.Task[string]) error {
					if task.Payload == "long" {
						return clock.Sleep(t.Context(), 20*time.Second)
					}
					return record(ctx, task)
				}, taskqueue.WithGroup("busy"), taskqueue.WithConcurrency(1), taskqueue.WithLimit(limit))
				time.Sleep(time.Second)
				publish(t, c, "long")
				time.Sleep(time.Second + rand.N(time.Second))
				s.mini.FlushAll()
				emptied := time.Now()
				publishMany(t, c, tasks/2, "plain")
				time.Sleep(2300 * time.Millisecond)
				publishMany(t, c, tasks/2, "plain", taskqueue.OneAtATime("ada"))
				if took := idle.await(t, "plain", tasks)[0].Sub(emptied); took > 2500*time.Millisecond {
					t.Errorf("the idle group resumed after %v, want about two seconds", took)
				}
				busy.await(t, "plain", tasks)
			})
		})
	}
}

// The only group of a queue cannot know that it is the only one, so it waits for others, but not for long.
func TestEmptyRestart_OnlyGroupResumesAfterFourSeconds(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		var l timeline
		s.start(l.handler(between(0, 0)))
		time.Sleep(time.Second)
		s.mini.FlushAll()
		emptied := time.Now()
		publish(t, c, "task")
		if took := l.await(t, "task", 1)[0].Sub(emptied); took < 4*time.Second || took > 4500*time.Millisecond {
			t.Errorf("the task started after %v, want about four seconds", took)
		}
	})
}
