package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// documentedPermissions returns the permissions that the package documentation lists.
func documentedPermissions(t *testing.T) (rights []any) {
	t.Helper()
	text, err := os.ReadFile("doc.go")
	testkit.Must(t, err)
	for _, line := range regexp.MustCompile(`(?m)^//\t\+.*$`).FindAllString(string(text), -1) {
		for word := range strings.FieldsSeq(line[2:]) {
			rights = append(rights, word)
		}
	}
	return rights
}

// useInspector calls every method of an Inspector. letter is the ID of a dead letter, for the methods that need one.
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
	called := []string{"As"} // As sends no command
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

// A Redis user with only the ACL permissions from the package documentation can use the queue: Redis denies no command. Each
// of those permissions is either listed in docs/servers.md or has always been required, so the Redis users of earlier
// versions already have them all. The test also restricts the user to the Redis keys that the first releases documented.
// Those keys are enough for a program that uses no ordering keys, uniqueness keys or limits.
func TestACL_DocumentedPermissionsAreSufficient(t *testing.T) {
	admin := newClient(t)
	user := []any{"ACL", "SETUSER", "worker", "on", ">secret", "resetkeys", "resetchannels", "-@all"}
	for key := range strings.FieldsSeq("tasks dead delayed fence cron schedules paused dedupe:* mover search:* process:*") {
		user = append(user, "~tq:{mail}:"+key)
	}
	testkit.Must(t, admin.Do(t.Context(), append(user, documentedPermissions(t)...)...).Err())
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
		taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}})) // without this hook, the dead letter would be logged
	stopLeader := lead(t, c, 7, reportSchedule(20*time.Millisecond), taskqueue.WithRetention(time.Hour, 100))
	testkit.Eventually(t, "the failing task is dead-lettered", func() bool { return stats(t, c).Dead == 1 })
	_ = stopLeader()
	testkit.Eventually(t, "the scheduled tasks are done", func() bool { return idle(t, admin) })
	stop()
	i := inspector(t, c)
	letters, err := i.Dead(t.Context(), "", 10)
	testkit.Must(t, err)
	useInspector(t, i, letters[0].ID)
	denied, err := admin.ACLLog(t.Context(), 100).Result()
	denied = slices.DeleteFunc(denied, func(e *redis.ACLLogEntry) bool { return e.Object == turnsKey }) // repairing the index is optional
	if err != nil || len(denied) > 0 || log.String() != "" {
		t.Errorf("ACL LOG = %v, %v, and the log is %q; want both empty", denied, err, log.String())
	}
}

// A client that may not run XINFO cannot check whether a task's consumer group still exists. When such a client moves a due
// retry or a dead letter to the stream, the task must therefore stay addressed to its group.
func TestACL_WithoutXINFOTaskKeepsItsGroup(t *testing.T) {
	t.Parallel()
	moves := map[string]func(t *testing.T, admin, guest *redis.Client){
		"a retry that is due": func(t *testing.T, admin, guest *redis.Client) {
			testkit.Must(t, admin.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: packed("payload", `"p"`, "group", "workers")}).Err())
			lead(t, guest, 1)
		},
		"a dead letter": func(t *testing.T, admin, guest *redis.Client) {
			letter, err := admin.XAdd(t.Context(), &redis.XAddArgs{Stream: deadKey, Values: []any{"payload", `"p"`, "group", "workers"}}).Result()
			testkit.Must(t, err)
			_, err = inspector(t, guest).Requeue(t.Context(), letter)
			testkit.Must(t, err)
		},
	}
	for name, move := range moves {
		t.Run(name, func(t *testing.T) {
			admin := newClient(t)
			for _, group := range []string{"workers", "audit"} {
				testkit.Must(t, admin.XGroupCreateMkStream(t.Context(), tasksKey, group, "0").Err())
			}
			testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "on", "nopass", "~*", "+@all", "-xinfo").Err())
			move(t, admin, client(t, &redis.Options{Addr: admin.Options().Addr, Username: "guest", Password: "any"}))
			testkit.Eventually(t, "the task is in the stream", func() bool { return admin.XLen(t.Context(), tasksKey).Val() == 1 })
			if task := admin.XRange(t.Context(), tasksKey, "-", "+").Val()[0]; task.Values["group"] != "workers" {
				t.Errorf("the task is %v, want it addressed to the group workers", task.Values)
			}
		})
	}
}

