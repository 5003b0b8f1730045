//go:build unix

package main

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
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A post is a data server with the queue mail.
type post struct {
	*testing.T
	client *redis.Client
}

func newPost(t *testing.T) post {
	t.Helper()
	p := post{t, redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})}
	t.Cleanup(func() { _ = p.client.Close() })
	return p
}

// publish adds a task and returns its ID.
func (p post) publish(payload string, opts ...taskqueue.PublishOption) string {
	p.Helper()
	producer, err := taskqueue.NewProducer[string](p.client, "mail", taskqueue.WithCodec(taskqueue.Raw[string]()))
	check(p, err)
	receipt, err := producer.Publish(p.Context(), payload, opts...)
	check(p, err)
	return receipt.ID
}

// take lets a consumer take a task.
func (p post) take(consumer string) taskqueue.Attempt {
	p.Helper()
	q, err := taskqueue.NewQueue(p.client)
	check(p, err)
	entries, err := q.Consume(p.Context(), taskqueue.ConsumeArgs{
		Stream: "tq:{mail}:tasks", Group: taskqueue.DefaultGroup, Consumer: consumer, Count: 1,
	})
	if err != nil || len(entries) != 1 {
		p.Fatalf("%v, %v", entries, err)
	}
	return entries[0].Attempt
}

// bury turns a task into a dead letter.
func (p post) bury(payload, reason string) (task string) {
	p.Helper()
	task = p.publish(payload)
	q, err := taskqueue.NewQueue(p.client)
	check(p, err)
	if _, err := q.Fail(p.Context(), p.take("undertaker"), taskqueue.Failure{
		RetryStream: "tq:{mail}:tasks", DeadStream: "tq:{mail}:dead", Delayed: "tq:{mail}:delayed", Reason: reason, Err: "no such address",
	}); err != nil {
		p.Fatal(err)
	}
	return task
}

// says runs redlock queue and returns its output.
func (p post) says(wantCode int, args ...string) (stdout, stderr string) {
	p.Helper()
	stdout, stderr, code := called(p, append([]string{"queue", "--data", p.client.Options().Addr}, args...)...)
	if code != wantCode {
		p.Errorf("%q: exit code %d, want %d\n%s%s", args, code, wantCode, stdout, stderr)
	}
	return stdout, stderr
}

// wants checks that the output has all of these texts, and no control characters.
func (p post) wants(args []string, texts ...string) {
	p.Helper()
	out, _ := p.says(0, args...)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			p.Errorf("%q says\n%s\nwithout %q", args, out, text)
		}
	}
	if strings.ContainsFunc(out, func(r rune) bool { return r < ' ' && r != '\n' }) {
		p.Errorf("%q writes control characters: %q", args, out)
	}
}

// document returns the JSON document of a command.
func document[D any](p post, args ...string) (d D) {
	p.Helper()
	out, _ := p.says(0, append(args, "--json")...)
	decoder := json.NewDecoder(strings.NewReader(out))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&d); err != nil {
		p.Errorf("%q: %v in\n%s", args, err, out)
	}
	return d
}

// An operator finds every task of a queue, and handles its dead letters.
func TestQueueCommand(t *testing.T) {
	p := newPost(t)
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
		t.Errorf("dead letters are %+v", letters)
	}
	if older := document[queue.DeadDocument](p, "dead", "mail", "--before", letters[0].ID).Dead; len(older) != 1 || older[0].ID != letters[1].ID {
		t.Errorf("before the newest is %+v", older)
	}
	if found := document[queue.FoundDocument](p, "show", "mail", dead); len(found.Tasks) != 0 || found.Dead[0].ID != letters[1].ID {
		t.Errorf("found %+v", found)
	}

	// Programs log the ID of the task, which leads to that of the dead letter.
	p.wants([]string{"dead", "mail"}, letters[1].ID+"  "+dead)
	if _, said := p.says(cli.ExitFailed, "requeue", "mail", "1-1"); strings.Contains(said, "has become") {
		t.Errorf("no task has this ID: %s", said)
	}
	if _, said := p.says(cli.ExitFailed, "purge", "mail", dead); !strings.Contains(said, "the task "+dead+" has become the dead letter "+letters[1].ID) {
		t.Errorf("by the ID of its task: %s", said)
	}
	p.wants([]string{"requeue", "mail", letters[1].ID}, `1 dead letter of "mail" requeued.`)
	if out, said := p.says(cli.ExitFailed, "requeue", "mail", letters[1].ID); !strings.Contains(said, letters[1].ID) || !strings.HasPrefix(out, "0 dead") {
		t.Errorf("a repeat says %q, %q", out, said)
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

// An operator cancels tasks, and learns what became of them.
func TestQueueCancelCommand(t *testing.T) {
	p := newPost(t)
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
			t.Errorf("a repeat says %q, %q", out, said)
		}
	}
}

