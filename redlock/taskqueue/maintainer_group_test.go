package taskqueue_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/layer/layertest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestProveGroup_CronSchedulesContinueDuringQuarantine(t *testing.T) {
	t.Parallel()
	layertest.OnGroupAndTag(t, func(t *testing.T, s *layertest.Site) {
		const every = 100 * time.Millisecond
		for _, l := range s.Lockers {
			elector, err := leader.New(l, "role")
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, elector.Close()) })
			m, err := taskqueue.NewMaintainer(s.Data, "ticks", elector, taskqueue.WithTick(every),
				taskqueue.WithCron("tick", taskqueue.Every(every), func(tick time.Time) time.Time { return tick }))
			testkit.Must(t, err)
			layertest.RunUntilStopped(t, m.Run)
		}
		var ticks sync.Map
		consumer, err := taskqueue.NewConsumer(s.Data, "ticks", func(_ context.Context, task taskqueue.Task[time.Time]) error {
			if id, seen := ticks.LoadOrStore(task.Payload.UnixMilli(), task.ID); seen && id != task.ID {
				t.Errorf("two tasks for the tick %v", task.Payload)
			}
			return nil
		})
		testkit.Must(t, err)
		layertest.RunUntilStopped(t, consumer.Run)
		awaitNewTick := func() {
			t.Helper()
			now := time.Now().UnixMilli()
			testkit.EventuallySucceeds(t, "a new tick has run", func() error {
				for tick := range ticks.Range {
					if tick.(int64) > now {
						return nil
					}
				}
				return errors.New("no new tick has run")
			})
		}
		awaitNewTick()
		s.BeginTerm(t)
		awaitNewTick()
		layertest.AwaitQuarantine(t, s.Lockers[0])
	})
}
