package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// An invoice is a second payload type, for tests with several kinds of tasks.
type invoice struct{ Number, Cents int }

// Each handler gets the tasks of its kind. A task whose kind has no handler is delayed, so that another consumer can run it.
func TestHandleKind_RoutesTasksByKind(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		kinds []string // the argument of WithKind ("-" omits the option), then the arguments of HandleKind
		want  []string // want names the handlers that get the tasks of the kinds "", mail and fax; "-" means none
	}{
		"without any kind, nothing is checked":                   {[]string{"-"}, []string{"first", "first", "first"}},
		"tasks without a kind go to the first handler":           {[]string{"mail"}, []string{"first", "first", "-"}},
		"each kind has its handler":                              {[]string{"mail", "fax"}, []string{"first", "first", "fax"}},
		"there can be a handler for tasks without a kind":        {[]string{"mail", "fax", ""}, []string{"", "first", "fax"}},
		"the first handler without a kind gets tasks without it": {[]string{"-", "fax"}, []string{"first", "-", "fax"}},
		"the first handler can be for no kind":                   {[]string{""}, []string{"first", "-", "-"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			var l journal
			handler := func(name string) taskqueue.Handler[string] {
				return func(_ context.Context, task taskqueue.Task[string]) error {
					l.add("%q to %q", task.Kind, name)
					return nil
				}
			}
			var opts []taskqueue.ConsumerOption
			if tc.kinds[0] != "-" {
				opts = append(opts, taskqueue.WithKind(tc.kinds[0]))
			}
			for _, kind := range tc.kinds[1:] {
				opts = append(opts, taskqueue.HandleKind(kind, handler(kind)))
			}
			var want []string
			for i, kind := range []string{"", "mail", "fax"} {
				_, err := producer(t, c, taskqueue.WithKind(kind)).Publish(t.Context(), "p")
				testkit.Must(t, err)
				if tc.want[i] != "-" {
					want = append(want, fmt.Sprintf("%q to %q", kind, tc.want[i]))
				}
			}
			start(t, c, handler("first"), opts...)
			waiting := int64(3 - len(want))
			testkit.Eventually(t, "every task is done or delayed", func() bool { s := stats(t, c); return s.Entries == 0 && s.Delayed == waiting })
			got := l.all()
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("handled %q, want %q", got, want)
			}
		})
	}
}

// A task keeps its kind, ID and headers, however it was published, and through a retry, dead-lettering and a requeue.
func TestTask_KeepsKindIDAndHeadersThroughRetryAndRequeue(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	other := taskqueue.WithCron("other", taskqueue.Every(time.Second), func(time.Time) string { return "tock" })
	lead(t, c, 7, taskqueue.WithKind("tick"), reportSchedule(time.Second), other, taskqueue.WithCronKind("other", "tock"))
	p := producer(t, c, taskqueue.WithKind("mail"))
	for name, opts := range map[string][]taskqueue.PublishOption{
		"plain": nil, "delayed": {taskqueue.Delay(time.Millisecond)}, "keyed": {taskqueue.Dedupe("k", time.Minute)},
	} {
		_, err := p.Publish(t.Context(), name, append(opts, taskqueue.Header("h", "v"))...)
		testkit.Must(t, err)
	}
	_, err := p.PublishMany(t.Context(), []string{"many"}, taskqueue.Header("h", "v"))
	testkit.Must(t, err)
	var l, ids journal
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("%s %s %d %s", task.Kind, task.Payload, task.Retries, task.Headers["h"])
		ids.add("%s", task.ID)
		if task.Retries == 0 {
			return taskqueue.RetryAfter(time.Millisecond, errors.New("once"))
		}
		return taskqueue.Skip(errors.New("for ever"))
	}, taskqueue.WithKind("mail"), taskqueue.HandleKind("tick", func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("tick of %s", task.Headers["cron"])
		return nil
	}), taskqueue.HandleKind("tock", func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("tock of %s", task.Headers["cron"])
		return nil
	}))
	testkit.Eventually(t, "four tasks are dead-lettered and both schedules have run", func() bool {
		return stats(t, c).Dead == 4 && l.count("tick of report") > 0 && l.count("tock of other") > 0
	})
	letters, err := inspector(t, c).Dead(t.Context(), "", 1)
	testkit.Must(t, err)
	more, err := inspector(t, c).Dead(t.Context(), letters[0].ID, 10)
	testkit.Must(t, err)
	for _, letter := range append(letters, more...) {
		if letter.Kind != "mail" || letter.Reason != "skip" || letter.Err != "for ever" || letter.Retries != 1 || letter.Deliveries != 1 {
			t.Errorf("the dead letter is %+v, want kind mail, reason skip, the handler's error, 1 retry and 1 delivery", letter)
		}
		if n, err := inspector(t, c).Requeue(t.Context(), letter.ID, letter.ID); n != 1 || err != nil {
			t.Errorf("requeued %d, %v, want it once", n, err)
		}
	}
	testkit.Eventually(t, "the requeued tasks are dead-lettered again", func() bool { return stats(t, c).Dead == 4 && stats(t, c).Entries == 0 })
	for _, name := range []string{"plain", "delayed", "keyed", "many"} {
		for retries := range 2 {
			if l.count(fmt.Sprintf("mail %s %d v", name, retries)) != 2 {
				t.Errorf("handled %q, want task %s as mail, before and after it was requeued", l.all(), name)
			}
		}
	}
	all := ids.all()
	slices.Sort(all)
	if n := len(slices.Compact(all)); n != 4 {
		t.Errorf("four tasks have %d IDs, want 4", n)
	}
}

