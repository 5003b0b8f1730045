package gateway

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// attemptUsage lists the arguments that identify one delivery of a task. The fenced commands (TASK.FINISH, TASK.TOUCH and
// TASK.FAIL) take these arguments, and are rejected unless they identify the latest delivery.
const attemptUsage = "stream group id consumer deliveries"

var taskCommands = []command{
	{
		name: "task.publish", arity: 3, key: 1, flags: "write denyoom",
		usage:   "stream payload",
		summary: "Adds a task to a stream.",
		read: func(a *arguments) action {
			stream, payload := a.stream("stream"), string(a.next())
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				id, err := c.g.queue.Publish(ctx, stream, payload)
				return resp.Bulk(id), err
			})
		},
	},
	{
		name: "task.consume", arity: 6, key: 3, flags: "write", skipIfAbandoned: true,
		usage:   "group consumer stream count block_ms",
		summary: "Returns tasks that the consumer group has not received yet.",
		read: func(a *arguments) action {
			return consume(taskqueue.ConsumeArgs{
				Group: a.name("group"), Consumer: a.name("consumer"), Stream: a.stream("stream"),
				Count: a.count(), Block: a.wait("block_ms"),
			})
		},
	},
	{
		name: "task.ack", arity: 4, key: 1, flags: "write",
		usage:   "stream group id",
		summary: "Acknowledges a task, whichever consumer has it.",
		read: func(a *arguments) action {
			stream, group, id := a.stream("stream"), a.name("group"), a.name("id")
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				n, err := c.g.queue.Ack(ctx, stream, group, id)
				return resp.Int(n), err
			})
		},
	},
	{
		name: "task.retry", arity: 8, key: 1, moreKeys: []int{5, 6}, flags: "write denyoom",
		usage:   "stream id payload retry_count retry_stream dead_stream max_retries",
		summary: "Publishes a failed task again, or adds it to the dead-letter stream.",
		read: func(a *arguments) action {
			r := taskqueue.RetryArgs{Stream: a.stream("stream"), ID: a.name("id"), Payload: string(a.next())}
			count := a.next() // parsed later, so that an invalid stream name is reported first
			r.RetryStream, r.DeadStream = a.stream("retry_stream"), a.stream("dead_stream")
			r.RetryCount, r.MaxRetries = a.retries("retry_count", count), a.retries("max_retries", a.next())
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				_, _, err := c.g.queue.Retry(ctx, r)
				return resp.OK, err
			})
		},
	},
	{
		name: "task.finish", arity: 6, key: 1, flags: "write",
		usage:   attemptUsage,
		summary: "Acknowledges and deletes a task, unless it has been redelivered.",
		read: func(a *arguments) action {
			attempt := a.attempt()
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				return outcome(resp.Int(1), c.g.queue.Finish(ctx, attempt))
			})
		},
	},
	{
		name: "task.touch", arity: 6, key: 1, flags: "write",
		usage:   attemptUsage,
		summary: "Restarts the visibility timeout of a task, unless it has been redelivered.",
		read: func(a *arguments) action {
			attempt := a.attempt()
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				return outcome(resp.Int(1), c.g.queue.Extend(ctx, attempt))
			})
		},
	},
	{
		name: "task.fail", arity: -9, key: 1, moreKeys: []int{6, 7}, flags: "write denyoom",
		usage:   attemptUsage + " retry_stream dead_stream max_retries [ERROR text]",
		summary: "Retries or dead-letters a failed task, unless it has been redelivered.",
		read: func(a *arguments) action {
			attempt := a.attempt()
			f := taskqueue.Failure{
				RetryStream: a.stream("retry_stream"), DeadStream: a.stream("dead_stream"), MaxRetries: a.retries("max_retries", a.next()),
				Delayed: attempt.Stream, // a placeholder: the gateway retries without a delay, so Delayed is unused
			}
			a.option("ERROR", func() { f.Err = string(a.next()) })
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				fate, err := c.g.queue.Fail(ctx, attempt, f)
				return outcome(resp.Status(strings.ToUpper(fate.String())), err)
			})
		},
	},
	{
		name: "task.reclaim", arity: -8, key: 3, moreKeys: []int{4}, flags: "write",
		usage:   "group consumer stream dead_stream visibility_ms count max_deliveries [CURSOR cursor]",
		summary: "Takes over tasks whose visibility timeout has expired.",
		read: func(a *arguments) action {
			r := taskqueue.ReclaimArgs{
				Group: a.name("group"), Consumer: a.name("consumer"), Stream: a.stream("stream"), DeadStream: a.stream("dead_stream"),
				Visibility: a.millis("visibility_ms", time.Millisecond, stampede.MaxTTL),
				Count:      a.count(), MaxDeliveries: a.number("max_deliveries", a.next(), 1, math.MaxInt32),
			}
			a.option("CURSOR", func() { r.Cursor = a.name("cursor") })
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) { return reclaim(ctx, c.g.queue, r) })
		},
	},
}

// name reads the name of a group or consumer, or an entry's ID.
func (a *arguments) name(what string) string { return a.text(what, 1<<10) }

func (a *arguments) stream(what string) string { return a.unreserved(a.name(what)) }

// count reads the maximum number of tasks in a reply.
func (a *arguments) count() int64 { return a.number("count", a.next(), 1, taskqueue.MaxCount) }

func (a *arguments) retries(what string, arg []byte) int {
	return int(a.number(what, arg, 0, math.MaxInt32-1))
}

func (a *arguments) attempt() taskqueue.Attempt {
	return taskqueue.Attempt{
		Stream: a.stream("stream"), Group: a.name("group"), ID: a.name("id"), Consumer: a.name("consumer"),
		Deliveries: a.number("deliveries", a.next(), 1, math.MaxInt64),
	}
}

