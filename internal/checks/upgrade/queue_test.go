package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// queueRights are the keys and commands that the documentation of package taskqueue named in each release. The first release
// documented no permissions.
var queueRights = map[string]struct{ keys, commands string }{
	"a872b248f7ae":      {"*", "+@all"},
	releaseWithoutOrder: {queueKeys, queueCommands},
	"b47a82a52851":      {orderedQueueKeys, orderedQueueCommands},
	"210aa2a67c45":      {orderedQueueKeys, orderedQueueCommands},
	"c2b5217e6150":      {orderedQueueKeys, orderedQueueCommands},
	release:             {orderedQueueKeys, orderedQueueCommands},
}

const (
	queueKeys     = "tasks dead delayed fence cron schedules paused dedupe:* mover search:* process:*"
	queueCommands = "+hello +client|id +client|unblock +eval +evalsha +time +exists +pttl +get +set +setnx +del +hget +hset " +
		"+zadd +zcard +zrange +zrangebyscore +zrem +xadd +xlen +xrange +xreadgroup +xgroup +xinfo +xpending +xclaim +xack +xdel +xtrim"

	// Releases that have taskqueue.OneAtATime need additional keys and commands.
	orderedQueueKeys     = queueKeys + " turns permits:*"
	orderedQueueCommands = queueCommands + " +zscan +xrevrange"
)

// withQueueUser returns the addresses with a user of the data server who has only the permissions that a release documented.
func withQueueUser(t *testing.T, at Addresses, commit string) Addresses {
	t.Helper()
	addr, rights := strings.TrimPrefix(at.Data, "redis://"), queueRights[commit]
	user := []any{"ACL", "SETUSER", commit, "on", ">secret", "-@all"}
	for key := range strings.FieldsSeq(rights.keys) {
		user = append(user, "~tq:{*}:"+key)
	}
	for command := range strings.FieldsSeq(rights.commands) {
		user = append(user, command)
	}
	if err := connect(t, addr).Do(t.Context(), user...).Err(); err != nil {
		t.Fatal(err)
	}
	at.Data = "redis://" + commit + ":secret@" + addr
	return at
}

// startCommit starts a client of any release, with the permissions for queues that it documented.
func startCommit(t *testing.T, at Addresses, commit string) *peer {
	t.Helper()
	var omitted []string
	if queueRights[commit].keys != orderedQueueKeys {
		omitted = []string{"ordered.go"}
	}
	return start(t, commit, releasedClient(t, commit, omitted...), nil, withQueueUser(t, at, commit))
}

// A uniqueness key stays taken while a worker of an earlier release retries its task. The key is free once that worker has
// completed the task or moved it to the dead-letter queue.
func TestUnique_KeyStaysTakenUntilOldWorkerFinishesTask(t *testing.T) {
	at := newServers(t, quorumtest.LockNodes(t, 3), releasedUser).addresses
	data := connect(t, strings.TrimPrefix(at.Data, "redis://"))
	for commit := range queueRights {
		t.Run(commit, func(t *testing.T) {
			released := startCommit(t, at, commit)
			producer, err := taskqueue.NewProducer[string](data, commit)
			if err != nil {
				t.Fatal(err)
			}
			publish := func(when, payload string, skipped bool) {
				t.Helper()
				if r, err := producer.Publish(t.Context(), payload, taskqueue.Unique("key")); err != nil || r.Already != skipped {
					t.Fatalf("%s: Publish = %+v, %v", when, r, err)
				}
			}
			try := func(worker *peer) { call[[]Task](worker, "Tasks.Work", Work{commit, 1, time.Minute}) }
			publish("at first", Fails, false)
			try(released)
			publish("after a failed try", Fails, true)
			try(released)
			publish("after the task is done", Hopeless, false)
			try(released)
			publish("after a dead letter", Fails, false)
			try(released)
			try(startPresent(t, withQueueUser(t, at, release)))
			if index := data.ZRange(t.Context(), "tq:{"+commit+"}:turns", 0, -1).Val(); len(index) > 0 {
				t.Errorf("the present worker leaves %q in the index", index)
			}
		})
	}
}

