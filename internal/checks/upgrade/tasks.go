package main

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Tasks has the calls of a Client that concern a task queue.
type Tasks struct{ c *Client }

// A Task is a task to publish, or one that was done.
type Task struct {
	Queue, Payload      string
	Delay               time.Duration
	Key                 string // for deduplication, or for ordering in PublishInOrder
	MaxRetries          int    // 0 for the consumer's
	Reason              string // of a dead letter
	Headers             map[string]string
	ID                  string
	Already             bool
	Retries, Deliveries int
}

// These payloads fail: the task is retried, or becomes a dead letter.
const (
	Fails      = "fails once"
	FailsAgain = "fails again"
	Hopeless   = "hopeless"
)

// Publish adds a task.
func (q *Tasks) Publish(t Task, published *Task) error {
	producer, err := taskqueue.NewProducer[string](q.c.data, t.Queue)
	if err != nil {
		return err
	}
	opts := []taskqueue.PublishOption{taskqueue.Delay(t.Delay)}
	if t.Key != "" {
		opts = append(opts, taskqueue.Dedupe(t.Key, time.Hour))
	}
	if t.MaxRetries > 0 {
		opts = append(opts, taskqueue.MaxRetries(t.MaxRetries))
	}
	for name, value := range t.Headers {
		opts = append(opts, taskqueue.Header(name, value))
	}
	receipt, err := producer.Publish(q.c.ctx, t.Payload, opts...)
	*published = t
	published.ID, published.Already = receipt.ID, receipt.Already
	return err
}

// Work tells a consumer how many attempts to make on a queue's tasks, and after how long it may take over the tasks of an
// unresponsive consumer.
type Work struct {
	Queue  string
	Tries  int
	Silent time.Duration
}

// Work runs a consumer for that many attempts, and returns the attempted tasks in order.
func (q *Tasks) Work(w Work, tries *[]Task) error {
	ctx, stop := context.WithCancel(q.c.ctx)
	defer stop()
	consumer, err := taskqueue.NewConsumer(q.c.data, w.Queue, func(_ context.Context, t taskqueue.Task[string]) error {
		*tries = append(*tries, Task{
			Queue: w.Queue, Payload: t.Payload, Headers: maps.Clone(t.Headers), ID: t.ID, Retries: t.Retries, Deliveries: t.Deliveries,
		})
		if len(*tries) == w.Tries {
			stop()
		}
		switch {
		case t.Payload == Hopeless:
			return taskqueue.Skip(errors.New(Hopeless))
		case t.Payload == FailsAgain, t.Payload == Fails && t.Retries == 0:
			return errors.New(Fails)
		}
		return nil
	}, taskqueue.WithConcurrency(1), taskqueue.WithPrefetch(0), taskqueue.WithBackoff(0, 0),
		taskqueue.WithVisibility(w.Silent), taskqueue.WithReclaim(100*time.Millisecond))
	if err != nil {
		return err
	}
	if err = consumer.Run(ctx); len(*tries) == w.Tries && errors.Is(err, context.Canceled) {
		err = nil
	}
	return err
}

// Share works on a queue, together with other consumers and without a leader, until it has no tasks. It returns the tries
// that this consumer has made.
func (q *Tasks) Share(queue string, tries *[]Task) error {
	consumer, err := taskqueue.NewConsumer(q.c.data, queue, func(_ context.Context, t taskqueue.Task[string]) error {
		*tries = append(*tries, Task{Payload: t.Payload, ID: t.ID, Retries: t.Retries})
		if t.Payload == Fails && t.Retries == 0 {
			return errors.New(Fails)
		}
		return nil
	}, taskqueue.WithConcurrency(1), taskqueue.WithPrefetch(0), taskqueue.WithBackoff(100*time.Millisecond, 100*time.Millisecond))
	if err != nil {
		return err
	}
	idle := 0
	return q.runUntil(queue, consumer.Run, func(now taskqueue.Stats) bool {
		if idle++; now.Entries+now.Delayed > 0 {
			idle = 0
		}
		return idle == 2 // since a task may move while the server is asked
	})
}

// runUntil runs a consumer or a maintainer until the state of the queue is as it should be.
func (q *Tasks) runUntil(queue string, run func(context.Context) error, done func(taskqueue.Stats) bool) error {
	return q.inspect(queue, func(ctx context.Context, i *taskqueue.Inspector) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		ended := make(chan error, 1)
		go func() { ended <- run(ctx) }()
		var (
			now taskqueue.Stats
			err error
		)
		for ready := false; err == nil && !ready; ready = err == nil && done(now) {
			time.Sleep(taskqueue.MinTick)
			now, err = i.Stats(ctx)
		}
		stop()
		if end := <-ended; !errors.Is(end, context.Canceled) {
			err = errors.Join(err, end)
		}
		return err
	})
}

