package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

const turnsKey = "tq:{" + queue + "}:turns"

// An orderChecker provides a handler that checks that the tasks of each customer run one at a time, in the order of
// publication. A payload is a customer and a number. The number decides whether the task succeeds, fails once, is postponed
// or is skipped.
type orderChecker struct {
	t       *testing.T
	mu      sync.Mutex
	running map[string]bool
	next    map[string]int // number by customer
	done    int
}

func newOrderChecker(t *testing.T) *orderChecker {
	return &orderChecker{t: t, running: make(map[string]bool), next: make(map[string]int)}
}

func (r *orderChecker) handle(_ context.Context, task taskqueue.Task[string]) error {
	number := 0
	if _, err := fmt.Sscanf(task.Payload, task.Key+" %d", &number); err != nil {
		r.t.Errorf("%q has the key %q", task.Payload, task.Key)
	}
	r.begin(task.Key, number)
	time.Sleep(time.Millisecond / 2)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running[task.Key] = false
	if task.Retries == 0 {
		switch number {
		case 3:
			return errors.New("fails once")
		case 5:
			return taskqueue.RetryAfter(10*time.Millisecond, errors.New("fails once"))
		case 7:
			if !r.running[task.ID] { // the first time
				r.running[task.ID] = true
				return taskqueue.Later(time.Millisecond)
			}
		}
	}
	r.next[task.Key]++
	r.done++
	if number == 9 {
		return taskqueue.Skip(errors.New("hopeless"))
	}
	return nil
}

func (r *orderChecker) begin(customer string, number int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running[customer] {
		r.t.Errorf("%s %d begins while another task of %s runs", customer, number, customer)
	}
	if number != r.next[customer] {
		r.t.Errorf("%s %d begins before %d is done", customer, number, r.next[customer])
	}
	r.running[customer] = true
}

func (r *orderChecker) isDone(tasks int) func() bool {
	return func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.done >= tasks
	}
}

// In each consumer group, tasks with the same ordering key run one at a time and in order, despite retries, Later and Skip.
// Afterwards the index is empty.
func TestOneAtATime_RunsTasksInOrderInEveryGroup(t *testing.T) {
	t.Parallel()
	const customers, tasks = 7, 20
	c := newClient(t)
	publishFrom := func(number int) {
		for n := number; n < number+tasks/2; n++ {
			for customer := range customers {
				key := fmt.Sprint("customer-", customer)
				publish(t, c, fmt.Sprint(key, " ", n), taskqueue.OneAtATime(key))
			}
		}
	}
	publishFrom(0) // when there is no group yet
	var all []*orderChecker
	for _, group := range []string{"bills", "audit"} {
		r := newOrderChecker(t)
		all = append(all, r)
		for range 2 {
			start(t, c, r.handle, taskqueue.WithGroup(group), taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}}))
		}
	}
	testkit.Eventually(t, "both groups exist", func() bool { return len(stats(t, c).Groups) == len(all) })
	publishFrom(tasks / 2)
	for _, r := range all {
		testkit.Eventually(t, "all tasks are done", r.isDone(customers*tasks))
	}
	testkit.Eventually(t, "the index and the delayed tasks are empty", func() bool { return c.Exists(t.Context(), turnsKey, delayedKey).Val() == 0 })
}

