package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Facts describe the data that one version has stored on the servers, so that another version can check it.
type Facts struct {
	Token  uint64 `json:",omitzero"`
	Ticket string `json:",omitzero"`
	Value  Value  `json:",omitzero"`
	Tasks  []Task `json:",omitzero"`
}

// inherited has the cases in which one version stores data (leave) and another version uses it later (find). id makes the
// names of a case unique. The map's keys also occur in the recorded facts.json files.
var inherited = map[string]struct {
	leave func(a *peer, id string) Facts
	find  func(b *peer, id string, left Facts)
}{
	"tokens grow": {
		leave: func(a *peer, id string) Facts {
			held := call[Held](a, "Locks.Acquire", Prefix+id+" counted")
			call[None](a, "Locks.Release", Prefix+id+" counted")
			return Facts{Token: held.Token}
		},
		find: func(b *peer, id string, left Facts) {
			// Fencing tokens also increase with the clock, so a version that ignored the stored counter would still return a
			// larger token. To detect that, set the counter an hour ahead of the clock. Only a version that reads the
			// counter can then return a larger token.
			last := left.Token + uint64(time.Hour/time.Microsecond)
			for _, node := range b.at.Nodes {
				addr := node[strings.LastIndexAny(node, "/@")+1:]
				if err := connect(b.T, addr).Set(b.Context(), "redlock:token:"+Prefix+id+" counted", last, time.Minute).Err(); err != nil {
					b.Fatal(err)
				}
			}
			if held := call[Held](b, "Locks.Acquire", Prefix+id+" counted"); held.Token <= last {
				b.Errorf("%s got the token %d after %d", b.name, held.Token, last)
			}
			call[None](b, "Locks.Release", Prefix+id+" counted")
		},
	},
	"a lease moves by its ticket": {
		leave: func(a *peer, id string) Facts {
			held := call[Held](a, "Locks.Acquire", Prefix+id+" detached")
			return Facts{Token: held.Token, Ticket: call[string](a, "Locks.Detach", Prefix+id+" detached")}
		},
		find: func(b *peer, id string, left Facts) {
			if call[bool](b, "Locks.Try", Prefix+id+" detached") {
				b.Errorf("%s acquired a lock whose lease has only been detached", b.name)
			}
			if resumed := call[Held](b, "Locks.Resume", left.Ticket); resumed.Token != left.Token {
				b.Errorf("%s resumed the lease with the token %d, want %d", b.name, resumed.Token, left.Token)
			}
			call[None](b, "Locks.Release", Prefix+id+" detached")
		},
	},
	"a lease is recovered": {
		leave: func(a *peer, id string) Facts {
			return Facts{Token: call[Held](a, "Locks.Acquire", Prefix+id+" left").Token}
		},
		find: func(b *peer, id string, left Facts) {
			if held := call[Held](b, "Locks.Recover", Prefix+id+" left"); held.Token <= left.Token {
				b.Errorf("%s recovered the lease with the token %d after %d", b.name, held.Token, left.Token)
			}
			call[None](b, "Locks.Release", Prefix+id+" left")
		},
	},
	"cached values stay": {
		leave: func(a *peer, id string) Facts {
			call[Value](a, "Cache.Load", Value{Key: id + " missing"})
			fails(a, "Cache.Load", Value{Key: id + " broken", Text: Broken})
			return Facts{Value: call[Value](a, "Cache.Load", Value{Key: id, Text: "text"})}
		},
		find: func(b *peer, id string, left Facts) {
			want := left.Value
			want.Source = "hit"
			if got := call[Value](b, "Cache.Load", Value{Key: id, Text: "another"}); got != want || got.Token == 0 {
				b.Errorf("%s reads %+v, want %+v", b.name, got, want)
			}
			if got := call[Value](b, "Cache.Load", Value{Key: id + " missing", Text: "there"}); got.Source != "missing" {
				b.Errorf("%s reads %+v, want that the source has no such value", b.name, got)
			}
			fails(b, "Cache.Load", Value{Key: id + " broken", Text: "there"})
		},
	},
	"tasks go on": {leaveTasks, findTasks},
	"tasks with a key keep their order": {
		leave: func(a *peer, id string) (left Facts) {
			queue := id + " ordered"
			for _, payload := range []string{"dropped", Fails, "last"} {
				left.Tasks = append(left.Tasks, call[Task](a, "Tasks.PublishInOrder", Task{Queue: queue, Payload: payload, Key: "key"}))
			}
			call[Task](a, "Tasks.Drop", queue)
			return left
		},
		find: func(b *peer, id string, left Facts) {
			queue := id + " ordered"
			added := call[Task](b, "Tasks.PublishInOrder", Task{Queue: queue, Payload: "added", Key: "key"})
			want := []string{left.Tasks[0].ID, left.Tasks[1].ID, left.Tasks[1].ID, left.Tasks[2].ID, added.ID} // one is retried
			var got []string
			for _, task := range call[[]Task](b, "Tasks.Work", Work{queue, len(want), time.Second}) {
				got = append(got, task.ID)
			}
			if !slices.Equal(got, want) {
				b.Errorf("%s ran the tasks in the order\n%q, want\n%q", b.name, got, want)
			}
		},
	},
	"schedules go on": {
		leave: func(a *peer, id string) Facts {
			return Facts{Token: call[uint64](a, "Tasks.Maintain", Upkeep{id + " schedules", 3})}
		},
		find: func(b *peer, id string, left Facts) {
			queue := id + " schedules"
			upkeep := Upkeep{queue, 3}
			if id == recordedID { // after the long gap since the recording, only the latest ticks are caught up
				upkeep.Ticks = taskqueue.DefaultCatchUp
			}
			time.Sleep(3 * Often) // these ticks are missed, and added later
			began := time.Now()
			if token := call[uint64](b, "Tasks.Maintain", upkeep); token <= left.Token {
				b.Errorf("%s maintained the queue with the token %d after %d", b.name, token, left.Token)
			}
			entries := int(call[State](b, "Tasks.Inspect", queue).Entries)
			ticks := make(map[string]int)
			for _, task := range call[[]Task](b, "Tasks.Work", Work{queue, entries, time.Minute}) {
				ticks[task.Headers["tick"]]++
			}
			if len(ticks) != entries || ticks[""] > 0 {
				b.Errorf("%d ticks have %d tasks: %v", len(ticks), entries, ticks)
			}
			if !hasMissedTicks(b, slices.Sorted(maps.Keys(ticks)), began) {
				b.Errorf("%s has not added the ticks that were missed before %v: %v", b.name, began, ticks)
			}
		},
	},
	"guards stay": {
		leave: func(a *peer, id string) Facts {
			call[bool](a, "Resources.Write", Write{id, "text", 5})
			return Facts{}
		},
		find: func(b *peer, id string, _ Facts) {
			if call[bool](b, "Resources.Write", Write{id, "old", 4}) || !call[bool](b, "Resources.Write", Write{id, "new", 5}) {
				b.Errorf("%s does not know the token 5 of the guard", b.name)
			}
		},
	},
	"recipes go on": {
		leave: func(a *peer, id string) Facts {
			if sold := call[Sold](a, "Resources.Sell", id); sold.Again || !sold.New {
				a.Errorf("%s sold %+v", a.name, sold)
			}
			return Facts{}
		},
		find: func(b *peer, id string, _ Facts) {
			if again := call[Sold](b, "Resources.Sell", id); !again.Again || again.New || again.Count < 2 || again.Hits < 2 {
				b.Errorf("%s repeated the order and got %+v", b.name, again)
			}
		},
	},
}

