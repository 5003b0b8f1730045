package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Keys by which consumers share the work that one of them does for all.
const moverKey = "tq:{mail}:mover"

// calls returns how often the server has run a command, also within scripts.
func calls(t *testing.T, c *redis.Client, command string) int {
	t.Helper()
	found := regexp.MustCompile(`cmdstat_` + command + `:calls=(\d+)`).FindStringSubmatch(c.Info(t.Context(), "commandstats").Val())
	if found == nil {
		return 0
	}
	n, err := strconv.Atoi(found[1])
	must(t, err)
	return n
}

// One of many consumers moves the delayed tasks, and one at a time looks for tasks of dead consumers. So what they ask the
// server for that does not depend on how many they are.
func TestOneConsumerWorksForAll(t *testing.T) {
	const consumers, reclaim = 30, time.Second
	c := client(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr(), PoolSize: 4 * consumers})
	for range consumers {
		start(t, c, doNothing, taskqueue.WithReclaim(reclaim))
	}
	awaitBlocked(t, c, consumers)
	<-time.After(2 * reclaim) // in which those that began together agree
	began, looks, searches := time.Now(), calls(t, c, "zrange"), calls(t, c, "xpending")
	<-time.After(4 * reclaim)
	looks, searches = calls(t, c, "zrange")-looks, calls(t, c, "xpending")-searches
	took := time.Since(began)
	if most := int(2*took/time.Second) + 2; looks > most || looks == 0 {
		t.Errorf("%d looks at the delayed tasks in %v, want 1 to %d", looks, took, most)
	}
	if most := int(2*took/reclaim) + 2; searches > most || searches == 0 {
		t.Errorf("%d looks for tasks of dead consumers in %v, want 1 to %d", searches, took, most)
	}
	publish(t, c, "p", taskqueue.Delay(time.Millisecond))
	await(t, "a delayed task", func() bool { return idle(t, c) })
}

// If the consumer that moves delayed tasks dies, another one takes its place.
func TestTheDeadMoveNoTasks(t *testing.T) {
	c := newClient(t)
	must(t, c.Set(t.Context(), moverKey, "~ the greatest ID, of a consumer that has died", 300*time.Millisecond).Err())
	start(t, c, doNothing)
	publish(t, c, "p", taskqueue.Delay(time.Millisecond))
	await(t, "the task", func() bool { return idle(t, c) })
}

// A consumer that stops leaves that to another one at once.
func TestWhoStopsMovesNoTasks(t *testing.T) {
	c := newClient(t)
	stop := start(t, c, doNothing)
	await(t, "its beginning", func() bool { return c.Exists(t.Context(), moverKey, tasksKey).Val() == 2 })
	stop()
	if c.Exists(t.Context(), moverKey).Val() != 0 {
		t.Error("it has stopped, and seems to move tasks")
	}
	await(t, "only the stream to be left", func() bool { return slices.Equal(c.Keys(t.Context(), "*").Val(), []string{tasksKey}) })
}

// documentedRights returns the permissions that the package documentation lists.
func documentedRights(t *testing.T) (rights []any) {
	t.Helper()
	text, err := os.ReadFile("doc.go")
	must(t, err)
	for _, line := range regexp.MustCompile(`(?m)^//\t\+.*$`).FindAllString(string(text), -1) {
		for word := range strings.FieldsSeq(line[2:]) {
			rights = append(rights, word)
		}
	}
	return rights
}