// Each case fails, finishes or deletes the running first task of an ordering key, and publishes more tasks with that key.
// The test then checks the order in which the tasks are delivered. It consumes with the low-level Queue methods instead of a
// Consumer, to show that a program with its own loop gets this ordering without any extra calls.
func TestOneAtATime_RetryKeepsItsPlaceWhileDelayedAndRequeuedTasksGoLast(t *testing.T) {
	t.Parallel()
	turns := taskqueue.OneAtATime("ada")
	fail := func(reason string) func(*testing.T, *redis.Client, taskqueue.Attempt) {
		return func(t *testing.T, c *redis.Client, first taskqueue.Attempt) {
			publish(t, c, "second", turns)
			_, err := newQueue(t, c).Fail(t.Context(), first, taskqueue.Failure{
				RetryStream: tasksKey, DeadStream: deadKey, Delayed: delayedKey, MaxRetries: 1, Delay: 50 * time.Millisecond, Reason: reason,
			})
			testkit.Must(t, err)
		}
	}
	tests := map[string]struct {
		act  func(t *testing.T, c *redis.Client, first taskqueue.Attempt)
		want []string
	}{
		"a retry keeps its place":     {fail(""), []string{"first", "second"}},
		"a dead letter frees the key": {fail("skip"), []string{"second"}},
		"a dead letter that is requeued goes to the end": {func(t *testing.T, c *redis.Client, first taskqueue.Attempt) {
			fail("skip")(t, c, first)
			_, err := inspector(t, c).RequeueAll(t.Context(), "")
			testkit.Must(t, err)
		}, []string{"second", "first"}},
		"a delayed task joins the order when it is due": {func(t *testing.T, c *redis.Client, first taskqueue.Attempt) {
			publish(t, c, "delayed", turns, taskqueue.Delay(time.Second))
			publish(t, c, "second", turns)
			testkit.Eventually(t, "the delayed task is due", func() bool { return stats(t, c).InTurn == 2 })
			publish(t, c, "third", turns)
			testkit.Must(t, newQueue(t, c).Finish(t.Context(), first))
		}, []string{"second", "delayed", "third"}},
		"a deduplicated task is not added": {func(t *testing.T, c *redis.Client, first taskqueue.Attempt) {
			for range 2 {
				publish(t, c, "second", turns, taskqueue.Dedupe("key", time.Hour))
			}
			testkit.Must(t, newQueue(t, c).Finish(t.Context(), first))
		}, []string{"second"}},
		"a batch keeps its order": {func(t *testing.T, c *redis.Client, first taskqueue.Attempt) {
			_, err := producer(t, c).PublishMany(t.Context(), []string{"second", "third"}, turns)
			testkit.Must(t, err)
			testkit.Must(t, newQueue(t, c).Finish(t.Context(), first))
		}, []string{"second", "third"}},
		"a task that another program deleted frees the key": {func(t *testing.T, c *redis.Client, first taskqueue.Attempt) {
			publish(t, c, "second", turns)
			testkit.Must(t, errors.Join(c.XAck(t.Context(), tasksKey, first.Group, first.ID).Err(), c.XDel(t.Context(), tasksKey, first.ID).Err()))
		}, []string{"second"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			lead(t, c, 1)
			publish(t, c, "first", turns)
			tc.act(t, c, takeOnlyTask(t, c).Attempt)
			for _, want := range tc.want {
				next := takeOnlyTask(t, c)
				if next.Payload() != strconv.Quote(want) {
					t.Errorf("the next task is %s, want %q", next.Payload(), want)
				}
				testkit.Must(t, newQueue(t, c).Finish(t.Context(), next.Attempt))
			}
			if !idle(t, c) {
				t.Error("tasks are left, want an empty queue")
			}
		})
	}
}

// takeOnlyTask reads from the queue, checks that exactly one task is ready, and returns it.
func takeOnlyTask(t *testing.T, c *redis.Client) taskqueue.Entry {
	t.Helper()
	return consumeOne(t, newQueue(t, c), taskqueue.ConsumeArgs{
		Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "one", Count: 10, Block: 20 * time.Second,
	})
}

// The group "audit" runs its tasks without waiting for the group "bills", which has no consumer. Then "bills" is replaced by
// the group "accounts". The new group must run the tasks of an ordering key one at a time, and "audit" must not get its
// finished tasks again.
func TestOneAtATime_GroupThatReplacesDestroyedGroupRunsTasksWithoutOverlap(t *testing.T) {
	t.Parallel()
	const tasks = 3
	c := newClient(t)
	createGroups(t, c, "bills", "audit")
	publishSome := func() {
		for n := range tasks {
			publish(t, c, fmt.Sprint(n), taskqueue.OneAtATime("ada"))
		}
	}
	publishSome()
	var audited, paid, paying atomic.Int64
	start(t, c, func(context.Context, taskqueue.Task[string]) error {
		audited.Add(1)
		return nil
	}, taskqueue.WithGroup("audit"))
	testkit.Eventually(t, "the group audit has run its tasks", func() bool { return audited.Load() == tasks })
	_, err := c.TxPipelined(t.Context(), func(both redis.Pipeliner) error { // one transaction, because a group that is briefly the only one would delete the entries that it skips
		both.XGroupDestroy(t.Context(), tasksKey, "bills")
		return both.XGroupCreate(t.Context(), tasksKey, "accounts", "0").Err()
	})
	testkit.Must(t, err)
	start(t, c, func(context.Context, taskqueue.Task[string]) error {
		if paying.Add(1) > 1 {
			t.Error("two tasks of one customer run at once")
		}
		time.Sleep(10 * time.Millisecond)
		paying.Add(-1)
		paid.Add(1)
		return nil
	}, taskqueue.WithGroup("accounts"), taskqueue.WithConcurrency(4))
	publishSome()
	testkit.Eventually(t, "all tasks are done", func() bool { return paid.Load() == 2*tasks && c.Exists(t.Context(), turnsKey, delayedKey).Val() == 0 })
	if n := audited.Load(); n != 2*tasks {
		t.Errorf("the other group has done %d tasks, want %d", n, 2*tasks)
	}
}

