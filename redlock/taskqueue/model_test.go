package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A model is a simple in-memory version of the queue: a list of entries, each in one state.
type model struct {
	entries []*modelEntry
	dead    []string // task IDs
}

type modelEntry struct {
	id, task         string
	retries, earlier int
	read, gone       bool
	consumer         string
	count            int64
}

const (
	modelRetries    = 2
	modelDeliveries = 3
)

func (m *model) add(id, task string, retries, earlier int) {
	if task == "" {
		task = id
	}
	m.entries = append(m.entries, &modelEntry{id: id, task: task, retries: retries, earlier: earlier})
}

// consume returns the ID of the next entry for a consumer, "" if there is none.
func (m *model) consume(consumer string) string {
	for _, e := range m.entries {
		if !e.read {
			e.read, e.consumer, e.count = true, consumer, 1
			return e.id
		}
	}
	return ""
}

// entryOf returns the entry of an attempt, or the error that the attempt should get.
func (m *model) entryOf(a taskqueue.Attempt) (*modelEntry, error) {
	for _, e := range m.entries {
		switch {
		case e.id != a.ID:
		case e.gone:
			return nil, taskqueue.ErrSettled
		case e.consumer != a.Consumer || e.count != a.Deliveries:
			return nil, taskqueue.ErrAttemptLost
		default:
			return e, nil
		}
	}
	return nil, errors.New("no such entry")
}

// A trial runs the same steps on the model and on a server.
type trial struct {
	t        *testing.T
	dice     *rand.Rand
	c        *redis.Client
	q        *taskqueue.Queue
	m        model
	attempts []taskqueue.Attempt // all attempts so far
	steps    []string
}

var consumers = []string{"one", "two", "three"}

// Random sequences of Queue operations must have the same effect on Redis as on the model. In particular, calls with an
// outdated Attempt are rejected, and a task that was delivered too often is dead-lettered. These are guarantees Q3 and Q5 in
// chaos/development.md.
func TestQueue_MatchesModel(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for seed := range scaled(30, 1_000) {
		testkit.Must(t, c.FlushAll(t.Context()).Err())
		tr := &trial{t: t, dice: rand.New(rand.NewPCG(uint64(seed), 1)), c: c, q: newQueue(t, c)}
		tr.play()
		if t.Failed() {
			t.Fatalf("seed %d: %q", seed, tr.steps)
		}
	}
}

func (tr *trial) play() {
	steps := []func(){tr.publish, tr.consume, tr.consume, tr.finish, tr.fail, tr.extend, tr.release, tr.reclaim}
	for range 60 {
		steps[tr.dice.IntN(len(steps))]()
		if tr.t.Failed() {
			return
		}
	}
	tr.compare()
}

func (tr *trial) note(format string, args ...any) {
	tr.steps = append(tr.steps, fmt.Sprintf(format, args...))
}

// act makes a call with a random Attempt, current or outdated, and checks the error. It returns the model's entry if the
// Attempt is current.
func (tr *trial) act(name string, call func(context.Context, taskqueue.Attempt) error) *modelEntry {
	if len(tr.attempts) == 0 {
		return nil
	}
	a := tr.attempts[tr.dice.IntN(len(tr.attempts))]
	got := call(tr.t.Context(), a)
	tr.note("%s %+v: %v", name, a, got)
	e, want := tr.m.entryOf(a)
	if (want == nil) != (got == nil) || want != nil && !errors.Is(got, want) {
		tr.t.Errorf("%s: %v, want %v", name, got, want)
	}
	return e
}

func (tr *trial) publish() {
	id, err := tr.q.Publish(tr.t.Context(), "tasks", "p")
	testkit.Must(tr.t, err)
	tr.note("publish %s", id)
	tr.m.add(id, "", 0, 0)
}

func (tr *trial) consume() {
	consumer := consumers[tr.dice.IntN(len(consumers))]
	entries, err := tr.q.Consume(tr.t.Context(), taskqueue.ConsumeArgs{Stream: "tasks", Group: "workers", Consumer: consumer, Count: 1})
	testkit.Must(tr.t, err)
	got := ""
	if len(entries) > 0 {
		got = entries[0].ID
		tr.attempts = append(tr.attempts, entries[0].Attempt)
	}
	tr.note("consume %s: %s", consumer, got)
	if want := tr.m.consume(consumer); got != want {
		tr.t.Errorf("consumer %s got %q, want %q", consumer, got, want)
	}
}