// With the ACL permissions that any earlier release documented, this version can run tasks that have no ordering or
// uniqueness key, including their retries and dead letters.
func TestQueue_TasksWithoutOrderingOrUniquenessNeedNoNewACLPermissions(t *testing.T) {
	at := newServers(t, quorumtest.LockNodes(t, 3), releasedUser).addresses
	for commit := range queueRights {
		t.Run(commit, func(t *testing.T) {
			present := startPresent(t, withQueueUser(t, at, commit))
			for _, task := range []Task{{Payload: Fails}, {Payload: Hopeless, Key: "key"}, {Payload: "delayed", Delay: time.Millisecond}} {
				task.Queue = commit
				call[Task](present, "Tasks.Publish", task)
			}
			call[uint64](present, "Tasks.Maintain", Upkeep{commit, 0})
			call[[]Task](present, "Tasks.Work", Work{commit, 4, time.Minute})
			call[int64](present, "Tasks.Requeue", commit)
			if state := call[State](present, "Tasks.Inspect", commit); state.Entries != 1 || state.Pending+state.Delayed+state.Dead != 0 {
				t.Errorf("the queue has %+v, want only the requeued task", state)
			}
		})
	}
}

// Tasks with the same key run in order even if workers of the last release and of this version take turns, and both versions
// publish.
func TestOneAtATime_KeepsOrderAcrossVersions(t *testing.T) {
	at := newServers(t, quorumtest.LockNodes(t, 3), releasedUser).addresses
	peers := []*peer{startCommit(t, at, release), startPresent(t, withQueueUser(t, at, release))}
	const queue = "mixed"
	keys := make(map[string]string) // by task
	want, got := make(map[string][]string), make(map[string][]string)
	left := 0
	for n := range 24 {
		key, payload := fmt.Sprint("key ", n%3), []string{Fails, "good", Hopeless, Fails}[n%4]
		id := call[Task](peers[n/2%2], "Tasks.PublishInOrder", Task{Queue: queue, Payload: payload, Key: key}).ID
		tries := 1 + strings.Count(payload, Fails)
		keys[id], want[key], left = key, append(want[key], slices.Repeat([]string{id}, tries)...), left+tries
	}
	for round := 0; left > 0; round++ {
		for _, try := range call[[]Task](peers[round%2], "Tasks.Work", Work{queue, min(1+round%3, left), time.Minute}) {
			got[keys[try.ID]], left = append(got[keys[try.ID]], try.ID), left-1
		}
	}
	for key := range want {
		if !slices.Equal(got[key], want[key]) {
			t.Errorf("the tries for %s were\n%q, want\n%q", key, got[key], want[key])
		}
	}
}

// The current version publishes tasks with UniqueUntilStarted, and a worker of an earlier release runs them. The uniqueness
// key must be free again as soon as its task has started, and every task that was added must run.
func TestUniqueUntilStarted_KeyIsFreedWhenOldWorkerStartsTask(t *testing.T) {
	at := newServers(t, quorumtest.LockNodes(t, 3), releasedUser).addresses
	data := connect(t, strings.TrimPrefix(at.Data, "redis://"))
	for commit := range queueRights {
		t.Run(commit, func(t *testing.T) {
			released := startCommit(t, at, commit)
			producer, err := taskqueue.NewProducer[string](data, commit)
			if err != nil {
				t.Fatal(err)
			}
			publish := func(when, payload string, skipped bool) string {
				t.Helper()
				r, err := producer.Publish(t.Context(), payload, taskqueue.UniqueUntilStarted("key"))
				if err != nil || r.Already != skipped {
					t.Fatalf("%s: Publish = %+v, %v", when, r, err)
				}
				return r.ID
			}
			try := func(want string) {
				t.Helper()
				if got := call[[]Task](released, "Tasks.Work", Work{commit, 1, time.Minute})[0].ID; got != want {
					t.Fatalf("the released worker runs %s, want %s", got, want)
				}
			}
			first := publish("at first", Fails, false)
			publish("before the start", Fails, true)
			try(first)
			second := publish("while a retry waits", Hopeless, false)
			try(first)
			publish("after the retry", Hopeless, true)
			try(second)
			try(publish("after a dead letter", "good", false))
			publish("after all tasks are done", "good", false)
		})
	}
}

