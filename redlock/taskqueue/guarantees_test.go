//go:build unix

package taskqueue_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// The tests in this file check the guarantees of the package on real servers, with workers in separate processes. For
// comparison, they run the naive loop that many programs use. "make test" runs them with few tasks and checks correctness
// only; "make prove" runs them at full size, and also checks and prints the figures.

// Workers are killed and paused at random, the server is killed and restarted with its data, and the server's clock is set
// forward and back by an hour. No task may be lost or have two outcomes. A fault may repeat only the tasks that were running
// when it happened. If a worker was paused past the visibility timeout and its task was redelivered, the server must reject
// that worker's outcome. These are guarantees Q1 to Q3 in chaos/development.md.
func TestProveDelivery_EachTaskHasOneOutcomeUnderFaults(t *testing.T) {
	t.Parallel()
	seed := faultSeed(t)
	t.Run("taskqueue", func(t *testing.T) {
		a := runUnderFaults(t, seed, scaled(600, 100_000), false)
		if a.lost != 0 || a.outcomes != 0 || a.accepted != 0 {
			t.Errorf("%v; want no task lost, none with two outcomes, nothing stale accepted", a)
		}
		if a.dead != 0 {
			t.Errorf("%d healthy tasks were dead-lettered, want 0", a.dead)
		}
		if testkit.FullRun() && a.refused == 0 {
			t.Error("no stale outcome was sent, so their rejection was not tested")
		}
	})
	if !testkit.FullRun() {
		return
	}
	t.Run("naive", func(t *testing.T) {
		a := runUnderFaults(t, seed, 20_000, true)
		if a.lost+a.outcomes+a.accepted == 0 {
			t.Error("the naive loop made no mistake, so the faults are too mild to test anything")
		}
	})
}

// runUnderFaults runs the given number of tasks while faults happen, and fails the test if too many runs are repeated.
func runUnderFaults(t *testing.T, seed uint64, tasks int, naive bool) totals {
	t.Helper()
	// The faults interrupt about one in eight deliveries. With the default maximum of five deliveries, some of 100,000 tasks
	// would be interrupted five times in a row, and would correctly become dead letters. The test raises the maximum to 12,
	// so that a dead letter indicates a bug: a delivery was counted although no consumer had died.
	const workers, concurrency, deliveries = 4, 64, 12
	ownClock, clock := settableClock(t)
	p := newTestbed(t, workers, workerSpec{
		Visibility: 300 * time.Millisecond, Reclaim: 50 * time.Millisecond, Concurrency: concurrency, Work: 60 * time.Millisecond,
		Most: deliveries, Naive: naive,
	}, redisserver.WithPersistence(), ownClock)
	lead(t, p.client, 1)
	flaky, late := tasks/5, max(tasks/50, 40) // the late tasks are published during the faults
	p.publish(tasks-flaky-late, "plain")
	p.publish(flaky, "flaky")
	crashes := scaled(1, 10)
	stop := p.injectFaults(faults{seed: seed, every: 100 * time.Millisecond, crashes: crashes, clock: clock})
	p.publishSlowly(late)
	p.awaitIdle("tasks")
	f := stop()
	p.awaitIdle("tasks") // stop may have restarted the server
	p.end()
	a := p.totals(tasks)
	repeats := a.runs - tasks - flaky
	most := a.deaths*concurrency + a.takenOver + f.crashes*workers*concurrency
	t.Logf("%v; workers killed %d times and paused %d times, the server killed %d times and its clock set %d times; %d runs repeated, where %d would be allowed: "+
		"%d were taken over from workers that lived", a, a.deaths, f.pauses, f.crashes, f.steps, repeats, most, a.takenOver)
	if f.crashes != crashes {
		t.Errorf("the server was killed %d times, want %d", f.crashes, crashes)
	}
	if repeats > most && !naive {
		t.Errorf("%d runs were repeated, want %d at most", repeats, most)
	}
	return a
}

// A poison task, which crashes the process that runs it, is dead-lettered after the maximum number of deliveries. The other
// tasks are done at nearly their usual rate. This is guarantee Q5 in chaos/development.md.
func TestProvePoisonTask_IsDeadLetteredWithoutSlowingOthers(t *testing.T) {
	parallelUnlessFullRun(t)
	tasks := scaled(400, 50_000)
	var shares []float64
	for range scaled(1, 7) { // compare consecutive runs, since the load of the machine varies
		shares = append(shares, rateWithPoison(t, 1, tasks)/rateWithPoison(t, 0, tasks))
	}
	slices.Sort(shares)
	share := 100 * shares[len(shares)/2]
	t.Logf("the others had %.0f %% of their rate, the median of %.2f", share, shares)
	if testkit.FullRun() && share < 90 {
		t.Errorf("the others had %.0f %% of their rate, want 90", share)
	}
}