// Thousands of dead letters take one command, and a repeat does no harm.
func TestQueueCommandOnAllDeadLetters(t *testing.T) {
	p := newPost(t)
	for n := range 3000 {
		reason := []string{"decode", "skip", "max_retries"}[n%3]
		p.client.XAdd(t.Context(), &redis.XAddArgs{Stream: "tq:{mail}:dead", Values: []any{"payload", "\xff", "reason", reason}})
	}
	if letters := document[queue.DeadDocument](p, "dead", "mail", "--limit", "1").Dead; string(letters[0].Binary) != "\xff" || letters[0].Payload != nil {
		t.Errorf("a payload that is no text is %+v", letters)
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

// A misspelt queue is unknown, not empty, for every command. The error names those that there are.
func TestQueueCommandOnAnUnknownQueue(t *testing.T) {
	p := newPost(t)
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
			t.Errorf("%q says %q, %q", args, out, said)
		}
	}
	if keys := p.client.Keys(t.Context(), "*mial*").Val(); len(keys) != 0 {
		t.Errorf("that left %q behind", keys)
	}
	if _, said := p.says(cli.ExitFailed, "stats", "mail", "--prefix", "other:"); !strings.Contains(said, `has no queues whose keys begin with "other:"`) {
		t.Errorf("with another prefix: %s", said)
	}
	check(t, p.client.Do(t.Context(), "ACL", "SETUSER", "ops", "on", ">secret", "~*", "+@all", "-scan").Err())
	_, said := p.says(cli.ExitFailed, "stats", "mial", "--data", "redis://ops:secret@"+p.client.Options().Addr)
	if !strings.Contains(said, "cannot be listed") || !strings.Contains(said, "'scan'") || strings.Contains(said, "secret") {
		t.Errorf("without the permission to list keys: %s", said)
	}
}

func TestQueueCommandOnWhatIsWrong(t *testing.T) {
	p := newPost(t)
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
	check(t, p.client.ConfigSet(t.Context(), "requirepass", "secret").Err())
	if _, said := p.says(cli.ExitFailed, "stats", "mail"); !strings.Contains(said, "data server "+address+" requires a password: put redis://:PASSWORD@host:port") {
		t.Errorf("without the password: %s", said)
	}
}

// The data server comes from the same variable and the same settings file as that of redlock serve.
func TestQueueCommandSettings(t *testing.T) {
	p := newPost(t)
	p.publish("p")
	address := p.client.Options().Addr
	for variable, value := range map[string]string{
		"REDLOCK_DATA": "redis://" + address, "REDLOCK_CONFIG": clitest.WriteFile(t, "serve.json", `{"listen": ":6380", "data": "`+address+`"}`),
	} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)
			if out, errs, code := called(t, "queue"); code != 0 || !strings.Contains(out, "mail") {
				t.Errorf("exit code %d\n%s%s", code, out, errs)
			}
		})
	}
	p.wants([]string{"--config=" + clitest.WriteFile(t, "queue.json", `{"prefix": "jobs:"}`)}, `no queues whose keys begin with "jobs:"`)
}

// With --watch, the figures are refreshed until Ctrl-C, also when the server was away.
func TestQueueCommandWatches(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	p := post{t, redis.NewClient(&redis.Options{Addr: server.Addr()})}
	t.Cleanup(func() { _ = p.client.Close() })
	p.publish("p")
	watch := start(t, []string{"REDLOCK_DATA=" + server.Addr()}, "queue", "stats", "--watch", "--json", "mail")
	var figures queue.StatsDocument
	next := func() int64 {
		t.Helper()
		check(t, json.Unmarshal([]byte(watch.line(watch.stdout)), &figures))
		return *figures.Waiting
	}
	if n := next(); n != 1 {
		t.Errorf("at first %d wait, want 1", n)
	}
	check(t, server.Kill())
	if said := watch.line(watch.stderr); !strings.HasPrefix(said, `{"error":`) {
		t.Errorf("without the server: %s", said)
	}
	check(t, server.Restart(t.Context()))
	p.publish("p")
	p.publish("p")
	for next() != 2 {
	}
	watch.signal(syscall.SIGINT)
	if _, _, code := watch.end(); code != 0 {
		t.Errorf("exit code %d after Ctrl-C", code)
	}
}
