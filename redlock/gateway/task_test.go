package gateway_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestTasks_AreDistributedAmongConsumers(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway().client(), f.gateway().client()
	want(t, a, "XGROUP CREATE tasks workers $ MKSTREAM", "OK")
	ids := make([]string, 3)
	for i := range ids {
		ids[i] = do(a, fmt.Sprintf("TASK.PUBLISH tasks payload-%d", i))
	}
	want(t, b, "XLEN tasks", "3")
	one, other := do(a, "TASK.CONSUME workers w1 tasks 1 1000"), do(b, "TASK.CONSUME workers w2 tasks 10 1000")
	if !strings.Contains(one, ids[0]) || strings.Contains(one, ids[1]) {
		t.Errorf("the first consumer got %s, want only the first task", one)
	}
	if strings.Contains(other, ids[0]) || !strings.Contains(other, ids[1]) || !strings.Contains(other, ids[2]) {
		t.Errorf("the second consumer got %s, want the second and third tasks", other)
	}
	want(t, a, "TASK.CONSUME workers w1 tasks 10 20", "nil")
	want(t, a, "TASK.ACK tasks workers "+ids[0], "1")
	want(t, a, "TASK.ACK tasks workers "+ids[0], "0")
	want(t, b, "TASK.RETRY tasks "+ids[1]+" payload-1 0 tasks:retry tasks:dead 3", "OK")
	want(t, b, "XLEN tasks:retry", "1")
	want(t, b, "TASK.RETRY tasks "+ids[1]+" payload-1 3 tasks:retry tasks:dead 3", "OK")
	want(t, b, "XLEN tasks:dead", "1")
	want(t, a, "EXISTS tasks tasks:dead nothing", "2")
	want(t, a, "TYPE tasks", "stream")
}

func TestTaskConsume_RepliesInXREADGROUPFormat(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	l := s.dial()
	l.send("TASK.PUBLISH s hello\r\nTASK.CONSUME g c s 1 0\r\nTASK.CONSUME g c s 1 0\r\n")
	_ = l.read()
	id := l.read()
	lines := []string{
		"*1", "*2", "$1", "s", "*1", "*2", "$" + fmt.Sprint(len(id)), id, "*6", "$7", "payload", "$5", "hello",
		"$9", "timestamp", "$10", "", "$11", "retry_count", "$1", "0", "*-1",
	}
	for i, want := range lines {
		if got := l.read(); got != want && want != "" {
			t.Errorf("line %d: %q, want %q", i+1, got, want)
		}
	}
}

func TestTaskCommands_RejectStaleConsumerOrDeliveryCount(t *testing.T) {
	t.Parallel()
	c := newFleet(t).gateway().client()
	publish := func() string {
		id := do(c, "TASK.PUBLISH s hello")
		if got := do(c, "TASK.CONSUME g one s 1 1000"); !strings.Contains(got, id) {
			t.Fatalf("consumed %s, want %s", got, id)
		}
		return id
	}
	id := publish()
	want(t, c, "TASK.FINISH s g "+id+" two 1", "-1")
	want(t, c, "TASK.TOUCH s g "+id+" one 1", "1")
	want(t, c, "TASK.FINISH s g "+id+" one 2", "-1")
	want(t, c, "TASK.FINISH s g "+id+" one 1", "1")
	want(t, c, "TASK.FINISH s g "+id+" one 1", "0")
	want(t, c, "TASK.TOUCH s g "+id+" one 1", "0")

	id = publish()
	want(t, c, "TASK.FAIL s g "+id+" one 1 s:retry s:dead 3 ERROR broken", "RETRIED")
	want(t, c, "TASK.FAIL s g "+id+" one 1 s:retry s:dead 3", "0")
	want(t, c, "XLEN s:retry", "1")
	id = publish()
	want(t, c, "TASK.FAIL s g "+id+" one 1 s:retry s:dead 0", "BURIED")
	want(t, c, "XLEN s:dead", "1")

	id = publish()
	testkit.Eventually(t, "another consumer reclaims the task", func() bool {
		return strings.Contains(do(c, "TASK.RECLAIM g two s s:dead 1 10 5"), id+" 2")
	})
	want(t, c, "TASK.FINISH s g "+id+" one 1", "-1")
	want(t, c, "TASK.FINISH s g "+id+" two 2", "1")

	id = publish() // a task whose stream entry is deleted is no longer pending
	want(t, c, "XDEL s "+id, "1")
	want(t, c, "TASK.FAIL s g "+id+" one 1 s s:dead 0", "0")
	want(t, c, "XLEN s:dead", "1")
}

