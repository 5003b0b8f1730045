package taskqueue_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// When Redis fails, the Run methods of Consumer and Maintainer keep retrying instead of returning an error. If the program
// has set no Error hook, one log line must therefore explain why no tasks are processed.
func TestErrorLog_ExplainsConnectionAndPermissionErrors(t *testing.T) {
	tests := map[string]struct {
		client func(t *testing.T) *redis.Client
		want   []string
	}{
		"a wrong password": {
			func(t *testing.T) *redis.Client {
				return client(t, &redis.Options{Addr: newClient(t).Options().Addr, Username: "nobody", Password: "wrong"})
			},
			[]string{"correct the user name and password", "WRONGPASS"},
		},
		"a missing permission": {
			func(t *testing.T) *redis.Client {
				c := newClient(t)
				testkit.Must(t, c.Do(t.Context(), "ACL", "SETUSER", "guest", "on", "nopass", "~*", "+@all", "-xreadgroup", "-zrange").Err())
				testkit.Must(t, c.Set(t.Context(), moverKey, "another consumer", 6*time.Second).Err())
				return client(t, &redis.Options{Addr: c.Options().Addr, Username: "guest", Password: "any"})
			},
			[]string{"grant the Redis user the command", "NOPERM"},
		},
		"a server that is down": {
			func(t *testing.T) *redis.Client {
				server := quorumtest.RedisServer(t)
				testkit.Must(t, server.Kill())
				return client(t, &redis.Options{Addr: server.Addr(), MaxRetries: -1})
			},
			[]string{"check that Redis is running", "connection refused"},
		},
	}
	loops := map[string]struct {
		run  func(t *testing.T, c *redis.Client)
		want string
	}{
		"a Consumer":   {func(t *testing.T, c *redis.Client) { start(t, c, doNothing) }, "the consumer of queue mail cannot fetch tasks"},
		"a Maintainer": {func(t *testing.T, c *redis.Client) { lead(t, c, 7) }, "the maintainer of queue mail cannot add tasks that are due"},
	}
	for name, tc := range tests {
		for loop, l := range loops {
			t.Run(loop+": "+name, func(t *testing.T) {
				c, log := tc.client(t), noticetest.Capture(t)
				l.run(t, c)
				testkit.Eventually(t, "the problem is logged", func() bool { return log.String() != "" })
				<-time.After(100 * time.Millisecond) // let it retry, which must not log a second line
				text := log.String()
				if strings.Count(text, "\n") != 1 {
					t.Errorf("the log is %q, want one line", text)
				}
				for _, part := range append(tc.want, l.want) {
					if !strings.Contains(text, part) {
						t.Errorf("the log is %q, want it to contain %q", text, part)
					}
				}
			})
		}
	}
}

// A dead letter needs an operator's attention, so it is logged, unless the program has set a hook for that event.
func TestErrorLog_ReportsDeadLettersUnlessHookIsSet(t *testing.T) {
	skip := func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Retries == 0 {
			return errors.New("this is tried again, so nobody needs to know")
		}
		return taskqueue.Skip(errors.New("no such address"))
	}
	tests := map[string]struct {
		deliveries int64 // earlier deliveries, to consumers that died
		hooks      taskqueue.Hooks
		want       string
	}{
		"a failure":                        {0, taskqueue.Hooks{}, "no such address"},
		"a failure, with a hook":           {0, taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}}, ""},
		"consumers that died":              {5, taskqueue.Hooks{}, "maximum number of deliveries"},
		"consumers that died, with a hook": {5, taskqueue.Hooks{Poisoned: func(taskqueue.PoisonedEvent) {}}, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			log := noticetest.Capture(t)
			testkit.Must(t, c.XGroupCreateMkStream(t.Context(), tasksKey, taskqueue.DefaultGroup, "0").Err())
			id := publish(t, c, "p")
			if tc.deliveries > 0 {
				testkit.Must(t, c.XReadGroup(t.Context(), &redis.XReadGroupArgs{Group: taskqueue.DefaultGroup, Consumer: "dead", Streams: []string{tasksKey, ">"}}).Err())
				testkit.Must(t, c.Do(t.Context(), "XCLAIM", tasksKey, taskqueue.DefaultGroup, "dead", 0, id, "IDLE", 60_000, "RETRYCOUNT", tc.deliveries, "JUSTID").Err())
			}
			stop := start(t, c, skip, taskqueue.WithHooks(tc.hooks))
			testkit.Eventually(t, "the task is dead-lettered", func() bool { return stats(t, c).Dead == 1 })
			stop()
			if text := log.String(); tc.want == "" && text != "" || !strings.Contains(text, tc.want) || tc.want != "" && !strings.Contains(text, "redlock queue dead") {
				t.Errorf("the log is %q, want %q", text, tc.want)
			}
		})
	}
}

