//go:build unix

package e2e

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/queue"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A mailQueue is a data server with a queue named "mail".
type mailQueue struct {
	*testing.T
	client *redis.Client
}

func newMailQueue(t *testing.T) mailQueue {
	t.Helper()
	p := mailQueue{t, redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})}
	t.Cleanup(func() { _ = p.client.Close() })
	return p
}

// publish adds a task and returns its ID.
func (p mailQueue) publish(payload string, opts ...taskqueue.PublishOption) string {
	p.Helper()
	producer, err := taskqueue.NewProducer[string](p.client, "mail", taskqueue.WithCodec(taskqueue.Raw[string]()))
	testkit.Must(p, err)
	receipt, err := producer.Publish(p.Context(), payload, opts...)
	testkit.Must(p, err)
	return receipt.ID
}

// take delivers the next task to the named consumer.
func (p mailQueue) take(consumer string) taskqueue.Attempt {
	p.Helper()
	q, err := taskqueue.NewQueue(p.client)
	testkit.Must(p, err)
	entries, err := q.Consume(p.Context(), taskqueue.ConsumeArgs{
		Stream: "tq:{mail}:tasks", Group: taskqueue.DefaultGroup, Consumer: consumer, Count: 1,
	})
	if err != nil || len(entries) != 1 {
		p.Fatalf("Consume() = %v, %v, want one task", entries, err)
	}
	return entries[0].Attempt
}

// bury publishes a task, moves it to the dead-letter queue, and returns the task's ID.
func (p mailQueue) bury(payload, reason string) (task string) {
	p.Helper()
	task = p.publish(payload)
	q, err := taskqueue.NewQueue(p.client)
	testkit.Must(p, err)
	if _, err := q.Fail(p.Context(), p.take("undertaker"), taskqueue.Failure{
		RetryStream: "tq:{mail}:tasks", DeadStream: "tq:{mail}:dead", Delayed: "tq:{mail}:delayed", Reason: reason, Err: "no such address",
	}); err != nil {
		p.Fatal(err)
	}
	return task
}

// says runs redlock queue and returns its output.
func (p mailQueue) says(wantCode int, args ...string) (stdout, stderr string) {
	p.Helper()
	stdout, stderr, code := called(p.T, append([]string{"queue", "--data", p.client.Options().Addr}, args...)...)
	if code != wantCode {
		p.Errorf("%q: exit code %d, want %d\n%s%s", args, code, wantCode, stdout, stderr)
	}
	return stdout, stderr
}

// wants checks that the output has all of these texts, and no control characters.
func (p mailQueue) wants(args []string, texts ...string) {
	p.Helper()
	out, _ := p.says(0, args...)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			p.Errorf("%q printed\n%s\nwant %q in it", args, out, text)
		}
	}
	if strings.ContainsFunc(out, func(r rune) bool { return r < ' ' && r != '\n' }) {
		p.Errorf("%q writes control characters: %q", args, out)
	}
}

// document returns the JSON document of a command.
func document[D any](p mailQueue, args ...string) (d D) {
	p.Helper()
	out, _ := p.says(0, append(args, "--json")...)
	decoder := json.NewDecoder(strings.NewReader(out))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&d); err != nil {
		p.Errorf("%q: %v in\n%s", args, err, out)
	}
	return d
}