// useInspector calls every method of an Inspector, at least once on a dead letter.
func useInspector(t *testing.T, i *taskqueue.Inspector, letter string) {
	t.Helper()
	ctx := t.Context()
	const group, all = taskqueue.DefaultGroup, 10
	acts := []struct {
		method string
		call   func() error
	}{
		{"Pause", func() error { _, err := i.Pause(ctx); return err }},
		{"Resume", func() error { _, err := i.Resume(ctx); return err }},
		{"Exists", func() error { _, err := i.Exists(ctx); return err }},
		{"Stats", func() error { _, err := i.Stats(ctx); return err }},
		{"Dead", func() error { _, err := i.Dead(ctx, "", all); return err }},
		{"NewestDead", func() error { _, err := i.NewestDead(ctx, "", all); return err }},
		{"Find", func() error { _, _, err := i.Find(ctx, letter); return err }},
		{"Requeue", func() error { _, err := i.Requeue(ctx, letter); return err }},
		{"RequeueAll", func() error { _, err := i.RequeueAll(ctx, ""); return err }},
		{"Purge", func() error { _, err := i.Purge(ctx, letter); return err }},
		{"PurgeAll", func() error { _, err := i.PurgeAll(ctx, ""); return err }},
		{"Consumers", func() error { _, err := i.Consumers(ctx, group); return err }},
		{"Waiting", func() error { _, err := i.Waiting(ctx, group, all); return err }},
		{"Running", func() error { _, err := i.Running(ctx, group, all); return err }},
		{"Delayed", func() error { _, err := i.Delayed(ctx, all); return err }},
		{"Cancel", func() error { _, err := i.Cancel(ctx, letter); return err }},
		{"CreateGroup", func() error { _, err := i.CreateGroup(ctx, "audit", taskqueue.NewTasks); return err }},
	}
	called := []string{"As"} // it asks no server
	for _, act := range acts {
		if err := act.call(); err != nil {
			t.Errorf("%s: %v", act.method, err)
		}
		called = append(called, act.method)
	}
	for m := range reflect.TypeOf(i).Methods() {
		if !slices.Contains(called, m.Name) {
			t.Errorf("%s is not called", m.Name)
		}
	}
}

// The permissions in the package documentation are sufficient, and the server has nothing to complain about. All of them
// are in docs/servers.md, or are those that a queue has always needed, so users of earlier versions have them. A program without
// ordering keys, uniqueness keys and limits needs only the keys that the first releases documented.
func TestTheDocumentedRightsAreSufficient(t *testing.T) {
	admin := newClient(t)
	user := []any{"ACL", "SETUSER", "worker", "on", ">secret", "resetkeys", "resetchannels", "-@all"}
	for key := range strings.FieldsSeq("tasks dead delayed fence cron schedules paused dedupe:* mover search:* process:*") {
		user = append(user, "~tq:{mail}:"+key)
	}
	must(t, admin.Do(t.Context(), append(user, documentedRights(t)...)...).Err())
	c := client(t, &redis.Options{Addr: admin.Options().Addr, Username: "worker", Password: "secret", DisableIdentity: true})
	publish(t, c, "fails", taskqueue.MaxRetries(1), taskqueue.Dedupe("k", time.Minute))
	publish(t, c, "later", taskqueue.Delay(time.Millisecond))
	expire(t, admin, takeAs(t, admin, "dying"))
	log := noticetest.Capture(t)
	stop := start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "fails" {
			return errors.New("no")
		}
		return nil
	}, taskqueue.WithName("me"), taskqueue.WithBackoff(time.Millisecond, time.Millisecond), taskqueue.WithVisibility(visibility),
		taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}})) // or the log tells of the dead letter
	stopLeader := lead(t, c, 7, reports(20*time.Millisecond), taskqueue.WithRetention(time.Hour, 100))
	await(t, "all outcomes", func() bool { return stats(t, c).Dead == 1 })
	_ = stopLeader()
	await(t, "the ticks", func() bool { return idle(t, admin) })
	stop()
	i := inspector(t, c)
	letters, err := i.Dead(t.Context(), "", 10)
	must(t, err)
	useInspector(t, i, letters[0].ID)
	denied, err := admin.ACLLog(t.Context(), 100).Result()
	denied = slices.DeleteFunc(denied, func(e *redis.ACLLogEntry) bool { return e.Object == turnsKey }) // the optional repair
	if err != nil || len(denied) > 0 || log.String() != "" {
		t.Errorf("the server has denied %v, %v; the log is %q", denied, err, log.String())
	}
}

