package progress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

var queueWorkloads = []workload{
	queueLoad{consumers: 1, workers: 10, callers: 1, groups: []string{"a"}}.named("single"),
	queueLoad{consumers: seats, workers: 10, callers: 1, groups: []string{"a"}}.named("idle"),
	queueLoad{consumers: 2, workers: 10, callers: 10, groups: []string{"a"}}.named("busy"),
	queueLoad{consumers: 2, workers: 2, callers: 1, groups: []string{"a", "b"}}.named("groups"),
}

// A queueLoad runs consumers in the first clients, and producers in all. A call publishes a task, and waits until each group has
// finished it. Only the last group is busy.
type queueLoad struct {
	consumers, workers, callers int
	groups                      []string
}

type task struct{ ID, Lane string }

func (q queueLoad) named(name string) workload {
	return workload{name: name, unit: 30 * time.Second, data: true, streams: true, start: func(c *client) {
		if c.seat < q.consumers {
			q.consume(c, q.groups[c.seat%len(q.groups)])
		}
		for range q.callers {
			q.publish(c, "plain")
		}
		q.publish(c, "retry")
		q.publish(c, "delayed", taskqueue.Delay(time.Second))
		q.publish(c, "ordered", taskqueue.OneAtATime(fmt.Sprint("key", c.seat)))
		if q.callers == 1 && len(q.groups) == 1 { // under a backlog, each task of one key would wait for the whole backlog
			q.publish(c, "one-key", taskqueue.OneAtATime("shared"))
		}
	}}
}

// finished returns the channel that receives a value when the group has finished the task.
func (c *client) finished(id, group string) chan struct{} {
	return sharedValue(c.world, id+group, make(chan struct{}, 1))
}

func (q queueLoad) consume(c *client, group string) {
	consumer := must(taskqueue.NewConsumer(c.data, "q", func(ctx context.Context, t taskqueue.Task[task]) error {
		if t.Payload.Lane == "retry" && sharedValue(c.world, "runs"+t.Payload.ID+group, new(atomic.Int64)).Add(1) == 1 {
			return taskqueue.RetryAfter(time.Second, errors.New("once more"))
		}
		takes := c.between(time.Second, 7*time.Second)
		if group != q.groups[len(q.groups)-1] || t.Payload.Lane == "one-key" {
			takes /= 10
		}
		if err := errors.Join(clock.Sleep(ctx, takes), c.ctx.Err()); err != nil {
			return err
		}
		select {
		case c.finished(t.Payload.ID, group) <- struct{}{}:
		default: // the task was delivered again
		}
		return nil
	}, taskqueue.WithGroup(group), taskqueue.WithConcurrency(q.workers), taskqueue.WithGrace(time.Second)))
	c.owned = append(c.owned, consumer)
	c.running.Go(func() { _ = consumer.Run(c.ctx) })
}

func (q queueLoad) publish(c *client, lane string, opts ...taskqueue.PublishOption) {
	producer := must(taskqueue.NewProducer[task](c.data, "q"))
	c.loop(lane, time.Second, 2*time.Second, func() error {
		id, wiped := fmt.Sprint(int64(c.between(0, 1<<60))), c.streams.nextWipe()
		if _, err := producer.Publish(c.ctx, task{id, lane}, opts...); err != nil {
			return err
		}
		for _, group := range q.groups {
			select {
			case <-c.finished(id, group):
			case <-wiped:
				return errNotJudged
			case <-c.ctx.Done():
			}
		}
		return nil
	})
}

// queueHarms make the queue's server lose data when the phase of the fault ends, so that the checks see the recovery.
var queueHarms = harms{
	"older-snapshot": func(w *world, node int, _ []*client) func() {
		restore := w.streams.snapshot()
		return func() {
			w.servers[node].Kill(false)
			restore()
			w.servers[node].Restart()
		}
	},
	"emptied-late": func(w *world, node int, victims []*client) func() {
		return func() { emptied(w, node, victims) }
	},
	"index-lost": func(w *world, _ int, _ []*client) func() {
		return func() {
			// The loss matters only to a task that waits for its ordering key, which has a negative score.
			for range 100 {
				if tasks, _ := w.streams.mini.SortedSet("tq:{q}:delayed"); len(tasks) > 0 && slices.Min(slices.Collect(maps.Values(tasks))) < 0 {
					break
				}
				time.Sleep(50 * ms)
			}
			w.streams.mini.Del("tq:{q}:turns")
		}
	},
}