// The test follows an operator who inspects tasks in every state, requeues and purges dead letters, and pauses the queue.
func TestQueue_ShowsTasksAndRequeuesOrPurgesDeadLetters(t *testing.T) {
	t.Parallel()
	p := newMailQueue(t)
	p.wants([]string{"list"}, `has no queues whose keys begin with "tq:"`)
	dead := p.bury("\x1b[2Jdead", "skip")
	p.bury("other", "mine")
	runs := p.publish("runs")
	p.take("web-1")
	waits := p.publish("waits", taskqueue.Header("from", "shop"))
	later := p.publish("later", taskqueue.Delay(time.Hour))

	p.wants([]string{"list"}, "mail   1        1        1        2")
	p.wants(nil, "mail   1        1        1        2")
	p.wants([]string{"mail"}, "running  "+runs)
	p.wants([]string{"list", "mail"}, "running  "+runs, "web-1", "waiting  "+waits, "delayed  "+later, "due in 59m")
	p.wants([]string{"stats", "mail"}, `"mail" has 1 waiting, 1 running and 1 delayed tasks, and 2 dead letters.`, "web-1")
	p.wants([]string{"dead", "mail"}, "skip", "mine", "no such address", `"\x1b[2Jdead"`)
	p.wants([]string{"dead", "mail", "--reason", "mine"}, "Listed: 1", "other")
	p.wants([]string{"show", "mail", runs}, "running", "web-1", "    runs\n")
	p.wants([]string{"show", "mail", waits}, "waiting", "h:from", "shop")
	p.wants([]string{"show", "mail", later}, "delayed", ", in 59m")
	p.wants([]string{"show", "mail", dead}, "dead letter", "no such address", `    "\x1b[2Jdead"`)

	letters := document[queue.DeadDocument](p, "dead", "mail").Dead
	if len(letters) != 2 || letters[1].Task != dead {
		t.Errorf("got the dead letters %+v, want two, newest first", letters)
	}
	if older := document[queue.DeadDocument](p, "dead", "mail", "--before", letters[0].ID).Dead; len(older) != 1 || older[0].ID != letters[1].ID {
		t.Errorf("dead --before the newest letter = %+v, want the older letter", older)
	}
	if found := document[queue.FoundDocument](p, "show", "mail", dead); len(found.Tasks) != 0 || found.Dead[0].ID != letters[1].ID {
		t.Errorf("show = %+v, want only the task's dead letter", found)
	}

	// Applications log the task's ID, so the commands must show which dead letter belongs to that ID.
	p.wants([]string{"dead", "mail"}, letters[1].ID+"  "+dead)
	if _, said := p.says(cli.ExitFailed, "requeue", "mail", "1-1"); strings.Contains(said, "has become") {
		t.Errorf("requeue of an unknown ID printed %s, want no hint about a dead letter", said)
	}
	if _, said := p.says(cli.ExitFailed, "purge", "mail", dead); !strings.Contains(said, "the task "+dead+" has become the dead letter "+letters[1].ID) {
		t.Errorf("purge by task ID printed %s, want a hint with the dead letter's ID", said)
	}
	p.wants([]string{"requeue", "mail", letters[1].ID}, `1 dead letter of "mail" requeued.`)
	if out, said := p.says(cli.ExitFailed, "requeue", "mail", letters[1].ID); !strings.Contains(said, letters[1].ID) || !strings.HasPrefix(out, "0 dead") {
		t.Errorf("the second requeue printed %q and %q, want a count of 0 and the missing ID", out, said)
	}
	p.wants([]string{"show", "mail", dead}, "waiting")
	p.wants([]string{"purge", "mail", letters[0].ID}, `1 dead letter of "mail" deleted.`)
	for _, step := range [][2]string{
		{"pause", "is paused: consumers finish"},
		{"pause", "was already paused"},
		{"list", "paused"},
		{"stats", "It is paused"},
		{"resume", "is resumed"},
		{"resume", "was not paused"},
	} {
		p.wants([]string{step[0], "mail"}, step[1])
	}
	if d := document[queue.PauseDocument](p, "pause", "mail"); d != (queue.PauseDocument{Queue: "mail", Paused: true, Changed: true}) {
		t.Errorf("pause: %+v", d)
	}
}