// Drop fetches a task and never acknowledges it, like a consumer that crashes.
func (q *Tasks) Drop(queue string, dropped *Task) error {
	steps, err := taskqueue.NewQueue(q.c.data)
	if err != nil {
		return err
	}
	entries, err := steps.Consume(q.c.ctx, taskqueue.ConsumeArgs{
		Stream: taskqueue.DefaultPrefix + "{" + queue + "}:tasks", Group: taskqueue.DefaultGroup, Consumer: "dead", Count: 1, Block: time.Minute,
	})
	if err == nil && len(entries) == 0 {
		err = errors.New("there was no task")
	}
	if err == nil {
		*dropped = Task{Queue: queue, Payload: entries[0].Payload(), ID: entries[0].ID}
	}
	return err
}

// Often is the interval of the schedule that Maintain adds.
const Often = 100 * time.Millisecond

// Upkeep is how many ticks of a schedule to add to a queue.
type Upkeep struct {
	Queue string
	Ticks int64
}

// Maintain leads the queue until it has no more delayed tasks and that many more ticks, and returns the leader's token.
func (q *Tasks) Maintain(u Upkeep, token *uint64) error {
	elector, err := leader.New(q.c.locker, Prefix+u.Queue)
	if err != nil {
		return err
	}
	var opts []taskqueue.MaintainerOption
	if u.Ticks > 0 {
		tick := func(time.Time) string { return "tick" }
		opts = append(opts, taskqueue.WithCron("often", taskqueue.Every(Often), tick))
	}
	maintainer, err := taskqueue.NewMaintainer(q.c.data, u.Queue, elector, append(opts, taskqueue.WithTick(taskqueue.MinTick))...)
	if err != nil {
		return err
	}
	var before taskqueue.Stats
	err = q.inspect(u.Queue, func(ctx context.Context, i *taskqueue.Inspector) (err error) {
		before, err = i.Stats(ctx)
		return err
	})
	if err != nil {
		return err
	}
	err = q.runUntil(u.Queue, maintainer.Run, func(now taskqueue.Stats) bool {
		*token = now.Token
		return now.Delayed == 0 && now.Entries >= before.Entries+u.Ticks
	})
	return errors.Join(err, elector.Close())
}

// State is what an Inspector says of a queue.
type State struct {
	Entries, Delayed, Dead, Pending int64
	Paused                          bool
	Letters                         []Task // the dead ones
}

// inspect calls do with an Inspector of a queue.
func (q *Tasks) inspect(queue string, do func(context.Context, *taskqueue.Inspector) error) error {
	inspector, err := taskqueue.NewInspector(q.c.data, queue)
	if err != nil {
		return err
	}
	return do(q.c.ctx, inspector)
}

// Inspect returns the state of a queue.
func (q *Tasks) Inspect(queue string, state *State) error {
	return q.inspect(queue, func(ctx context.Context, i *taskqueue.Inspector) error {
		stats, err := i.Stats(ctx)
		if err != nil {
			return err
		}
		*state = State{Entries: stats.Entries, Delayed: stats.Delayed, Dead: stats.Dead, Paused: stats.Paused}
		for _, group := range stats.Groups {
			state.Pending += group.Pending
		}
		letters, err := i.Dead(ctx, "", 100)
		for _, l := range letters {
			state.Letters = append(state.Letters, Task{Queue: queue, Payload: l.Payload, Retries: l.Retries, Reason: l.Reason, ID: l.ID})
		}
		return err
	})
}

// Requeue turns all dead letters of a queue back into tasks.
func (q *Tasks) Requeue(queue string, requeued *int64) error {
	return q.inspect(queue, func(ctx context.Context, i *taskqueue.Inspector) error {
		letters, err := i.Dead(ctx, "", 100)
		if err != nil {
			return err
		}
		ids := make([]string, len(letters))
		for n, letter := range letters {
			ids[n] = letter.ID
		}
		*requeued, err = i.Requeue(ctx, ids...)
		return err
	})
}

// Pause pauses a queue.
func (q *Tasks) Pause(queue string, changed *bool) error {
	return q.inspect(queue, func(ctx context.Context, i *taskqueue.Inspector) (err error) {
		*changed, err = i.Pause(ctx)
		return err
	})
}

// Resume ends the pause of a queue.
func (q *Tasks) Resume(queue string, changed *bool) error {
	return q.inspect(queue, func(ctx context.Context, i *taskqueue.Inspector) (err error) {
		*changed, err = i.Resume(ctx)
		return err
	})
}
