package taskqueue_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript/scripttest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Random sequences of operations must have the same effect on Redis as on keyModel. The operations cover ordering keys, both
// kinds of uniqueness keys, delays, retries, Later, cancellation, limits, several groups and crashes. No Maintainer runs
// here to repair the index (the sorted set that records where each task with a key is), so every script has to keep the
// index correct by itself.
func TestProveOrderingAndUniqueness_RandomOperationsMatchReferenceModel(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for seed := range scaled(50, 2_000) { // seed 46 is the first that catches the mutant passer-ends-the-turn
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { playKeys(t, c, seed) })
	}
}

// In the random sequences of the model test, every script accesses only the Redis keys that it declares in KEYS.
func TestProveScripts_AccessOnlyDeclaredKeys(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for seed := range scaled(4, 100) {
		scripttest.OnlyDeclaredKeys(t, c, func() { playKeys(t, c, seed) })
	}
}

// playKeys runs one random trial. If the machine is too slow for the visibility timeout, it starts again with a longer one.
func playKeys(t *testing.T, c *redis.Client, seed int) {
	for timeout := 10 * time.Millisecond; ; timeout *= 2 {
		testkit.Must(t, c.FlushAll(t.Context()).Err())
		tr := &keyTrial{
			t: t, c: c, q: newQueue(t, c), i: inspector(t, c), steps: taskqueue.Steps{Client: c, Queue: queue},
			dice: rand.New(rand.NewPCG(uint64(seed), 2)), visibility: timeout,
		}
		tr.m.groups = []string{"bills", "audit", "search"}[:1+seed%3]
		tr.limit = pick(tr, 2, 4, taskqueue.MaxCount)
		if tr.play(); !tr.tooSlow {
			return
		}
	}
}

// A keyTrial runs the same steps on a keyModel and on a server.
type keyTrial struct {
	t     *testing.T
	c     *redis.Client
	q     *taskqueue.Queue
	i     *taskqueue.Inspector
	steps taskqueue.Steps
	dice  *rand.Rand
	m     keyModel

	limit      int
	visibility time.Duration
	tooSlow    bool
	// tasks are all tasks that were published.
	tasks []*modelTask
	log   []string
}

func pick[T any](tr *keyTrial, choices ...T) T { return choices[tr.dice.IntN(len(choices))] }

func (tr *keyTrial) note(format string, args ...any) {
	tr.log = append(tr.log, fmt.Sprintf(format, args...))
}

func (tr *keyTrial) fatal(format string, args ...any) {
	tr.t.Helper()
	tr.t.Fatalf("%s; with the limit %d, after\n%s", fmt.Sprintf(format, args...), tr.limit, strings.Join(tr.log, "\n"))
}

func (tr *keyTrial) play() {
	for range pick(tr, 0, 0, 4) {
		pick(tr, tr.publish, tr.publish, tr.cancel, tr.tick)()
	}
	createGroups(tr.t, tr.c, tr.m.groups...)
	tr.m.started = true
	for range 80 {
		pick(tr, tr.publish, tr.publish, tr.publish, tr.take, tr.take, tr.take, tr.take, tr.end, tr.end, tr.end, tr.end,
			tr.later, tr.cancel, tr.cancel, tr.tick, tr.requeue, tr.crash)()
		if tr.tooSlow {
			return
		}
	}
	tr.addLateGroup()
	tr.empty()
}

// publish publishes up to three tasks with the same options in quick succession, so that they may be due in the same millisecond.
func (tr *keyTrial) publish() {
	key, unique := pick(tr, "", "a", "a", "b", "c"), pick(tr, "", "", "", "a", "u")
	delay := pick(tr, 0, 0, 0, 0, time.Millisecond, time.Millisecond, time.Hour)
	opts := []taskqueue.PublishOption{taskqueue.Delay(delay)}
	if key != "" {
		opts = append(opts, taskqueue.OneAtATime(key))
	}
	untilStarted := unique != "" && pick(tr, false, true)
	if untilStarted {
		opts = append(opts, taskqueue.UniqueUntilStarted(unique))
	} else if unique != "" {
		opts = append(opts, taskqueue.Unique(unique))
	}
	p := producer(tr.t, tr.c)
	for range 1 + tr.dice.IntN(3) {
		r, err := p.Publish(tr.t.Context(), fmt.Sprint(tr.dice.IntN(10)), opts...)
		testkit.Must(tr.t, err)
		tr.note("publish with key %q, unique %q (until started: %t), delay %v: %+v", key, unique, untilStarted, delay, r)
		holders := tr.m.holders(unique, untilStarted)
		if r.Already != (len(holders) > 0) || r.Already && !slices.Contains(holders, r.ID) {
			tr.fatal("uniqueness: the receipt is %+v, and the key belongs to %q", r, holders)
		}
		if r.Already {
			continue
		}
		task := &modelTask{id: r.ID, key: key, unique: unique, untilStarted: untilStarted, long: delay == time.Hour}
		if tr.tasks = append(tr.tasks, task); delay > 0 {
			tr.m.delayed = append(tr.m.delayed, task)
		} else {
			tr.m.enqueue(task, tr.m.groups...)
		}
	}
}