// Whoever may not ask for the groups leaves a task to the group that it is for.
func TestWithoutTheRightToAskForGroups(t *testing.T) {
	moves := map[string]func(t *testing.T, admin, guest *redis.Client){
		"a retry that is due": func(t *testing.T, admin, guest *redis.Client) {
			must(t, admin.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: packed("payload", `"p"`, "group", "workers")}).Err())
			lead(t, guest, 1)
		},
		"a dead letter": func(t *testing.T, admin, guest *redis.Client) {
			letter, err := admin.XAdd(t.Context(), &redis.XAddArgs{Stream: deadKey, Values: []any{"payload", `"p"`, "group", "workers"}}).Result()
			must(t, err)
			_, err = inspector(t, guest).Requeue(t.Context(), letter)
			must(t, err)
		},
	}
	for name, move := range moves {
		t.Run(name, func(t *testing.T) {
			admin := newClient(t)
			for _, group := range []string{"workers", "audit"} {
				must(t, admin.XGroupCreateMkStream(t.Context(), tasksKey, group, "0").Err())
			}
			must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "on", "nopass", "~*", "+@all", "-xinfo").Err())
			move(t, admin, client(t, &redis.Options{Addr: admin.Options().Addr, Username: "guest", Password: "any"}))
			await(t, "the task", func() bool { return admin.XLen(t.Context(), tasksKey).Val() == 1 })
			if task := admin.XRange(t.Context(), tasksKey, "-", "+").Val()[0]; task.Values["group"] != "workers" {
				t.Errorf("the task is %v, want it to be for its group alone", task.Values)
			}
		})
	}
}

// Whoever may not ask for the groups cannot know the lines of a key, and would let a task run beside the one before it.
func TestTurnsNeedTheRightToAskForGroups(t *testing.T) {
	admin, turns := newClient(t), taskqueue.OneAtATime("ada")
	createGroups(t, admin, "workers")
	first := publish(t, admin, "first", turns)
	must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "on", "nopass", "~*", "+@all", "-xinfo").Err())
	guest := client(t, &redis.Options{Addr: admin.Options().Addr, Username: "guest", Password: "any"})
	p, err := taskqueue.NewProducer[string](guest, "mail")
	must(t, err)
	before := contents(t, admin)
	_, err = p.Publish(t.Context(), "second", turns, taskqueue.Dedupe("k", time.Hour))
	if !strings.Contains(fmt.Sprint(err), "needs the command XINFO") || errors.Is(err, taskqueue.ErrUnknown) {
		t.Errorf("Publish: %v, want a refusal that names the command", err)
	}
	if _, err := inspector(t, guest).Cancel(t.Context(), first); !strings.Contains(fmt.Sprint(err), "needs the command XINFO") {
		t.Errorf("Cancel: %v, want a refusal that names the command", err)
	}
	if after := contents(t, admin); !reflect.DeepEqual(after, before) {
		t.Errorf("it has written: %q, and before there was %q", after, before)
	}

	// A leader ends no turn, and a task that was delayed stays so. The log says what to do, and that is enough.
	log := noticetest.Capture(t)
	publish(t, admin, "delayed", turns, taskqueue.Delay(time.Millisecond))
	await(t, "the time of the task", func() bool { return time.Now().After(stats(t, admin).NextDue) })
	lead(t, guest, 1)
	await(t, "a line in the log", func() bool { return log.String() != "" })
	if text := log.String(); !strings.Contains(text, "grant the Redis user") || !strings.Contains(text, "XINFO") || stats(t, admin).Delayed != 1 {
		t.Errorf("the log is %q, and the stats are %+v", text, stats(t, admin))
	}
	must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "+xinfo").Err())
	await(t, "the task to join its line", func() bool { return stats(t, admin).InTurn == 1 })
}

// A task for a group that does not exist any more is for all, also for those who read the stream themselves.
func TestATaskForAGroupThatIsGone(t *testing.T) {
	c := newClient(t)
	must(t, c.XGroupCreateMkStream(t.Context(), tasksKey, "workers", "0").Err())
	must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: packed("payload", `"p"`, "group", "old")}).Err())
	lead(t, c, 1)
	await(t, "the task", func() bool { return c.XLen(t.Context(), tasksKey).Val() == 1 })
	if task := c.XRange(t.Context(), tasksKey, "-", "+").Val()[0]; len(task.Values) != 1 {
		t.Errorf("the task is %v, want only its payload", task.Values)
	}
}