// hasMissedTicks reports whether a tick was published for the time just before began, when the queue had no leader.
func hasMissedTicks(b *peer, ticks []string, began time.Time) bool {
	b.Helper()
	return slices.ContainsFunc(ticks, func(tick string) bool {
		at, err := time.Parse(time.RFC3339Nano, tick)
		if err != nil {
			b.Fatal(err)
		}
		return at.Before(began) && at.After(began.Add(-2*Often))
	})
}

// leaveTasks stores abandoned, failed, dead, deduplicated and delayed tasks, and pauses the queue.
func leaveTasks(a *peer, id string) Facts {
	queue := id + " tasks"
	publish := func(task Task) Task {
		task.Queue = queue
		task.ID = call[Task](a, "Tasks.Publish", task).ID
		return task
	}
	dropped := publish(Task{Payload: "dropped"})
	call[Task](a, "Tasks.Drop", queue)
	failing := publish(Task{Payload: Fails})
	hopeless := publish(Task{Payload: Hopeless})
	call[[]Task](a, "Tasks.Work", Work{queue, 2, time.Minute})
	limited := publish(Task{Payload: FailsAgain, MaxRetries: 1})
	once := publish(Task{Payload: "once", Key: "key", Headers: map[string]string{"name": "value"}})
	delayed := publish(Task{Payload: "delayed", Delay: time.Millisecond})
	call[bool](a, "Tasks.Pause", queue)
	return Facts{Tasks: []Task{
		{ID: dropped.ID, Payload: "dropped", Deliveries: 2},
		{ID: failing.ID, Payload: Fails, Retries: 1, Deliveries: 1},
		{ID: hopeless.ID, Payload: Hopeless, Deliveries: 1},
		{ID: limited.ID, Payload: FailsAgain, Retries: 1, Deliveries: 1}, // the last try
		{ID: once.ID, Payload: "once", Headers: once.Headers, Deliveries: 1},
		{ID: delayed.ID, Payload: "delayed", Deliveries: 1},
	}}
}

// findTasks checks the state of the queue that leaveTasks stored, and runs its tasks.
func findTasks(b *peer, id string, left Facts) {
	queue := id + " tasks"
	state := call[State](b, "Tasks.Inspect", queue)
	if state.Entries != 4 || state.Pending != 1 || state.Delayed != 1 || state.Dead != 1 ||
		state.Letters[0].Payload != strconv.Quote(Hopeless) || state.Letters[0].Reason != "skip" {
		b.Errorf("%s sees %+v", b.name, state)
	}
	if again := call[Task](b, "Tasks.Publish", Task{Queue: queue, Payload: "once", Key: "key"}); !again.Already {
		b.Errorf("%s published a task with the same key again: %+v", b.name, again)
	}
	if !call[bool](b, "Tasks.Resume", queue) {
		b.Errorf("%s does not see the pause", b.name)
	}
	call[uint64](b, "Tasks.Maintain", Upkeep{queue, 0})
	if n := call[int64](b, "Tasks.Requeue", queue); n != 1 {
		b.Errorf("%s requeued %d dead letters", b.name, n)
	}
	done := make(map[string]Task)
	for _, task := range call[[]Task](b, "Tasks.Work", Work{queue, len(left.Tasks) + 1, 2 * time.Second}) {
		task.Queue = ""
		done[task.ID] = task
	}
	for _, want := range left.Tasks {
		if fmt.Sprint(done[want.ID]) != fmt.Sprint(want) {
			b.Errorf("%s did\n%+v, want\n%+v", b.name, done[want.ID], want)
		}
	}
}