// Canceling removes a waiting task and interrupts a running one. Canceling either again is an error.
func TestQueueCancel_ReportsOutcomeForWaitingAndRunningTasks(t *testing.T) {
	t.Parallel()
	p := newMailQueue(t)
	runs := p.publish("runs", taskqueue.OneAtATime("ada"))
	p.take("web-1")
	waits := p.publish("waits", taskqueue.OneAtATime("ada"))
	p.wants([]string{"list", "mail"}, `"mail" has 1 waiting, 1 running and 0 delayed tasks`, "running  "+runs, "waiting  "+waits)
	p.wants([]string{"stats", "mail"}, "Waiting for an earlier task with the same key: 1.")
	p.wants([]string{"cancel", "mail", waits}, "Task "+waits+" is canceled.")
	if d := document[queue.CancelDocument](p, "cancel", "mail", runs); d != (queue.CancelDocument{Queue: "mail", ID: runs, Result: "interrupted"}) {
		t.Errorf("cancel: %+v", d)
	}
	p.wants([]string{"list", "mail"}, "cancelled, running  "+runs, "web-1")
	for _, id := range []string{runs, waits, "other"} {
		if out, said := p.says(cli.ExitFailed, "cancel", "mail", id); out != "" || !strings.Contains(said, id) {
			t.Errorf("cancel of a canceled or unknown task printed %q and %q, want only an error with the ID", out, said)
		}
	}
}

// One command handles thousands of dead letters, and repeating the command is harmless.
func TestQueue_RequeuesAndPurgesDeadLettersInBulk(t *testing.T) {
	t.Parallel()
	p := newMailQueue(t)
	for n := range 3000 {
		reason := []string{"decode", "skip", "max_retries"}[n%3]
		p.client.XAdd(t.Context(), &redis.XAddArgs{Stream: "tq:{mail}:dead", Values: []any{"payload", "\xff", "reason", reason}})
	}
	if letters := document[queue.DeadDocument](p, "dead", "mail", "--limit", "1").Dead; string(letters[0].Binary) != "\xff" || letters[0].Payload != nil {
		t.Errorf("got %+v, want the non-UTF-8 payload in Binary", letters)
	}
	for _, step := range []struct {
		args []string
		want queue.HandledDocument
	}{
		{[]string{"requeue", "mail", "--reason", "decode"}, queue.HandledDocument{Queue: "mail", Action: "requeued", Count: 1000, Missing: []string{}}},
		{[]string{"purge", "mail", "--reason", "skip"}, queue.HandledDocument{Queue: "mail", Action: "deleted", Count: 1000, Missing: []string{}}},
		{[]string{"requeue", "mail", "--all"}, queue.HandledDocument{Queue: "mail", Action: "requeued", Count: 1000, Missing: []string{}}},
		{[]string{"requeue", "mail", "--all"}, queue.HandledDocument{Queue: "mail", Action: "requeued", Count: 0, Missing: []string{}}},
		{[]string{"purge", "mail", "--all"}, queue.HandledDocument{Queue: "mail", Action: "deleted", Count: 0, Missing: []string{}}},
	} {
		got := document[queue.HandledDocument](p, step.args...)
		if got.Count != step.want.Count || got.Action != step.want.Action || len(got.Missing) != 0 {
			t.Errorf("%q: %+v, want %+v", step.args, got, step.want)
		}
	}
	p.wants([]string{"list"}, "mail   2000")
}

// Every subcommand reports a misspelled queue as unknown instead of empty, and lists the queues that exist.
func TestQueue_RejectsUnknownQueue(t *testing.T) {
	t.Parallel()
	p := newMailQueue(t)
	p.publish("p")
	for _, args := range [][]string{
		{"list", "mial"},
		{"stats", "mial"},
		{"stats", "mial", "--watch"},
		{"dead", "mial"},
		{"show", "mial", "1-1"},
		{"cancel", "mial", "1-1"},
		{"pause", "mial"},
		{"resume", "mial"},
		{"requeue", "mial", "--all"},
		{"purge", "mial", "1-1"},
	} {
		if out, said := p.says(cli.ExitFailed, args...); out != "" || !strings.Contains(said, `unknown queue "mial"; the queues at `) || !strings.HasSuffix(said, " are mail\n") {
			t.Errorf("%q printed %q and %q, want only an unknown queue error", args, out, said)
		}
	}
	if keys := p.client.Keys(t.Context(), "*mial*").Val(); len(keys) != 0 {
		t.Errorf("the commands created the keys %q, want none", keys)
	}
	if _, said := p.says(cli.ExitFailed, "stats", "mail", "--prefix", "other:"); !strings.Contains(said, `has no queues whose keys begin with "other:"`) {
		t.Errorf("with another prefix: %s", said)
	}
	testkit.Must(t, p.client.Do(t.Context(), "ACL", "SETUSER", "ops", "on", ">secret", "~*", "+@all", "-scan").Err())
	_, said := p.says(cli.ExitFailed, "stats", "mial", "--data", "redis://ops:secret@"+p.client.Options().Addr)
	if !strings.Contains(said, "cannot be listed") || !strings.Contains(said, "'scan'") || strings.Contains(said, "secret") {
		t.Errorf("without the permission to list keys: %s", said)
	}
}