// If a consumer loses a Redis permission while it runs a task, the log says which step of the task fails.
func TestErrorLog_ReportsFailedExtensionAndAcknowledgement(t *testing.T) {
	tests := map[string]struct {
		denied, want string
		returns      bool // returns is true if the handler returns while the permission is missing
	}{
		"extension":       {"-xclaim", "the consumer of queue mail cannot extend the visibility timeout of its tasks", false},
		"acknowledgement": {"-xack", "the consumer of queue mail cannot acknowledge its tasks", true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			admin := newClient(t)
			allow := func(rule string) {
				testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "worker", "on", "nopass", "~*", "&*", "+@all", rule).Err())
			}
			allow("+@all")
			c := client(t, &redis.Options{Addr: admin.Options().Addr, Username: "worker", Password: "any"})
			log, begun, end := noticetest.Capture(t), make(chan struct{}), make(chan struct{})
			stop := start(t, c, func(context.Context, taskqueue.Task[string]) error {
				close(begun)
				<-end
				return nil
			}, taskqueue.WithVisibility(stallProofVisibility))
			publish(t, c, "task")
			receive(t, begun)
			allow(tc.denied)
			if tc.returns {
				close(end)
			}
			testkit.Eventually(t, "the problem is logged", func() bool { return log.String() != "" })
			allow("+@all")
			if !tc.returns {
				close(end)
			}
			stop()
			if text := log.String(); !strings.Contains(text, tc.want) {
				t.Errorf("the log is %q, want it to contain %q", text, tc.want)
			}
		})
	}
}

func TestErrorLog_NamesEachTaskWhoseHandlerIgnoresItsContext(t *testing.T) {
	for cause, opt := range map[string]taskqueue.ConsumerOption{
		"the task timeout has elapsed": taskqueue.WithTaskTimeout(time.Millisecond),
		"is shutting down":             taskqueue.WithGrace(time.Millisecond),
	} {
		t.Run(cause, func(t *testing.T) {
			c, log := newClient(t), noticetest.Capture(t)
			stuck, obedient := []string{publish(t, c, "stuck"), publish(t, c, "stuck")}, publish(t, c, "obedient")
			var l journal
			stop := start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
				l.add("started")
				if task.Payload == "stuck" {
					ctx = t.Context()
				}
				<-ctx.Done()
				return nil
			}, opt)
			testkit.Eventually(t, "all handlers have started", func() bool { return len(l.all()) == 3 })
			go stop()
			testkit.Eventually(t, "two handlers are logged", func() bool { return strings.Count(log.String(), "is still running") >= 2 })
			names := func(task string) bool { return strings.Contains(log.String(), "task="+task+" ") }
			if !strings.Contains(log.String(), cause) || !names(stuck[0]) || !names(stuck[1]) || names(obedient) {
				t.Errorf("the log is %q, want the cause %q and exactly the tasks %v", log, cause, stuck)
			}
		})
	}
}

func TestPoisonedHook_IdentifiesRetriedTask(t *testing.T) {
	t.Parallel()
	c, events := newClient(t), make(chan taskqueue.PoisonedEvent, 1)
	id := publish(t, c, "p")
	testkit.Must(t, newQueue(t, c).Release(t.Context(), takeAs(t, c, "first"))) // gives the task a new entry
	last := takeAs(t, c, "dead")
	testkit.Must(t, c.Do(t.Context(), "XCLAIM", tasksKey, taskqueue.DefaultGroup, "dead", 0, last.ID, "IDLE", 60_000, "RETRYCOUNT", 5, "JUSTID").Err())
	start(t, c, doNothing, taskqueue.WithHooks(taskqueue.Hooks{Poisoned: func(e taskqueue.PoisonedEvent) { events <- e }}))
	e := receive(t, events)
	if _, dead, err := inspector(t, c).Find(t.Context(), e.Task); e.Task != id || e.Attempt.ID == id || len(dead) != 1 {
		t.Errorf("the event is %+v, and Find returns %v, %v; want the dead letter of task %s", e, dead, err, id)
	}
}