// A program that acknowledges entries with plain XACK leaves their ordering and uniqueness keys in the queue's index. The
// process that moves delayed tasks also cleans up the index (the sweep), and must delete those leftover keys.
func TestMaintainer_FreesOrderingAndUniquenessKeysAfterPlainXACK(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for n := range 3 {
		publish(t, c, "task", taskqueue.OneAtATime(fmt.Sprint("customer-", n)), taskqueue.Unique(fmt.Sprint(n)))
		testkit.Must(t, c.XAck(t.Context(), tasksKey, taskqueue.DefaultGroup, takeOnlyTask(t, c).ID).Err())
	}
	if c.Exists(t.Context(), turnsKey).Val() == 0 {
		t.Fatal("the index is already empty, so the test did not reach its scenario")
	}
	lead(t, c, 1)
	testkit.Eventually(t, "the index is empty", func() bool { return c.Exists(t.Context(), turnsKey).Val() == 0 })
}

// A new task goes to the end of its ordering key's FIFO, even if the server's clock was set back after the previous task was
// added.
func TestOneAtATime_KeepsOrderWhenServerClockIsSetBack(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	publish(t, c, "first", taskqueue.OneAtATime("ada"))
	first, _, _ := strings.Cut(c.ZRange(t.Context(), turnsKey, 0, -1).Val()[0], " ")
	line, at := first[:len(first)-16], first[len(first)-16:]
	micros, err := strconv.ParseInt(at, 10, 64)
	testkit.Must(t, err)
	ahead := line + strconv.FormatInt(micros+time.Hour.Microseconds(), 10)
	testkit.Must(t, c.ZAdd(t.Context(), turnsKey, redis.Z{Member: ahead}).Err())
	publish(t, c, "second", taskqueue.OneAtATime("ada"))
	if all := c.ZRange(t.Context(), turnsKey, 0, -1).Val(); len(all) != 3 || all[1] != ahead {
		t.Errorf("the index is %q, want the second task after %q", all, ahead)
	}
}

// Tasks that are due in the same millisecond keep the order of their publication, whatever their payloads.
func TestPromote_KeepsPublishOrderForEqualDueTimes(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	steps := taskqueue.Steps{Client: c, Queue: queue}
	var want []string
	var attempts []taskqueue.Attempt
	for n := range 50 {
		want = append(want, publish(t, c, fmt.Sprint(99-n)))
		attempts = append(attempts, takeAs(t, c, "one"))
	}
	testkit.Must(t, steps.Later(t.Context(), time.Hour, attempts...))
	for n := range 50 {
		want = append(want, publish(t, c, fmt.Sprint(99-n), taskqueue.Delay(time.Hour), taskqueue.OneAtATime("ada")))
	}
	for _, member := range c.ZRange(t.Context(), delayedKey, 0, -1).Val() {
		testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: member}).Err())
	}
	testkit.Must(t, steps.Promote(t.Context()))
	waiting, err := inspector(t, c).Waiting(t.Context(), taskqueue.DefaultGroup, 100)
	if err != nil || !slices.EqualFunc(waiting, want, func(task taskqueue.TaskInfo, id string) bool { return task.ID == id }) {
		t.Errorf("the tasks wait in the order %+v, %v; want %q", waiting, err, want)
	}
}