// outcome returns the reply to TASK.FINISH, TASK.TOUCH or TASK.FAIL: done on success, 0 if the task was already finished or
// its entry was deleted, and -1 if the task has been delivered again.
func outcome(done resp.Value, err error) (resp.Value, error) {
	switch {
	case errors.Is(err, taskqueue.ErrSettled), errors.Is(err, taskqueue.ErrDeleted):
		return resp.Int(0), nil
	case errors.Is(err, taskqueue.ErrAttemptLost):
		return resp.Int(-1), nil
	}
	return done, err
}

const (
	// firstBatchSize is how many tasks a command fetches first. Their sizes determine how many more tasks it fetches.
	firstBatchSize = 16
	// maxTaskReplyBytes is the reply size that the second batch of tasks should not exceed.
	maxTaskReplyBytes = 16 << 20
)

// secondBatchSize returns how many tasks to fetch after the first batch, for a reply of at most count tasks. It assumes
// that each further task is as large as the largest task in first.
func secondBatchSize(first []taskqueue.Entry, count int64) int64 {
	if len(first) < firstBatchSize {
		return 0 // the first batch was not full, so no more tasks are needed or available
	}
	total, largest := 0, 1
	for _, e := range first {
		size := 0
		for name, value := range e.Fields {
			size += len(name) + len(value)
		}
		total, largest = total+size, max(largest, size)
	}
	return min(count-firstBatchSize, int64(max(maxTaskReplyBytes-total, 0)/largest))
}

// consume returns the action of TASK.CONSUME.
func consume(args taskqueue.ConsumeArgs) action {
	return onDataNode(args.Block, func(ctx context.Context, c *conn) (resp.Value, error) {
		entries, err := consumeEntries(ctx, c.g.queue, args)
		return entriesReply(args.Stream, entries), err
	}).orWithoutWaiting(func(ctx context.Context, c *conn) (resp.Value, error) {
		args.Block = 0
		entries, err := consumeEntries(ctx, c.g.queue, args)
		if len(entries) == 0 && err == nil {
			err = errBlocked
		}
		return entriesReply(args.Stream, entries), err
	})
}

// consumeEntries fetches tasks that the group has not received yet, in up to two batches.
func consumeEntries(ctx context.Context, queue *taskqueue.Queue, args taskqueue.ConsumeArgs) ([]taskqueue.Entry, error) {
	count := args.Count
	args.Count = min(count, firstBatchSize)
	entries, err := queue.Consume(ctx, args)
	if err != nil {
		return nil, err
	}
	if args.Count, args.Block = secondBatchSize(entries, count), 0; args.Count > 0 {
		more, _ := queue.Consume(ctx, args) // on failure, the client still gets the first batch
		entries = append(entries, more...)
	}
	cause := context.Cause(ctx)
	if _, refused := errors.AsType[resp.Error](cause); refused || errors.Is(cause, errDisconnected) { // the client will not get the tasks
		for _, e := range entries {
			_ = queue.Release(context.WithoutCancel(ctx), e.Attempt) // on failure, the task stays pending
		}
		return nil, cause
	}
	return entries, nil
}

// entriesReply returns tasks in the format of XREADGROUP.
func entriesReply(stream string, entries []taskqueue.Entry) resp.Value {
	if len(entries) == 0 {
		return resp.NullArray{}
	}
	list := make(resp.Array, len(entries))
	for i, e := range entries {
		list[i] = resp.Array{resp.Bulk(e.ID), fields(e)}
	}
	return resp.Pairs{resp.Bulk(stream), list}
}

// standardFields are the fields that every task has, in the order of the reply.
var standardFields = []string{"payload", "timestamp", "retry_count"}

// fields returns an entry's fields as alternating names and values, starting with standardFields.
func fields(e taskqueue.Entry) resp.Array {
	list := make(resp.Array, 0, 2*len(e.Fields))
	add := func(name string) { list = append(list, resp.Bulk(name), resp.Bulk(e.Fields[name])) }
	for _, name := range standardFields {
		if _, there := e.Fields[name]; there {
			add(name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.Fields)) {
		if !slices.Contains(standardFields, name) {
			add(name)
		}
	}
	return list
}

// reclaim executes TASK.RECLAIM. The reply has four elements: the cursor for the next call, the reclaimed tasks with their
// delivery counts, the IDs of dead-lettered tasks, and the IDs of pending tasks whose entries had been deleted.
func reclaim(ctx context.Context, queue *taskqueue.Queue, args taskqueue.ReclaimArgs) (resp.Value, error) {
	count := args.Count
	args.Count = min(count, firstBatchSize)
	r, err := queue.Reclaim(ctx, args)
	if err != nil {
		return nil, err
	}
	if args.Count, args.Cursor = secondBatchSize(r.Entries, count), r.Cursor; args.Count > 0 && args.Cursor != "" {
		if more, err := queue.Reclaim(ctx, args); err == nil { // on failure, the client still gets the first batch
			r.Cursor, r.Entries = more.Cursor, append(r.Entries, more.Entries...)
			r.DeadLettered, r.Deleted = append(r.DeadLettered, more.DeadLettered...), append(r.Deleted, more.Deleted...)
		}
	}
	taken, buried, deleted := resp.Array{}, resp.Array{}, resp.Array{}
	for _, e := range r.Entries {
		taken = append(taken, resp.Array{resp.Bulk(e.ID), resp.Int(e.Attempt.Deliveries), fields(e)})
	}
	for _, a := range r.DeadLettered {
		buried = append(buried, resp.Bulk(a.ID))
	}
	for _, id := range r.Deleted {
		deleted = append(deleted, resp.Bulk(id))
	}
	return resp.Array{resp.Bulk(r.Cursor), taken, buried, deleted}, nil
}