// tick waits until the short delays have passed, and moves the due tasks to the stream.
func (tr *keyTrial) tick() {
	time.Sleep(5 * time.Millisecond) // a delay of 1 ms may be a millisecond longer for each group
	testkit.Must(tr.t, tr.steps.Promote(tr.t.Context()))
	tr.note("tick")
	tr.m.endShortDelays()
}

// take reads all tasks that a random group can get, and checks them against the model.
func (tr *keyTrial) take() {
	group := pick(tr, tr.m.groups...)
	for more := true; more; {
		entries, err := tr.steps.Take(tr.t.Context(), group, "one", tr.limit)
		testkit.Must(tr.t, err)
		for _, e := range entries {
			switch {
			case cmp.Or(e.Fields["group"], group) == group:
				tr.start(e)
			case group == "audit": // like a client of the gateway
				testkit.Must(tr.t, tr.q.Finish(tr.t.Context(), e.Attempt))
			default:
				testkit.Must(tr.t, tr.steps.Skip(tr.t.Context(), e))
			}
		}
		more = len(entries) > 0
	}
	held := len(tr.m.copies(func(c *modelCopy) bool { return c.group == group && c.isHeld() }))
	ready := tr.m.copies(func(c *modelCopy) bool {
		return c.group == group && c.state == stateQueued && tr.m.predecessor(c, c.task.shared) == nil
	})
	if held > tr.limit {
		tr.fatal("limit: %s runs %d tasks", group, held)
	} else if held < tr.limit && len(ready) > 0 {
		tr.fatal("blocked: %s does not get %s with key %q", group, ready[0].task.id, ready[0].task.key)
	}
}

// start checks that a task may run now.
func (tr *keyTrial) start(e taskqueue.Entry) {
	id, group := cmp.Or(e.Fields["task"], e.ID), e.Attempt.Group
	tr.note("%s starts %s", group, id)
	found := tr.m.copies(func(c *modelCopy) bool { return c.task.id == id && c.group == group && c.state == stateQueued })
	if len(found) != 1 {
		tr.fatal("delivery: %s gets %s, which is not queued", group, id)
	}
	task := found[0].task
	if before := tr.m.predecessor(found[0], task.shared && !task.followed); before != nil && before.isHeld() {
		tr.fatal("exclusion: %s gets %s while %s runs", group, id, before.task.id)
	} else if before != nil {
		tr.fatal("order: %s gets %s before %s", group, id, before.task.id)
	}
	found[0].state, found[0].attempt, found[0].delivered = stateRunning, e.Attempt, true
}

// pauseStates maps the delay of a retry or of Later to the state that the task then has.
var pauseStates = map[time.Duration]copyState{0: stateQueued, time.Millisecond: stateShortPause, time.Hour: stateLongPause}

// end finishes, releases or fails a random running task.
func (tr *keyTrial) end() {
	held := tr.m.copies((*modelCopy).isHeld)
	if len(held) == 0 {
		return
	}
	c, how := pick(tr, held...), pick(tr, "finish", "finish", "finish", "release", "fail", "fail")
	var want, err error
	if c.state == stateCanceled {
		want = taskqueue.ErrCancelled
	}
	c.state = stateEnded
	switch how {
	case "finish":
		err = tr.q.Finish(tr.t.Context(), c.attempt)
	case "release":
		if err = tr.q.Release(tr.t.Context(), c.attempt); want == nil {
			c.state = stateQueued
		}
	case "fail":
		f := taskqueue.Failure{
			RetryStream: tasksKey, DeadStream: deadKey, Delayed: delayedKey, MaxRetries: 1, Delay: pick(tr, 0, time.Millisecond, time.Hour),
		}
		if _, err = tr.q.Fail(tr.t.Context(), c.attempt, f); want == nil && c.retries < f.MaxRetries {
			c.state, c.retries, c.deaths = pauseStates[f.Delay], c.retries+1, 0
		}
	}
	tr.note("%s: %s %s, then state %d", c.group, how, c.task.id, c.state)
	if !errors.Is(err, want) {
		tr.fatal("outcome: the answer is %v, want %v", err, want)
	}
}

// later postpones all running tasks of a random group in one call, as if their handlers had returned Later.
func (tr *keyTrial) later() {
	group, pause := pick(tr, tr.m.groups...), pick(tr, time.Millisecond, time.Millisecond, time.Hour)
	var attempts []taskqueue.Attempt
	for _, c := range tr.m.copies(func(c *modelCopy) bool { return c.group == group && c.state == stateRunning }) {
		c.state, c.deaths, attempts = pauseStates[pause], 0, append(attempts, c.attempt)
		tr.note("%s: %s later by %v", group, c.task.id, pause)
	}
	if len(attempts) > 0 {
		testkit.Must(tr.t, tr.steps.Later(tr.t.Context(), pause, attempts...))
	}
}