// If more tasks are idle than the requested count, the returned cursor continues with the remaining tasks.
func TestTaskReclaim_ContinuesFromCursor(t *testing.T) {
	t.Parallel()
	c := newFleet(t).gateway().client()
	ids := make([]string, 3)
	for i := range ids {
		ids[i] = do(c, "TASK.PUBLISH s hello")
	}
	do(c, "TASK.CONSUME g one s 3 0")
	awaitIdle(t, c, "s", "g", 3)
	first := do(c, "TASK.RECLAIM g two s s:dead 1 2 5")
	cursor, _, _ := strings.Cut(strings.TrimPrefix(first, "["), " ")
	next := do(c, "TASK.RECLAIM g two s s:dead 1 2 5 CURSOR "+cursor)
	if strings.Contains(first, ids[2]) || !strings.Contains(next, ids[2]) || !strings.HasPrefix(next, "[ ") {
		t.Errorf("the replies are %s and %s, want the task %s in the second one, and no cursor", first, next, ids[2])
	}
}

func TestForwarding_PassesOnlyAllowedCommandsToDataServer(t *testing.T) {
	t.Parallel()
	c := newFleet(t).gateway().client()
	id := do(c, "XADD s * a b")
	want(t, c, "XRANGE s - +", fmt.Sprintf("[[%s [a b]]]", id))
	want(t, c, "PTTL nothing", "-2")
	if got := do(c, "XINFO STREAM s"); !strings.Contains(got, "length") {
		t.Errorf("XINFO STREAM = %s, want a length field", got)
	}
	if got := do(c, "XGROUP CREATE s g bad-id"); !strings.HasPrefix(got, "ERR Invalid stream ID") {
		t.Errorf("XGROUP with an invalid ID: got %s, want the data server's error", got)
	}
	want(t, c, "CACHE.SET k v 1000", "OK")
	if got := do(c, "XLEN rl:{k}:v"); !strings.HasPrefix(got, "WRONGTYPE") {
		t.Errorf("XLEN of a cached value: got %s, want WRONGTYPE", got)
	}
	for _, command := range []string{"FLUSHALL", "EVAL return", "KEYS *", "CONFIG GET *", "SET a b", "GET a", "SHUTDOWN", "SUBSCRIBE a"} {
		if got := do(c, command); !strings.HasPrefix(got, "ERR unknown command") {
			t.Errorf("%s: got %s, want an unknown command error", command, got)
		}
	}
}

// A task published after a waiting consumer has disconnected goes to the next consumer.
func TestTaskConsume_DisconnectedConsumerTakesNoTask(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	c := s.client()
	for range 10 {
		l := s.dial()
		l.send("TASK.CONSUME group dead stream 1 60000\r\n")
		testkit.Eventually(t, "the consumer is blocked", func() bool { return s.Stats().Blocked == 1 })
		_ = l.Close()
		testkit.Eventually(t, "the consumer is no longer blocked", func() bool { return s.Stats().Blocked == 0 })
		do(c, "TASK.PUBLISH stream task")
		if got := do(c, "TASK.CONSUME group alive stream 1 60000"); !strings.Contains(got, "task") {
			t.Fatalf("the next consumer got %q, want the task", got)
		}
	}
}

// Tasks that share a OneAtATime key are delivered in order. The gateway itself must queue the next task when one finishes,
// fails or is canceled, because there may be no Go worker to do so.
func TestTaskConsume_DeliversTasksWithSameKeyOneAtATime(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	c := f.gateway().client()
	data := redis.NewClient(&redis.Options{Addr: f.data})
	defer data.Close()
	producer, err := taskqueue.NewProducer[string](data, "mail")
	testkit.Must(t, err)
	inspector, err := taskqueue.NewInspector(data, "mail")
	testkit.Must(t, err)
	var tasks []string
	for _, unique := range []string{"a", "b", "c", "d"} {
		r, err := producer.Publish(t.Context(), unique, taskqueue.OneAtATime("ada"), taskqueue.Unique(unique))
		testkit.Must(t, err)
		tasks = append(tasks, r.ID)
	}
	const stream = "tq:{mail}:tasks"
	take := func(task string) (attempt string) {
		t.Helper()
		got := do(c, "TASK.CONSUME g one "+stream+" 10 0")
		if strings.Count(got, "payload") != 1 || !strings.Contains(got, task) {
			t.Fatalf("consumed %s, want only %s", got, task)
		}
		return stream + " g " + regexp.MustCompile(`\d{13}-\d+`).FindString(got) + " one 1"
	}
	want(t, c, "TASK.FINISH "+take(tasks[0]), "1")
	want(t, c, "TASK.FAIL "+take(tasks[1])+" "+stream+" tq:{mail}:dead 0", "BURIED")
	third := take(tasks[2])
	_, err = inspector.Cancel(t.Context(), tasks[2])
	testkit.Must(t, err)
	want(t, c, "TASK.TOUCH "+third, "-1")
	want(t, c, "TASK.CONSUME g one "+stream+" 10 0", "nil")
	want(t, c, "TASK.FINISH "+third, "-1")
	want(t, c, "TASK.FINISH "+take(tasks[3]), "1")
	want(t, c, "EXISTS tq:{mail}:turns", "0")
}
