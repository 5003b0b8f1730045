package taskqueue

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// Steps gives tests the steps of a Consumer that a Queue does not offer, so that they can run them in a fixed order.
type Steps struct {
	Client redis.UniversalClient
	Queue  string
}

func (s Steps) names() names { return namesOf(DefaultPrefix, s.Queue) }

// Take reads as many entries as the concurrency limit of the group permits.
func (s Steps) Take(ctx context.Context, group, consumer string, limit int) (entries []Entry, err error) {
	m := member{s.names().tasks, group, consumer}
	raw, err := run(ctx, s.Client, redisscript.Call{
		Script: script.Take, Keys: []string{m.stream, s.names().permits + group}, Args: []any{group, consumer, limit, MaxCount, 0, 0},
	})
	if err != nil {
		return nil, err
	}
	jobs, _, err := parseTakeReply(raw, m)
	for _, j := range jobs {
		entries = append(entries, newEntry(j.attempt, j.values))
	}
	return entries, err
}

// Skip acknowledges, without running it, an entry that is addressed to another group.
func (s Steps) Skip(ctx context.Context, e Entry) error {
	return (&Queue{client: s.Client}).runOne(ctx, script.Skip, e.Attempt, e.Fields[fieldGroup])
}

// Later releases tasks of one consumer in one call, as if their handlers had returned Later.
func (s Steps) Later(ctx context.Context, delay time.Duration, attempts ...Attempt) error {
	c := attempts[0].member().call(script.Release)
	c.Keys = append(c.Keys, s.names().delayed)
	for _, a := range attempts {
		c.Args = append(c.Args, a.ID, a.Deliveries, delay.Milliseconds(), resetPasses)
	}
	_, err := run(ctx, s.Client, c)
	return err
}

// Promote moves the delayed tasks that are due to the stream. Unlike a Maintainer, it does not repair the index.
func (s Steps) Promote(ctx context.Context) error {
	n := s.names()
	_, err := fencedClient{client: s.Client, names: n}.run(ctx, 2, script.Promote, []string{n.delayed, n.tasks, n.dead}, MaxCount)
	return err
}

// Repair runs one step of the repair of the index, and reports whether it has found the index lost.
func (s Steps) Repair(ctx context.Context) (lost bool, err error) {
	r := repairer{onLost: func() { lost = true }}
	err = r.step(ctx, s.Client, s.names().tasks, true)
	return lost, err
}

// Maintain does the work that is due at the beginning of a leader's term.
func (s Steps) Maintain(ctx context.Context, opts ...MaintainerOption) error {
	m, err := NewMaintainer(s.Client, s.Queue, nil, opts...)
	if err == nil {
		_, err = m.newTerm(1).runDue(ctx)
	}
	return err
}