// rateWithPoison publishes poison tasks and healthy tasks, and returns how many healthy tasks are done per second. It also
// checks that the poison tasks are dead-lettered.
func rateWithPoison(t *testing.T, poison, tasks int) float64 {
	t.Helper()
	p := newTestbed(t, 4, workerSpec{Visibility: 300 * time.Millisecond, Reclaim: 50 * time.Millisecond, Concurrency: 8, Work: 5 * time.Millisecond})
	p.publish(poison, "poison")
	began := time.Now()
	p.publish(tasks, "plain")
	testkit.Eventually(t, "the healthy tasks are done", func() bool {
		n, err := p.client.XLen(t.Context(), tasksKey).Result()
		return err == nil && n <= int64(poison)
	})
	rate := float64(tasks) / time.Since(began).Seconds()
	p.awaitIdle("the poison")
	p.end()
	a := p.totals(tasks + poison)
	letters, err := inspector(t, p.client).Dead(t.Context(), "", 1000)
	testkit.Must(t, err)
	runs := 0
	for _, letter := range letters {
		runs += len(p.starts(letter.Task))
		if letter.Reason != "max_deliveries" || !strings.HasPrefix(letter.Payload, "poison") {
			t.Errorf("dead letter %+v, want poison alone", letter)
		}
	}
	if a.lost != 0 || a.outcomes != 0 || a.dead != poison {
		t.Errorf("%v; want nothing lost, and the poison dead", a)
	}
	if most := taskqueue.DefaultMaxDeliveries * poison; runs > most || a.deaths != runs {
		t.Errorf("the poison ran %d times and ended %d processes, want %d at most, and as many", runs, a.deaths, most)
	}
	t.Logf("%d poisoned of %d tasks: %v, ran %d times; %.0f tasks/s", poison, tasks, a, runs, rate)
	return rate
}

// Each delayed task is delivered once and never early, even while a stale leader runs beside the current one. This is
// guarantee Q6 in chaos/development.md.
func TestProveDelay_DeliversOnceAndNeverEarly(t *testing.T) {
	parallelUnlessFullRun(t)
	delay := time.Duration(scaled(200, 2_000)) * time.Millisecond
	tasks := scaled(200, 5_000)
	c := newClient(t)
	testkit.Must(t, c.XGroupCreateMkStream(t.Context(), tasksKey, taskqueue.DefaultGroup, "0").Err())
	p := producer(t, c, taskqueue.WithCodec(taskqueue.Raw[string]()))
	for n := range tasks {
		_, err := p.Publish(t.Context(), strconv.Itoa(n), taskqueue.Delay(delay))
		testkit.Must(t, err)
	}
	due := dueTimes(t, c)
	all := func() bool {
		return c.ZCard(t.Context(), delayedKey).Val() == 0 || c.XLen(t.Context(), tasksKey).Val() > int64(tasks)
	}
	for token := uint64(1); !all(); token++ { // the previous leader keeps running
		lead(t, c, token)
		testkit.Eventually(t, "the next leader has started", func() bool { return stats(t, c).Token == token })
	}
	early, twice, late := judgeDelays(t, c, due)
	if early != 0 || twice != 0 || len(late) != len(due) {
		t.Fatalf("%d tasks were early, %d were moved twice, and %d of %d were moved; want each moved once and none early", early, twice, len(late), len(due))
	}
	slices.Sort(late)
	p99 := late[len(late)*99/100]
	t.Logf("%d delayed tasks: 99%% of them late by %v at most, and all by %v", len(due), p99, late[len(late)-1])
	if limit := taskqueue.MinTick + 50*time.Millisecond; testkit.FullRun() && p99 > limit {
		t.Errorf("99%% of them are late by %v at most, want %v", p99, limit)
	}
}

// dueTimes returns when the delayed tasks are due, in order, in milliseconds.
func dueTimes(t *testing.T, c *redis.Client) (due []float64) {
	t.Helper()
	for _, z := range c.ZRangeWithScores(t.Context(), delayedKey, 0, -1).Val() {
		due = append(due, z.Score)
	}
	return due
}

// judgeDelays compares the entries of the stream with the times at which they were due.
func judgeDelays(t *testing.T, c *redis.Client, due []float64) (early, twice int, late []time.Duration) {
	t.Helper()
	seen := make(map[string]bool)
	for _, e := range c.XRange(t.Context(), tasksKey, "-", "+").Val() {
		payload := fmt.Sprint(e.Values["payload"])
		if seen[payload] {
			twice++
			continue
		}
		seen[payload] = true
		n, err := strconv.Atoi(payload)
		testkit.Must(t, err)
		ms, _, err := parseMilliseconds(e.ID)
		testkit.Must(t, err)
		by := time.Duration((float64(ms) - due[n]) * float64(time.Millisecond))
		if by < 0 {
			early++
		}
		late = append(late, by)
	}
	return early, twice, late
}

// The tasks of a killed worker are redelivered within the visibility timeout plus about one reclaim interval. This is
// guarantee Q8 in chaos/development.md.
func TestProveReclaim_RedeliversTaskOfKilledWorkerInTime(t *testing.T) {
	parallelUnlessFullRun(t)
	p := newTestbed(t, 2, workerSpec{Visibility: time.Second, Reclaim: time.Second, Concurrency: 4})
	limit := p.spec.Visibility + p.spec.Reclaim*12/10
	var worst time.Duration
	for range scaled(2, 30) {
		task := publish(t, p.client, "stuck", nil)
		first := p.awaitStart(task, 1)
		p.do(p.slotOf(first.pid), (*process.Process).Kill)
		died := time.Now()
		second := p.awaitStart(task, 2)
		worst = max(worst, time.Since(died))
		if second.deliveries != 2 || second.pid == first.pid {
			t.Errorf("the task began again as %+v, want the second delivery, elsewhere", second)
		}
		p.awaitIdle("the task")
	}
	t.Logf("after the death of a worker its task ran again after %v at most, limit %v", worst, limit)
	if testkit.FullRun() && worst > limit+50*time.Millisecond {
		t.Errorf("recovery took %v, want %v", worst, limit)
	}
}