// Whoever only watches a queue may have a user that can only read.
func TestStatsNeedOnlyTheRightToRead(t *testing.T) {
	admin := newClient(t)
	must(t, admin.Do(t.Context(), "ACL", "SETUSER", "watcher", "on", "nopass", "~*", "+@read", "+@connection").Err())
	publish(t, admin, "task")
	seen, err := inspector(t, client(t, &redis.Options{Addr: admin.Options().Addr, Username: "watcher", Password: "any"})).Stats(t.Context())
	if want := stats(t, admin); err != nil || !reflect.DeepEqual(seen, want) || seen.Oldest.IsZero() {
		t.Errorf("stats are %+v, %v; want %+v", seen, err, want)
	}
}

// A consumer whose user may not move delayed tasks does all else, and says so once. No task is added without being removed
// from the delayed ones.
func TestWithoutTheRightToMoveTasks(t *testing.T) {
	for _, denied := range []string{"-zrange", "-zrem", "-zrangebyscore", "-set"} {
		t.Run(denied, func(t *testing.T) {
			admin := newClient(t)
			must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "on", "nopass", "~*", "+@all", denied).Err())
			c := client(t, &redis.Options{Addr: admin.Options().Addr, Username: "guest", Password: "any"})
			log := noticetest.Capture(t)
			var runs atomic.Int64
			publish(t, admin, "later", taskqueue.Delay(time.Millisecond))
			start(t, c, func(context.Context, taskqueue.Task[string]) error {
				runs.Add(1)
				return nil
			})
			publish(t, admin, "now")
			if denied == "-set" { // it only cannot tell the others
				await(t, "both tasks", func() bool { return idle(t, admin) })
				return
			}
			await(t, "a line in the log", func() bool { return log.String() != "" })
			await(t, "the other task", func() bool { return runs.Load() == 1 })
			if text := log.String(); !strings.Contains(text, "cannot move delayed tasks") || !strings.Contains(text, "grant the Redis user") {
				t.Errorf("the log is %q", text)
			}
			start(t, admin, doNothing)
			await(t, "another consumer to move it", func() bool { return idle(t, admin) })
		})
	}
}

// suspects adds tasks that were each given back by a consumer, after two others had died with them.
func suspects(t *testing.T, c *redis.Client, n int) {
	t.Helper()
	for i := range n {
		must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{
			"payload", fmt.Sprintf(`"suspect %d"`, i), "timestamp", 1, "retry_count", 0, "earlier_deliveries", 2,
		}}).Err())
	}
}

// After a rolling restart, several suspects are new entries of the stream. A consumer runs them one at a time all the same.
func TestSuspectsThatWereGivenBackRunOneAtATime(t *testing.T) {
	const n = 6
	c := newClient(t)
	suspects(t, c, n)
	var now, most atomic.Int64
	var l journal
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		most.Store(max(most.Load(), now.Add(1)))
		<-time.After(20 * time.Millisecond)
		now.Add(-1)
		l.add("%s, delivery %d", task.Payload, task.Deliveries)
		return nil
	})
	await(t, "all of them", func() bool { return idle(t, c) })
	if most.Load() != 1 {
		t.Errorf("%d suspects at a time, want 1", most.Load())
	}
	for i := range n {
		if l.count(fmt.Sprintf("suspect %d, delivery 3", i)) != 1 {
			t.Errorf("log %q, want each one once, with no more deliveries than before", l.all())
			break
		}
	}
}

// Two live processes with a consumer of the same name say so. A process that restarts under its name does not.
func TestNamesakes(t *testing.T) {
	c := newClient(t)
	log := noticetest.Capture(t)
	process := "tq:{mail}:process:workers:me"
	must(t, c.Set(t.Context(), process, "of a process that has crashed", time.Minute).Err())
	checks := func() int { return calls(t, c, "exists") }
	start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(20*time.Millisecond))
	before := checks()
	await(t, "some time", func() bool { return checks() > before+20 })
	if log.String() != "" {
		t.Fatalf("after a restart the log is %q", log.String())
	}
	stop := start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(20*time.Millisecond))
	await(t, "a line in the log", func() bool { return strings.Contains(log.String(), "the same name") })
	if text := log.String(); !strings.Contains(text, "queue mail") || !strings.Contains(text, `\"me\"`) || !strings.Contains(text, "its own name") {
		t.Errorf("the log is %q, want queue, name and remedy", text)
	}
	stop()
}