// The test publishes tasks with one ordering key, using both an earlier release and the current version. The first task is
// published before any consumer group exists. A current consumer in the group "audit" runs the tasks first. Then only a
// worker of the earlier release serves the default group, as after a rollback. That worker must run all tasks in order.
func TestOneAtATime_OldWorkersRunAllTasksInOrderAfterRollback(t *testing.T) {
	at := newServers(t, quorumtest.LockNodes(t, 3), releasedUser).addresses
	data := connect(t, strings.TrimPrefix(at.Data, "redis://"))
	present := startPresent(t, withQueueUser(t, at, release))
	for _, commit := range []string{"b47a82a52851", "210aa2a67c45", release} {
		t.Run(commit, func(t *testing.T) {
			released, stream := startCommit(t, at, commit), "tq:{"+commit+"}:tasks"
			var want []string
			publish := func(by *peer, payload string) {
				id := call[Task](by, "Tasks.PublishInOrder", Task{Queue: commit, Payload: payload, Key: "key"}).ID
				want = append(want, slices.Repeat([]string{id}, 1+strings.Count(payload, Fails))...)
			}
			publish(released, Fails)
			for _, group := range []string{taskqueue.DefaultGroup, "audit"} {
				if err := data.XGroupCreate(t.Context(), stream, group, "0").Err(); err != nil {
					t.Fatal(err)
				}
			}
			for _, payload := range []string{"good", Fails, Hopeless} {
				publish(present.in(t), payload)
			}
			auditAll(t, data, commit, slices.Compact(slices.Clone(want)))
			// The tasks of the key are in one FIFO that both groups share. Workers of earlier releases then wait until the
			// group "audit" has read each stream entry. Move that group's position past all entries, so that they need not
			// wait.
			if err := data.XGroupSetID(t.Context(), stream, "audit", "99999999999999-0").Err(); err != nil {
				t.Fatal(err)
			}
			publish(released, "good")
			var got []string
			for _, try := range call[[]Task](released, "Tasks.Work", Work{commit, len(want), time.Minute}) {
				got = append(got, try.ID)
			}
			if !slices.Equal(got, want) {
				t.Errorf("the released worker ran\n%q, want\n%q", got, want)
			}
		})
	}
}

// auditAll runs a consumer of the group audit until it has finished the tasks with these IDs, and checks their order.
func auditAll(t *testing.T, data *redis.Client, queue string, want []string) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var got []string
	consumer, err := taskqueue.NewConsumer(data, queue, func(_ context.Context, task taskqueue.Task[string]) error {
		if got = append(got, task.ID); len(got) == len(want) {
			stop()
		}
		return nil
	}, taskqueue.WithGroup("audit"), taskqueue.WithConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	if err := consumer.Run(ctx); !slices.Equal(got, want) {
		t.Fatalf("audit ran %q and stopped with %v, want %q", got, err, want)
	}
}

// The ID of a tick is not the ID of a stream entry. Every release must count such a task, and give its handler that ID.
func TestCron_OldWorkersRunTicksUnderTheirIDs(t *testing.T) {
	at := newServers(t, quorumtest.LockNodes(t, 3), releasedUser).addresses
	present := startPresent(t, withQueueUser(t, at, release))
	for commit := range queueRights {
		t.Run(commit, func(t *testing.T) {
			released := startCommit(t, at, commit)
			call[uint64](present.in(t), "Tasks.Maintain", Upkeep{commit, 1})
			if state := call[State](released, "Tasks.Inspect", commit); state.Entries == 0 {
				t.Errorf("the released inspector sees %+v, want a task", state)
			}
			try := call[[]Task](released, "Tasks.Work", Work{commit, 1, time.Minute})[0]
			tick, err := time.Parse(time.RFC3339Nano, try.Headers["tick"])
			if err != nil || !strings.HasPrefix(try.ID, "c-") || !strings.HasSuffix(try.ID, fmt.Sprint("-", tick.UnixMilli())) {
				t.Errorf("the released worker ran %+v, want the ID of its tick", try)
			}
		})
	}
}