func TestQueue_ExplainsConnectionAndArgumentErrors(t *testing.T) {
	t.Parallel()
	p := newMailQueue(t)
	p.publish("p")
	address := p.client.Options().Addr
	for want, tc := range map[string]struct {
		code int
		args []string
	}{
		"data server 127.0.0.1:1: ":   {cli.ExitFailed, []string{"stats", "mail", "--data", "127.0.0.1:1"}},
		`id "x" is not of the form`:   {cli.ExitUsage, []string{"requeue", "mail", "x"}},
		`no task or dead letter "1-1`: {cli.ExitFailed, []string{"show", "mail", "1-1"}},
	} {
		if _, said := p.says(tc.code, tc.args...); !strings.Contains(said, want) {
			t.Errorf("%q says %q, want %q", tc.args, said, want)
		}
	}
	testkit.Must(t, p.client.ConfigSet(t.Context(), "requirepass", "secret").Err())
	if _, said := p.says(cli.ExitFailed, "stats", "mail"); !strings.Contains(said, "data server "+address+" requires a password: put redis://:PASSWORD@host:port") {
		t.Errorf("without the password: %s", said)
	}
}

// redlock queue reads the data server's address from the same sources as redlock serve: REDLOCK_DATA, or the config file.
func TestQueue_ReadsSettingsFromEnvironmentAndConfigFile(t *testing.T) {
	t.Parallel()
	p := newMailQueue(t)
	p.publish("p")
	address := p.client.Options().Addr
	for variable, value := range map[string]string{
		"REDLOCK_DATA": "redis://" + address, "REDLOCK_CONFIG": clitest.WriteFile(t, "serve.json", `{"listen": ":6380", "data": "`+address+`"}`),
	} {
		t.Run(variable, func(t *testing.T) {
			if out, errs, code := start(t, []string{variable + "=" + value}, "queue").end(); code != 0 || !strings.Contains(out, "mail") {
				t.Errorf("exit code %d\n%s%s", code, out, errs)
			}
		})
	}
	p.wants([]string{"--config=" + clitest.WriteFile(t, "queue.json", `{"prefix": "jobs:"}`)}, `no queues whose keys begin with "jobs:"`)
}

// With --watch, the statistics are refreshed until Ctrl-C, even across an outage of the server.
func TestQueueStats_WatchSurvivesServerRestart(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	p := mailQueue{t, redis.NewClient(&redis.Options{Addr: server.Addr()})}
	t.Cleanup(func() { _ = p.client.Close() })
	p.publish("p")
	watch := start(t, []string{"REDLOCK_DATA=" + server.Addr()}, "queue", "stats", "--watch", "--json", "mail")
	var figures queue.StatsDocument
	next := func() int64 {
		t.Helper()
		testkit.Must(t, json.Unmarshal([]byte(watch.line(watch.stdout)), &figures))
		return *figures.Waiting
	}
	if n := next(); n != 1 {
		t.Errorf("the first report has %d waiting tasks, want 1", n)
	}
	testkit.Must(t, server.Kill())
	if said := watch.line(watch.stderr); !strings.HasPrefix(said, `{"error":`) {
		t.Errorf("while the server is down: got %s, want a JSON error", said)
	}
	testkit.Must(t, server.Restart(t.Context()))
	p.publish("p")
	p.publish("p")
	for next() != 2 {
	}
	watch.signal(syscall.SIGINT)
	if _, _, code := watch.end(); code != 0 {
		t.Errorf("exit code after Ctrl-C = %d, want 0", code)
	}
}