// cancel cancels any task or, more often, one that has started.
func (tr *keyTrial) cancel() {
	tasks := tr.tasks
	if started := tr.m.copies(func(c *modelCopy) bool { return c.state != stateQueued }); len(started) > 0 && tr.dice.IntN(3) > 0 {
		tasks = []*modelTask{pick(tr, started...).task}
	}
	if len(tasks) > 0 {
		tr.cancelTask(pick(tr, tasks...).id)
	}
}

func (tr *keyTrial) cancelTask(id string) {
	got, err := tr.i.Cancel(tr.t.Context(), id)
	testkit.Must(tr.t, err)
	tr.note("cancel %s: %v", id, got)
	if want := tr.m.cancel(id); got != want {
		tr.fatal("cancel: the result is %q, want %q", got, want)
	}
}

// requeue requeues the oldest dead letter.
func (tr *keyTrial) requeue() {
	letters, err := tr.i.Dead(tr.t.Context(), "", 1)
	testkit.Must(tr.t, err)
	for _, l := range letters {
		_, err := tr.i.Requeue(tr.t.Context(), l.ID)
		testkit.Must(tr.t, err)
		tr.note("%s: requeue %s", l.Fields["group"], l.Task)
		task := &modelTask{id: l.Task, key: l.Fields["key"]}
		if l.Fields["unique_until"] == "" { // Unique takes its key again
			task.unique = l.Fields["unique_key"]
		}
		tr.m.enqueue(task, l.Fields["group"])
	}
}

// crash lets the visibility timeout pass for a random group. Some of its tasks are abandoned, as if their workers had died,
// and must be reclaimed. The others are extended.
func (tr *keyTrial) crash() {
	group := pick(tr, tr.m.groups...)
	time.Sleep(tr.visibility + 2*time.Millisecond)
	began := time.Now()
	var abandoned []*modelCopy
	for _, c := range tr.m.copies(func(c *modelCopy) bool { return c.group == group && c.isHeld() }) {
		if tr.dice.IntN(3) == 0 {
			abandoned = append(abandoned, c)
			tr.note("%s: the worker of %s dies", group, c.task.id)
		} else if err := tr.q.Extend(tr.t.Context(), c.attempt); err != nil && c.state != stateCanceled {
			tr.fatal("outcome: extending %s: %v", c.task.id, err)
		}
	}
	taken := tr.reclaim(group)
	if tr.tooSlow = time.Since(began) >= tr.visibility-2*time.Millisecond; tr.tooSlow {
		return
	}
	tr.note("%s: the visibility timeout passes", group)
	for _, c := range abandoned {
		if c.deaths++; c.state == stateCanceled || c.deaths == 2 {
			c.state = stateEnded
		} else if c.attempt.Deliveries++; taken[c.attempt.ID] == c.attempt {
			delete(taken, c.attempt.ID)
		} else {
			tr.fatal("delivery: %s is not taken over", c.task.id)
		}
	}
	if len(taken) > 0 {
		tr.fatal("delivery: %v are taken over", taken)
	}
}

// reclaim returns the attempts that a consumer takes over, by entry.
func (tr *keyTrial) reclaim(group string) map[string]taskqueue.Attempt {
	taken := make(map[string]taskqueue.Attempt)
	args := taskqueue.ReclaimArgs{
		Stream: tasksKey, Group: group, Consumer: "one", DeadStream: deadKey, Visibility: tr.visibility, Count: 100, MaxDeliveries: 2,
	}
	for more := true; more; more = args.Cursor != "" {
		r, err := tr.q.Reclaim(tr.t.Context(), args)
		testkit.Must(tr.t, err)
		for _, e := range r.Entries {
			taken[e.ID] = e.Attempt
		}
		args.Cursor = r.Cursor
	}
	return taken
}

// addLateGroup checks that a group that is created now gets at most one task with each key.
func (tr *keyTrial) addLateGroup() {
	entries, err := tr.q.Consume(tr.t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: "late", Consumer: "one", Count: taskqueue.MaxCount})
	testkit.Must(tr.t, errors.Join(err, tr.c.XGroupDestroy(tr.t.Context(), tasksKey, "late").Err()))
	running := make(map[string]bool)
	for _, e := range entries {
		if key := e.Fields["key"]; key != "" && e.Fields["group"] == "" {
			if running[key] {
				tr.fatal("late group: it gets several tasks with the key %q at once", key)
			}
			running[key] = true
		}
	}
}

// empty cancels all tasks, and checks that nothing is left of them.
func (tr *keyTrial) empty() {
	for _, task := range tr.tasks {
		tr.cancelTask(task.id)
	}
	for len(tr.m.copies((*modelCopy).isHeld)) > 0 {
		tr.end()
	}
	left := slices.Concat(tr.c.ZRange(tr.t.Context(), turnsKey, 0, -1).Val(), tr.c.ZRange(tr.t.Context(), delayedKey, 0, -1).Val())
	for _, group := range tr.m.groups {
		for _, consumer := range tr.c.XInfoConsumers(tr.t.Context(), tasksKey, group).Val() {
			if consumer.Name != "one" {
				left = append(left, consumer.Name)
			}
		}
	}
	if len(left) > 0 {
		tr.fatal("leak: the server still has %q", left)
	}
}
