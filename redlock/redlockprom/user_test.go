package redlockprom_test

import (
	"context"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestArguments_AreNotKept(t *testing.T) {
	var a usertest.Arguments
	s := newService(t, redlock.Hooks{}, redlockprom.WithLockLabel(func(name string) string { return name }))
	inspector, err := taskqueue.NewInspector(s.data, "mail")
	testkit.Must(t, err)
	s.metrics.AddQueue(a.String("mail"), inspector)
	testkit.Must(t, s.locker.Do(t.Context(), a.String("job"), func(context.Context, *redlock.Lease) error { return nil }))
	kept := a.Reuse(s, s.metrics.CacheHooks(a.String("users"), stampede.Hooks{}), s.metrics.TaskHooks(a.String("tasks"), taskqueue.Hooks{}))
	if len(kept) > 0 {
		t.Errorf("the metrics still refer to the arguments %q", kept)
	}
	wantSeries(t, scrape(t, s.metrics), map[string]string{`redlock_lock_wait_seconds_count{lock="job"}`: "1", `redlock_queue_up{queue="mail"}`: "1"})
}

func TestWithLockLabel_FaultInBackgroundIsLogged(t *testing.T) {
	for _, fault := range usertest.Exits {
		t.Run(fault.Name, func(t *testing.T) {
			log, acquired := noticetest.Capture(t), false
			metrics := redlockprom.New(redlockprom.WithLockLabel(func(name string) string {
				if acquired {
					_ = fault.Commit()
				}
				return name
			}))
			locker := redlocktest.New(t, redlock.WithHooks(metrics.LockHooks(redlock.Hooks{})))
			_, err := locker.Acquire(t.Context(), "job")
			testkit.Must(t, err)
			acquired = true
			locker.Lose("job")
			testkit.Eventually(t, "the log has the stack", func() bool { return usertest.HasStack(log.String()) })
		})
	}
}

func TestAddLocker_ClosedLockerKeepsItsCountersButIsNotUnavailable(t *testing.T) {
	metrics, old := redlockprom.New(), redlocktest.New(t)
	metrics.AddLocker(old.Locker)
	testkit.Must(t, old.Do(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil }))
	testkit.Must(t, old.Close())
	wantSeries(t, scrape(t, metrics), map[string]string{"redlock_lock_available": "0"})
	successor := old.Elsewhere()
	metrics.AddLocker(successor)
	testkit.Must(t, successor.Ready(t.Context()))
	wantSeries(t, scrape(t, metrics), map[string]string{"redlock_lock_available": "1", "redlock_lock_acquired_total": "1"})
}

func TestAdd_IgnoresNilWithAWarning(t *testing.T) {
	log, metrics := noticetest.Capture(t), redlockprom.New()
	metrics.AddQueue("mail", nil)
	metrics.AddLocker(nil)
	metrics.AddElector(nil)
	scrape(t, metrics)
	if strings.Count(log.String(), "was called with a nil") != 3 {
		t.Errorf("the log is %q, want three warnings", log)
	}
}

func TestUserTables_CoverEveryEntryPoint(t *testing.T) {
	for _, table := range []struct {
		takes usertest.Parameter
		rows  []string
	}{
		{usertest.TakesMemory, []string{"redlockprom.Metrics.AddQueue redlockprom.Metrics.CacheHooks redlockprom.Metrics.TaskHooks"}},
		{usertest.TakesCode, []string{
			"redlockprom.WithLockLabel redlockprom.Metrics.LockHooks",
			"redlockprom.Metrics.CacheHooks redlockprom.Metrics.TaskHooks: the cache and the queue call these like any other hooks",
		}},
	} {
		if missing, err := usertest.Uncovered(table.rows, table.takes, "."); err != nil || len(missing) > 0 {
			t.Errorf("add rows for %q (%v)", missing, err)
		}
	}
}