// Two delayed tasks with different ordering keys have the same due time, and one of them is deleted directly in Redis. The
// Maintainer's cleanup of the index (the sweep) must not mistake the remaining task for the deleted one: it must free the
// deleted task's ordering key, so that the next task with that key runs.
func TestMaintainer_FreesOrderingKeyOfDeletedTaskDespiteOtherTaskWithSameDueTime(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var attempts []taskqueue.Attempt
	for _, key := range []string{"ada", "bob"} {
		publish(t, c, "first", taskqueue.OneAtATime(key))
		attempts = append(attempts, takeAs(t, c, "one"))
		publish(t, c, "next of "+key, taskqueue.OneAtATime(key))
	}
	testkit.Must(t, taskqueue.Steps{Client: c, Queue: queue}.Later(t.Context(), time.Hour, attempts...))
	testkit.Must(t, c.ZRemRangeByRank(t.Context(), delayedKey, -1, -1).Err())
	lead(t, c, 1)
	if next := takeOnlyTask(t, c); next.Payload() != `"next of bob"` {
		t.Errorf("the next task is %s, want the successor of the deleted task", next.Payload())
	}
}

// Two consumer groups share the FIFO of an ordering key, and both retry the same task. The next task must wait until both
// retries have finished. The index, which identifies a delayed task by its due time, therefore needs a separate member for
// each retry, even if both retries would be due at the same time.
func TestOneAtATime_TracksRetriesOfTwoGroupsSeparatelyIfDueAtSameTime(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	steps, q := taskqueue.Steps{Client: c, Queue: queue}, newQueue(t, c)
	publish(t, c, "first", taskqueue.OneAtATime("ada"))
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	audited, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: "audit", Consumer: "one", Count: 1})
	testkit.Must(t, err)
	testkit.Must(t, steps.Later(t.Context(), time.Hour, takeAs(t, c, "one")))
	due := stats(t, c).NextDue.UnixMilli()
	var taken []redis.Z // occupy every due time that the second retry could get, to force a collision
	for ms := range int64(2000) {
		taken = append(taken, redis.Z{Member: fmt.Sprint(audited[0].Fields["turn"], " @", due+ms)})
	}
	testkit.Must(t, c.ZAdd(t.Context(), turnsKey, taken...).Err())
	before := c.ZCard(t.Context(), turnsKey).Val()
	testkit.Must(t, steps.Later(t.Context(), time.Hour, audited[0].Attempt))
	if after := c.ZCard(t.Context(), turnsKey).Val(); after != before { // the member for the stream entry is replaced by one for the retry
		t.Errorf("the index has %d members, want %d: the second retry has no location of its own", after, before)
	}
}

// A consumer group that is created late gets only the current task of an ordering key, not those that the other groups have
// finished.
func TestOneAtATime_GroupCreatedLaterSkipsTasksThatOtherGroupsFinished(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q := newQueue(t, c)
	_, err := producer(t, c).PublishMany(t.Context(), []string{"first", "second", "third"}, taskqueue.OneAtATime("ada"))
	testkit.Must(t, err)
	createGroups(t, c, "bills", "audit")
	for _, group := range []string{"bills", "audit", "audit", "bills"} {
		entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: group, Consumer: "one", Count: 1})
		testkit.Must(t, err)
		testkit.Must(t, q.Finish(t.Context(), entries[0].Attempt))
	}
	if next := takeOnlyTask(t, c); next.Payload() != `"third"` {
		t.Errorf("the late group got %s, want the third task", next.Payload())
	}
}

// The queue marks ordered tasks with the fields "key" and "turn", but entries from other programs may happen to use the same
// field names. A consumer must be able to process such an entry even if its Redis user has no access to the index of
// ordering keys.
func TestACL_ThirdPartyEntryWithKeyFieldIsConsumedWithoutAccessToOrderingIndex(t *testing.T) {
	t.Parallel()
	admin := newClient(t)
	user := quorumtest.SetUser("worker", "on", ">s3cret", "+@all", "~tq:{mail}:[^t]*", "~"+tasksKey)
	testkit.Must(t, admin.Do(t.Context(), user...).Err())
	testkit.Must(t, admin.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []string{"payload", `"p"`, "key", "order-1", "turn", "left"}}).Err())
	start(t, client(t, &redis.Options{Addr: admin.Options().Addr, Username: "worker", Password: "s3cret"}), doNothing)
	testkit.Eventually(t, "the entry is acknowledged", func() bool { return admin.XLen(t.Context(), tasksKey).Val() == 0 })
}
