//go:build unix

package taskqueue_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Workers are killed and paused while they run the ordered tasks of twenty customers. No task may be lost, have two
// outcomes, or start before the customer's previous task has finished. One overlap is allowed: a worker that was paused for
// longer than the visibility timeout may still be running a task when the next task starts. The server rejects that worker's
// outcome.
func TestProveOneAtATime_KeepsOrderWhenWorkersCrash(t *testing.T) {
	t.Parallel()
	const customers = 20
	each := scaled(12, 1000)
	p := newTestbed(t, 10, workerSpec{
		Visibility: time.Second, Reclaim: 200 * time.Millisecond, Concurrency: 1, Work: time.Duration(scaled(10, 50)) * time.Millisecond, Most: 12,
	})
	numbers, next := make(map[string]int), make(map[string]string) // a task's position and its successor, by task ID
	for customer := range customers {
		ids, err := producer(t, p.client).PublishMany(t.Context(), make([]string, each), taskqueue.OneAtATime(fmt.Sprint("customer-", customer)))
		testkit.Must(t, err)
		for n, id := range ids {
			numbers[id] = n
			if n > 0 {
				next[ids[n-1]] = id
			}
		}
	}
	stop := p.injectFaults(faults{seed: faultSeed(t), every: time.Duration(scaled(400, 5000)) * time.Millisecond})
	p.awaitIdle("tasks")
	f := stop()
	p.end()
	a := p.totals(customers * each)
	t.Logf("%v; workers killed %d times and paused %d times", a, a.deaths, f.pauses)
	if a.lost != 0 || a.outcomes != 0 || a.accepted != 0 || a.dead != 0 {
		t.Errorf("%v; want no task lost, none with two outcomes or dead, nothing stale accepted", a)
	}
	ended, begun, deliveries := make(map[string]bool), make(map[string]bool), make(map[string]int)
	for _, r := range p.records() {
		deliveries[r.entry] = max(deliveries[r.entry], r.deliveries)
	}
	previous := make(map[string]string)
	for task, successor := range next {
		previous[successor] = task
	}
	for _, r := range p.records() {
		switch before := previous[r.task]; r.kind {
		case lineStart:
			begun[r.task] = true
			if before != "" && !ended[before] {
				t.Errorf("task %d of a customer begins before the one before it has ended", numbers[r.task])
			}
			if begun[next[r.task]] && r.deliveries == deliveries[r.entry] {
				t.Errorf("task %d of a customer begins while the next one runs", numbers[r.task])
			}
		case lineEnd:
			ended[r.task] = true
		}
	}
}

// Ten workers run tasks that take 5 ms. This benchmark reports their throughput with ordering keys, and with a WithLimit value
// that is never reached, relative to their throughput without those features. Each figure is the median of five runs.
func BenchmarkRatioOrderedToPlainTasks(b *testing.B) {
	const work = 5 * time.Millisecond
	variants := map[string]struct {
		key   func(n int) taskqueue.PublishOption
		limit int
	}{
		"20-keys":  {key: twentyKeys},
		"own-keys": {key: ownKey},
		"limit":    {limit: 1000},
	}
	const tasks = 5_000
	shares := make(map[string][]float64)
	for range 5 {
		plain := rateOf(b, tasks, work, nil, 0)
		for name, v := range variants {
			shares[name] = append(shares[name], rateOf(b, tasks, work, v.key, v.limit)/plain)
		}
	}
	for name, all := range shares {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], "throughput-ratio/"+name)
	}
	b.ReportMetric(0, "ns/op") // the runs do not depend on b.N
}

func ownKey(n int) taskqueue.PublishOption     { return taskqueue.OneAtATime(fmt.Sprint("customer-", n)) }
func twentyKeys(n int) taskqueue.PublishOption { return ownKey(n % 20) }