// Each consumer group has its own FIFO for an ordering key. A client that may not run XINFO cannot list the groups, so it
// cannot find those FIFOs. Publish and Cancel must then fail without writing anything, because otherwise a task could run at
// the same time as the previous task with its key.
func TestACL_OrderingKeysRequireXINFO(t *testing.T) {
	admin, turns := newClient(t), taskqueue.OneAtATime("ada")
	createGroups(t, admin, "workers")
	first := publish(t, admin, "first", turns)
	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "on", "nopass", "~*", "+@all", "-xinfo").Err())
	guest := client(t, &redis.Options{Addr: admin.Options().Addr, Username: "guest", Password: "any"})
	p, err := taskqueue.NewProducer[string](guest, "mail")
	testkit.Must(t, err)
	before := contents(t, admin)
	_, err = p.Publish(t.Context(), "second", turns, taskqueue.Dedupe("k", time.Hour))
	if !strings.Contains(fmt.Sprint(err), "needs the command XINFO") || errors.Is(err, taskqueue.ErrUnknown) {
		t.Errorf("Publish: %v, want a refusal that names the command", err)
	}
	if _, err := inspector(t, guest).Cancel(t.Context(), first); !strings.Contains(fmt.Sprint(err), "needs the command XINFO") {
		t.Errorf("Cancel: %v, want a refusal that names the command", err)
	}
	if after := contents(t, admin); !reflect.DeepEqual(after, before) {
		t.Errorf("the rejected calls changed the data to %q, want %q", after, before)
	}

	// A leader that may not run XINFO starts the next task of no ordering key, and does not move the delayed task. The
	// leader logs which permission to grant, and continues once the permission is granted.
	log := noticetest.Capture(t)
	publish(t, admin, "delayed", turns, taskqueue.Delay(time.Millisecond))
	testkit.Eventually(t, "the delayed task is due", func() bool { return time.Now().After(stats(t, admin).NextDue) })
	lead(t, guest, 1)
	testkit.Eventually(t, "the problem is logged", func() bool { return log.String() != "" })
	if text := log.String(); !strings.Contains(text, "grant the Redis user") || !strings.Contains(text, "XINFO") || stats(t, admin).Delayed != 1 {
		t.Errorf("the log is %q and the stats are %+v, want advice to grant XINFO and one delayed task", text, stats(t, admin))
	}
	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "+xinfo").Err())
	testkit.Eventually(t, "the task waits for its ordering key", func() bool { return stats(t, admin).InTurn == 1 })
}

// A program that only monitors a queue can use a read-only Redis user.
func TestACL_StatsWorksWithReadOnlyUser(t *testing.T) {
	t.Parallel()
	admin := newClient(t)
	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "watcher", "on", "nopass", "~*", "+@read", "+@connection").Err())
	publish(t, admin, "task")
	seen, err := inspector(t, client(t, &redis.Options{Addr: admin.Options().Addr, Username: "watcher", Password: "any"})).Stats(t.Context())
	if want := stats(t, admin); err != nil || !reflect.DeepEqual(seen, want) || seen.Oldest.IsZero() {
		t.Errorf("stats are %+v, %v; want %+v", seen, err, want)
	}
}

// A consumer whose Redis user lacks a permission for moving delayed tasks still runs the tasks that have no delay, and logs
// the problem once. The consumer never does half a move: it does not add a task to the stream unless it can also remove the
// task from the set of delayed tasks.
func TestACL_ConsumerDeniedMovingDelayedTasksStillRunsUndelayedTasks(t *testing.T) {
	for _, denied := range []string{"-zrange", "-zrem", "-zrangebyscore", "-set"} {
		t.Run(denied, func(t *testing.T) {
			admin := newClient(t)
			testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "guest", "on", "nopass", "~*", "+@all", denied).Err())
			c := client(t, &redis.Options{Addr: admin.Options().Addr, Username: "guest", Password: "any"})
			log := noticetest.Capture(t)
			var runs atomic.Int64
			publish(t, admin, "later", taskqueue.Delay(time.Millisecond))
			start(t, c, func(context.Context, taskqueue.Task[string]) error {
				runs.Add(1)
				return nil
			})
			publish(t, admin, "now")
			if denied == "-set" { // the consumer still moves tasks, but cannot announce that it is the mover
				testkit.Eventually(t, "both tasks are done", func() bool { return idle(t, admin) })
				return
			}
			testkit.Eventually(t, "the problem is logged", func() bool { return log.String() != "" })
			testkit.Eventually(t, "the task without a delay has run", func() bool { return runs.Load() == 1 })
			if text := log.String(); !strings.Contains(text, "cannot move delayed tasks") || !strings.Contains(text, "grant the Redis user") {
				t.Errorf("the log is %q, want the problem and the advice to grant a permission", text)
			}
			start(t, admin, doNothing)
			testkit.Eventually(t, "another consumer has moved the delayed task", func() bool { return idle(t, admin) })
		})
	}
}