// If no running consumer has a handler for a task's kind, the task is delayed without using up retries or deliveries. When a
// consumer with the handler starts later, the task arrives there with a delivery count of 1.
func TestHandleKind_TaskWaitsForConsumerWithHandler(t *testing.T) {
	c := newClient(t)
	lines := noticetest.Capture(t)
	var l journal
	_, err := producer(t, c, taskqueue.WithKind("fax")).Publish(t.Context(), "p")
	testkit.Must(t, err)
	stop := start(t, c, doNothing, taskqueue.WithKind("mail"), taskqueue.WithHooks(l.hooks()), taskqueue.WithMaxRetries(0),
		taskqueue.WithMaxDeliveries(1))
	testkit.Eventually(t, "the task is delayed", func() bool { return stats(t, c).Delayed == 1 })
	stop()
	if text := lines.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "has a handler for their kind") || !strings.Contains(text, "kind=fax") {
		t.Errorf("the log is %q, want one line about the kind fax", text)
	}
	if n := len(l.all()); n > 5 {
		t.Errorf("the only consumer released the task %d times before delaying it, want at most 5: %q", n, l.all())
	}
	lead(t, c, 7)
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("%s: retry %d, delivery %d", task.Kind, task.Retries, task.Deliveries)
		return nil
	}, taskqueue.WithKind("fax"))
	testkit.Eventually(t, "the task is done", func() bool { return idle(t, c) })
	if l.count("fax: retry 0, delivery 1") != 1 {
		t.Errorf("log %q, want the first delivery of the first try", l.all())
	}
}

// If only one of many consumers can handle a task, the others pass it on immediately. The task reaches that consumer without
// backoff and without using up retries.
func TestHandleKind_TaskReachesOnlyCapableConsumerWithoutDelay(t *testing.T) {
	t.Parallel()
	tests := map[string]struct{ others, one taskqueue.ConsumerOption }{
		"the others have no handler for its kind": {taskqueue.WithKind("mail"), taskqueue.WithKind("fax")},
		"the others cannot read it":               {taskqueue.WithCodec[string](failingCodec{}), nil},
	}
	patient := taskqueue.WithReclaim(taskqueue.DefaultReclaim) // Redis serves consumers round-robin only while they are blocked
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			var l journal
			for range 9 {
				start(t, c, doNothing, tc.others, patient, taskqueue.WithBackoff(time.Hour, time.Hour))
			}
			start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
				l.add("retry %d", task.Retries)
				return nil
			}, tc.one, patient)
			for range 5 {
				awaitBlocked(t, c, 10)
				_, err := producer(t, c, taskqueue.WithKind("fax")).Publish(t.Context(), "p")
				testkit.Must(t, err)
				testkit.Eventually(t, "the task is done or delayed", func() bool { return idle(t, c) || stats(t, c).Delayed > 0 })
			}
			if l.count("retry 0") != 5 {
				t.Errorf("log %q, and %d tasks are delayed; want all five done without a delay", l.all(), stats(t, c).Delayed)
			}
		})
	}
}

// A failingCodec fails to decode every payload.
type failingCodec struct{}

func (failingCodec) Marshal(task string) ([]byte, error) { return []byte(task), nil }
func (failingCodec) Unmarshal([]byte) (string, error)    { return "", errors.New("no idea") }

// If a payload is the JSON of an unrelated struct type, decoding succeeds and the handler gets a zero value. The consumer
// logs one warning about the mismatch, however many such tasks it gets.
func TestConsumer_LogsPayloadWithOnlyUnknownFields(t *testing.T) {
	c := newClient(t)
	lines := noticetest.Capture(t)
	for _, payload := range []string{`{"To":"ada","Text":"hello"}`, `{"To":"bob"}`, `{"Number":0}`, `{}`} {
		testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{"payload", payload}}).Err())
	}
	stop := start(t, c, func(context.Context, taskqueue.Task[invoice]) error { return nil })
	testkit.Eventually(t, "the tasks are done", func() bool { return idle(t, c) })
	stop()
	if text := lines.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "none of the fields of taskqueue_test.invoice") {
		t.Errorf("the log is %q, want one line about the fields of an invoice", text)
	}
}

// A Failed hook, such as that of the metrics, replaces only the warning about dead letters.
func TestConsumer_LogsUndecodableTaskDespiteFailedHook(t *testing.T) {
	c := newClient(t)
	lines := noticetest.Capture(t)
	testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{"payload", "no JSON"}}).Err())
	stop := start(t, c, func(context.Context, taskqueue.Task[invoice]) error { return nil },
		taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}}))
	defer stop()
	testkit.Eventually(t, "the task is logged", func() bool { return strings.Contains(lines.String(), "cannot be decoded, and will be retried") })
}