// BenchmarkKeys measures the throughput of empty tasks with twenty ordering keys, relative to tasks without keys in the same
// run. It reports two medians: one while twenty goroutines publish, and one for draining a full queue.
func BenchmarkKeys(b *testing.B) {
	const tasks = 20_000
	var published, drained []float64
	for b.Loop() {
		published = append(published, rateOf(b, tasks, 0, twentyKeys, 0)/rateOf(b, tasks, 0, nil, 0))
		drained = append(drained, drainRate(b, tasks, twentyKeys)/drainRate(b, tasks, func(int) taskqueue.PublishOption { return nil }))
	}
	for unit, shares := range map[string][]float64{"share-published": published, "share-drained": drained} {
		slices.Sort(shares)
		b.ReportMetric(shares[len(shares)/2], unit)
	}
}

// drainRate returns how many tasks per second a consumer takes from a full queue.
func drainRate(t testing.TB, tasks int, key func(n int) taskqueue.PublishOption) float64 {
	t.Helper()
	c := newClient(t)
	for n := range 20 {
		_, err := producer(t, c).PublishMany(t.Context(), make([]string, tasks/20), key(n))
		testkit.Must(t, err)
	}
	var done atomic.Int64
	began := time.Now()
	stop := start(t, c, func(context.Context, taskqueue.Task[string]) error {
		done.Add(1)
		return nil
	}, taskqueue.WithReclaim(taskqueue.DefaultReclaim))
	defer stop()
	testkit.Eventually(t, "all tasks are done", func() bool { return done.Load() == int64(tasks) })
	return float64(tasks) / time.Since(began).Seconds()
}

// rateOf returns how many tasks per second are published and done.
func rateOf(t testing.TB, tasks int, work time.Duration, key func(n int) taskqueue.PublishOption, limit int) float64 {
	t.Helper()
	const publishers = 20
	c := newClient(t)
	p := producer(t, c)
	var done atomic.Int64
	stop := start(t, c, func(context.Context, taskqueue.Task[string]) error {
		time.Sleep(work)
		done.Add(1)
		return nil
	}, taskqueue.WithLimit(limit), taskqueue.WithReclaim(taskqueue.DefaultReclaim))
	defer stop()
	began := time.Now()
	var publishing sync.WaitGroup
	for first := range publishers {
		publishing.Go(func() {
			for n := first; n < tasks; n += publishers {
				var opts []taskqueue.PublishOption
				if key != nil {
					opts = append(opts, key(n))
				}
				if _, err := p.Publish(t.Context(), "task", opts...); err != nil {
					t.Error(err)
				}
			}
		})
	}
	publishing.Wait()
	testkit.Eventually(t, "all tasks are done", func() bool { return done.Load() == int64(tasks) })
	return float64(tasks) / time.Since(began).Seconds()
}

// A task with an ordering key gets one stream entry per consumer group, and each group has to skip the entries of all other
// groups. The number of Redis commands per handler call may therefore grow with the number of groups, but at most linearly.
func TestProveOneAtATime_CostGrowsLinearlyWithGroups(t *testing.T) {
	parallelUnlessFullRun(t)
	tasks := scaled(100, 500)
	for _, groups := range []int{1, 2, 5, 20}[:scaled(3, 4)] {
		c := newClient(t)
		for n := range groups {
			createGroups(t, c, fmt.Sprint("group-", n))
		}
		for n := range tasks {
			publish(t, c, "task", ownKey(n%50))
		}
		var calls atomic.Int64
		var stops []func()
		commands := commandsOf(t, c, func() {
			for n := range groups {
				stops = append(stops, start(t, c, func(context.Context, taskqueue.Task[string]) error {
					calls.Add(1)
					return nil
				}, taskqueue.WithGroup(fmt.Sprint("group-", n)), taskqueue.WithReclaim(taskqueue.DefaultReclaim)))
			}
			testkit.Eventually(t, "all tasks are done", func() bool { return calls.Load() == int64(groups*tasks) })
		})
		for _, stop := range stops {
			stop()
		}
		perCall := commands / (groups * tasks)
		t.Logf("%d groups: %d commands per handler call", groups, perCall)
		if testkit.FullRun() && perCall > 10+3*groups {
			t.Errorf("too many commands per handler call, want at most %d", 10+3*groups)
		}
	}
}
