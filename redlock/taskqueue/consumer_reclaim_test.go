package taskqueue_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// redeliveryBound is the documented time within which a dead consumer's task runs again, with the default settings.
const redeliveryBound = 36 * time.Second

// A consumer crashes with 50 tasks that it has received over a second, so that their visibility timeouts expire at different times.
// The survivors have a backlog. They must start the first of the 50 tasks in time, and no newer task until they have started the last.
func TestReclaim_RunsTasksOfDeadConsumerBeforeNewerTasks(t *testing.T) {
	t.Parallel()
	for _, survivors := range []int{1, 3} {
		for phase := time.Duration(0); phase < taskqueue.DefaultReclaim; phase += 900 * time.Millisecond {
			t.Run(fmt.Sprintf("%d survivors start after %v", survivors, phase), func(t *testing.T) {
				simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
					const tasks = 50
					crash := s.start(hang, taskqueue.WithConcurrency(tasks))
					for range 5 {
						publishMany(t, c, tasks/5, "old")
						time.Sleep(250 * time.Millisecond)
					}
					crash()
					crashed := time.Now()
					time.Sleep(20*time.Second + phase) // the tasks of this time would only slow the test down
					publishMany(t, c, 60*survivors+100, "new")
					var l timeline
					for range survivors {
						s.start(l.handler(between(200*time.Millisecond, 2*time.Second)), taskqueue.WithConcurrency(4))
						time.Sleep(rand.N(200 * time.Millisecond))
					}
					old := l.await(t, "old", tasks)
					if took := old[0].Sub(crashed); took > redeliveryBound {
						t.Errorf("the first task started %v after the crash, want at most %v", took, redeliveryBound)
					}
					const inFlight = 50 * time.Millisecond // another survivor may just have asked for a new task
					newer := l.await(t, "new", len(l.of("new"))+1)
					if i := slices.IndexFunc(newer, old[0].Add(inFlight).Before); newer[i].Before(old[tasks-1].Add(-inFlight)) {
						t.Errorf("a newer task started %v after the first old task, and the last old task after %v", newer[i].Sub(old[0]), old[tasks-1].Sub(old[0]))
					}
				})
			})
		}
	}
}

// No worker is free when a search is due. The first worker that becomes free must take the dead consumer's task.
func TestReclaim_SearchesAsSoonAsAWorkerIsFree(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		publish(t, c, "old")
		takeAs(t, c, "dead")
		publishMany(t, c, 2, "new")
		var l timeline
		s.start(l.handler(between(time.Minute, time.Minute)), taskqueue.WithConcurrency(1))
		if l.await(t, "old", 1); len(l.of("new")) != 1 {
			t.Errorf("%d newer tasks ran first, want only the one that had begun before the timeout", len(l.of("new")))
		}
	})
}

// A suspect is a task that two consumers were holding when they died, so it may have caused the crashes. The next consumer runs one
// suspect at a time, without pauses between them, and runs other tasks beside them.
func TestReclaim_RunsSuspectsOneAfterTheOther(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		backlog int
		opts    []taskqueue.ConsumerOption
		first   time.Duration
	}{
		"idle":                        {0, nil, redeliveryBound},
		"with a backlog":              {150, nil, redeliveryBound},
		"with a limit":                {0, []taskqueue.ConsumerOption{taskqueue.WithLimit(30)}, redeliveryBound},
		"restart under the same name": {0, []taskqueue.ConsumerOption{taskqueue.WithName("same")}, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
				const suspects, takes = 20, 700 * time.Millisecond
				publishMany(t, c, suspects, "suspect")
				var l timeline
				for death := range 2 {
					crash := s.start(l.handler(between(time.Hour, time.Hour)), append(tc.opts, taskqueue.WithConcurrency(suspects))...)
					l.await(t, "suspect", (death+1)*suspects)
					crash()
				}
				crashed := time.Now()
				publishMany(t, c, tc.backlog, "other")
				s.start(l.handler(between(takes, takes)), append(tc.opts, taskqueue.WithConcurrency(2))...)
				l.await(t, "suspect", 2*suspects+1)
				publish(t, c, "other")
				starts := l.await(t, "suspect", 3*suspects)[2*suspects:]
				if took := starts[0].Sub(crashed); took > tc.first {
					t.Errorf("the first suspect started %v after the crash, want at most %v", took, tc.first)
				}
				for i := range suspects - 1 {
					if pause := starts[i+1].Sub(starts[i]) - takes; pause < 0 || pause > 20*time.Millisecond {
						t.Errorf("suspect %d started %v after its predecessor had returned, want a few round trips", i+1, pause)
					}
				}
				if !slices.ContainsFunc(l.of("other"), func(at time.Time) bool { return at.After(starts[0]) && at.Before(starts[2]) }) {
					t.Error("no other task started beside the first suspects")
				}
			})
		})
	}
}

// A search that keeps failing must not hold up new tasks. Here it cannot store a dead letter.
func TestReclaim_FailingSearchDoesNotBlockNewTasks(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		publish(t, c, "poison")
		takeAs(t, c, "dead")
		c.Set(t.Context(), deadKey, "not a stream", 0)
		var l timeline
		var events journal
		s.start(l.handler(between(0, 0)), taskqueue.WithMaxDeliveries(1), taskqueue.WithHooks(events.hooks()))
		time.Sleep(redeliveryBound)
		publish(t, c, "new")
		if l.await(t, "new", 1); events.count("error reclaim") == 0 {
			t.Error("no search has failed, so the test did not reach its scenario")
		}
	})
}