func (tr *trial) extend() { tr.act("extend", tr.q.Extend) }

func (tr *trial) finish() {
	if e := tr.act("finish", tr.q.Finish); e != nil {
		e.gone = true
	}
}

func (tr *trial) fail() {
	e := tr.act("fail", func(ctx context.Context, a taskqueue.Attempt) error {
		_, err := tr.q.Fail(ctx, a, taskqueue.Failure{RetryStream: "tasks", DeadStream: "dead", Delayed: "delayed", MaxRetries: modelRetries})
		return err
	})
	switch {
	case e == nil:
		return
	case e.retries >= modelRetries:
		tr.m.dead = append(tr.m.dead, e.task)
	default:
		tr.m.add(tr.newest(), e.task, e.retries+1, 0)
	}
	e.gone = true
}

func (tr *trial) release() {
	if e := tr.act("release", tr.q.Release); e != nil {
		e.gone = true
		tr.m.add(tr.newest(), e.task, e.retries, e.earlier+int(e.count)-1)
	}
}

// newest returns the ID of the last entry of the stream.
func (tr *trial) newest() string {
	return tr.c.XRevRangeN(tr.t.Context(), "tasks", "+", "-", 1).Val()[0].ID
}

// reclaim expires some pending entries and lets a consumer take them over.
func (tr *trial) reclaim() {
	consumer := consumers[tr.dice.IntN(len(consumers))]
	late := make(map[string]bool)
	for _, e := range tr.m.entries {
		if e.read && !e.gone && tr.dice.IntN(2) == 0 {
			late[e.id] = true
			expire(tr.t, tr.c, taskqueue.Attempt{Stream: "tasks", Group: "workers", Consumer: e.consumer, ID: e.id})
		}
	}
	r := reclaiming(consumer)
	r.MaxDeliveries, r.Count = modelDeliveries, taskqueue.MaxCount
	got, err := tr.q.Reclaim(tr.t.Context(), r)
	testkit.Must(tr.t, err)
	tr.note("reclaim %s of %v: %+v", consumer, late, got)
	var taken, dead []string
	for _, e := range tr.m.entries {
		switch {
		case !late[e.id]:
		case e.earlier+int(e.count) >= modelDeliveries:
			e.gone = true
			tr.m.dead = append(tr.m.dead, e.task)
			dead = append(dead, fmt.Sprint(e.id, " ", e.earlier+int(e.count)))
		default:
			e.consumer = consumer
			e.count++
			taken = append(taken, fmt.Sprint(e.id, " ", e.count))
		}
	}
	var gotTaken, gotDead []string
	for _, e := range got.Entries {
		gotTaken = append(gotTaken, fmt.Sprint(e.ID, " ", e.Attempt.Deliveries))
		tr.attempts = append(tr.attempts, e.Attempt)
	}
	for _, a := range got.DeadLettered {
		gotDead = append(gotDead, fmt.Sprint(a.ID, " ", a.Deliveries))
	}
	if fmt.Sprint(gotTaken, gotDead) != fmt.Sprint(taken, dead) {
		tr.t.Errorf("reclaimed %v and made dead letters of %v, want %v and %v", gotTaken, gotDead, taken, dead)
	}
}

// compare compares the final contents of the server with the model.
func (tr *trial) compare() {
	var want, got, dead []string
	for _, e := range tr.m.entries {
		if !e.gone {
			want = append(want, fmt.Sprint(e.id, " ", e.retries))
		}
	}
	for _, e := range tr.c.XRange(tr.t.Context(), "tasks", "-", "+").Val() {
		got = append(got, fmt.Sprint(e.ID, " ", e.Values["retry_count"]))
	}
	for _, e := range tr.c.XRange(tr.t.Context(), "dead", "-", "+").Val() {
		dead = append(dead, fmt.Sprint(e.Values["task"]))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || fmt.Sprint(dead) != fmt.Sprint(tr.m.dead) {
		tr.t.Errorf("the server has %v and dead %v, want %v and %v", got, dead, want, tr.m.dead)
	}
}
