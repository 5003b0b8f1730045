// Package taskqueue is a task queue on Redis Streams, with at-least-once delivery, retries with exponential backoff, a
// dead-letter queue and cron schedules.
//
// A [Producer] publishes tasks, and any number of [Consumer] processes share them:
//
//	producer, err := taskqueue.NewProducer[Email](client, "mail")
//	...
//	_, err = producer.Publish(ctx, Email{To: "ada@example.com"})
//	...
//	consumer, err := taskqueue.NewConsumer(client, "mail", func(ctx context.Context, task taskqueue.Task[Email]) error {
//		return send(ctx, task.Payload) // after an error, the task is retried
//	})
//	...
//	err = consumer.Run(ctx)
//
// The package also provides:
//   - [Delay] for delayed tasks, [OneAtATime] for ordering by key, and [Unique], [UniqueUntilStarted] and [Dedupe] for
//     deduplication;
//   - [WithKind] for several payload types in one queue, and [WithLimit] for a concurrency limit across all machines;
//   - a [Maintainer], which adds scheduled tasks in one elected process;
//   - an [Inspector], which shows, pauses and cancels tasks, and requeues dead letters;
//   - a [Queue] with the individual steps, for applications with their own loop.
//
// # Guarantees
//
//   - At-least-once delivery: a published task is redelivered until it is done, dead-lettered or canceled. This depends on
//     no lock, leader or clock. By default, the tasks of a dead consumer are redelivered within 36 seconds.
//   - One outcome: Redis accepts the result of at most one delivery of a task. The late result of a stalled worker is
//     rejected.
//   - Each tick of a schedule adds exactly one task, even when the leader changes. If Redis forgets a tick, the task
//     that is added again has the same [Task.ID].
//
// "Arguments and callbacks" in package [redlock] says what happens if a handler, a codec or a hook panics.
//
// # Limits
//
//   - Handlers must be idempotent. If a process crashes, or stalls for longer than the visibility timeout, a task runs
//     again, and two runs may overlap. [Task.ID] is the same each time.
//   - The queue is stored on one server or in one Cluster slot; only the leader's lock has a quorum. A failover can lose
//     the last writes: a published task may be gone, and a finished one may run again. Persistence with appendfsync always,
//     and WAIT where needed, make that less likely.
//   - The visibility timeout ([WithVisibility]) must be longer than the TTL of any lock that a handler acquires.
//   - Tasks without an ordering key run in any order.
//   - Finished tasks are deleted at once with one group of consumers, and usually within minutes with several; see [WithGroup].
//   - A payload has at most 8 MiB, and a batch at most 512 MiB.
//
// # Requirements
//
// The server runs Redis 6.2 or later, with maxmemory-policy noeviction. The Redis user needs these commands on the queue's
// keys, which [WithPrefix] lists:
//
//	+hello +client|id +client|unblock +eval +evalsha +time +exists +pttl +get +set +setnx +del +hget +hset
//	+zadd +zcard +zrange +zrangebyscore +zrem +zscan
//	+xadd +xlen +xrange +xrevrange +xreadgroup +xgroup +xinfo +xpending +xclaim +xack +xdel +xtrim
//
// A Consumer whose user may not run GET, SET, ZRANGE, ZRANGEBYSCORE and ZREM leaves delayed tasks to other consumers, and
// logs a warning. With +object, a Maintainer that is not the leader also notices if the leader uses another server.
package taskqueue

// # The journey of a task through the source
//
//	publish   Producer.Publish adds an entry to the stream; with a delay or a key, publish.lua adds the task
//	fetch     fetchLoop reads entries, or takes them over with reclaim.lua; admit adds each as a job to the jobTable
//	work      workLoop runs the job: decode makes a Task of it for the Handler, and outcomeOf determines the outcome
//	settle    settleLoop reports outcomes in batches: with finish.lua, with fail.lua, with release.lua if another consumer
//	          should run the task, or with skip.lua if the entry is for another group
//	retry     fail.lua adds the task again, at once or as a delayed one, which promote.lua moves to the stream when it
//	          is due; after the last retry it adds a dead letter
//	order     a task with an ordering key waits among the delayed ones (order.lua), until the script that ends its
//	          predecessor admits it (advance.lua). sweep.lua repairs the index if no such script has run, and
//	          reindex.lua rebuilds an index that was lost
//	cancel    cancel.lua deletes the task; if a consumer has it, confirm.lua frees its key when the handler has returned
//
// From fetch until the server has the outcome, extendLoop keeps other consumers from taking the task over. The Lua files are
// in internal/script. The Go files are named for the type that they serve: consumer, inspector, maintainer or queue.