// Whoever has told of a namesake is silent again once that one has stopped.
func TestANamesakeThatHasStopped(t *testing.T) {
	c := newClient(t)
	var told atomic.Int64
	hooks := taskqueue.WithHooks(taskqueue.Hooks{Error: func(e taskqueue.ErrorEvent) {
		if e.Op == "name" {
			told.Add(1)
		}
	}})
	begin := func() (stop func()) {
		return start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(20*time.Millisecond), hooks)
	}
	pass := func() {
		before := calls(t, c, "exists")
		await(t, "some time", func() bool { return calls(t, c, "exists") > before+10 })
	}
	begin()
	stop := begin()
	await(t, "one to tell of the other", func() bool { return told.Load() > 0 })
	stop()
	pass() // it may be telling now
	before := told.Load()
	pass()
	if more := told.Load() - before; more > 0 {
		t.Errorf("the other consumer has stopped, and it is told of %d more times", more)
	}
}

// Each of two namesakes tells of the other, also one that writes its own ID many times before the other does.
func TestNamesakesWithDifferentIntervals(t *testing.T) {
	c := newClient(t)
	var told atomic.Bool
	hooks := taskqueue.Hooks{Error: func(e taskqueue.ErrorEvent) {
		if e.Op == "name" {
			told.Store(true)
		}
	}}
	start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(10*time.Millisecond), taskqueue.WithHooks(hooks))
	start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(200*time.Millisecond),
		taskqueue.WithHooks(taskqueue.Hooks{Error: func(taskqueue.ErrorEvent) {}}))
	await(t, "the faster one to tell of the other", told.Load)
}

// An entry that was deleted while a consumer works on it is not taken for one that somebody else has settled, also after an
// extension, with which servers since Redis 7 forget it.
func TestADeletedEntryIsNoLostAttempt(t *testing.T) {
	t.Parallel()
	const visibility = time.Second // a busy machine can delay an extension by more than MinVisibility
	outcomes := map[string]struct {
		err  error
		want string
	}{"done": {nil, "done"}, "failed": {errors.New("no"), "none"}}
	for name, tc := range outcomes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newClient(t)
			var l journal
			id := publish(t, c, "p")
			begun, end := make(chan struct{}), make(chan struct{})
			start(t, c, func(ctx context.Context, _ taskqueue.Task[string]) error {
				close(begun)
				select {
				case <-end:
				case <-ctx.Done():
				}
				return tc.err
			}, taskqueue.WithVisibility(visibility), taskqueue.WithHooks(l.hooks()))
			<-begun
			_, err := c.TxPipelined(t.Context(), func(both redis.Pipeliner) error { // only one extension after it claims the entry
				both.XDel(t.Context(), tasksKey, id)
				return both.ConfigResetStat(t.Context()).Err()
			})
			must(t, err)
			await(t, "an extension", func() bool { return calls(t, c, "xclaim") > 0 })
			<-time.After(2 * visibility) // in which others are due, and the visibility timeout ends
			close(end)
			await(t, "the outcome", func() bool { return l.count(tc.want+" "+id) == 1 })
			if all := l.all(); len(all) != 1 {
				t.Errorf("log %q, want one line", all)
			}
		})
	}
	c := newClient(t)
	q, a := deliverOne(t, c)
	must(t, c.XDel(t.Context(), "tasks", a.ID).Err())
	err := q.Extend(t.Context(), a)
	if err == nil { // before Redis 7
		_, err = q.Fail(t.Context(), a, failure())
	}
	if !errors.Is(err, taskqueue.ErrDeleted) {
		t.Errorf("a deleted entry: %v, want ErrDeleted", err)
	}
}
