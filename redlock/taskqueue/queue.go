package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A Queue provides the individual steps of a task queue, on streams of any name. It is for applications with their own loop,
// such as a gateway for clients in other languages. Other applications use a [Producer] and a [Consumer], which run these
// steps for them.
//
// [Queue.Publish], [Queue.Consume], [Queue.Ack] and [Queue.Retry] do not check who owns the task. [Queue.Finish],
// [Queue.Fail], [Queue.Extend] and [Queue.Release] do: the server rejects them unless the caller's attempt is the latest.
// [Queue.Reclaim] takes over entries of dead consumers.
//
// [NewQueue] makes one; its zero value is not usable. All methods may be called from several goroutines. There is
// nothing to close: the caller keeps the client.
type Queue struct {
	client redis.UniversalClient
	// sharded is true for a Cluster or Ring client, which selects the server by a key's hash tag.
	sharded bool
}

// NewQueue returns a Queue on a client: standalone, Sentinel, Cluster or Ring. It does no I/O. If the client is nil,
// it returns a [*ConfigError].
func NewQueue(client redis.UniversalClient) (*Queue, error) {
	if err := configError(redisscript.CheckClient(client)); err != nil {
		return nil, err
	}
	return &Queue{client: client, sharded: redisscript.IsSharded(client)}, nil
}

// Publish adds a task to a stream and returns the ID of its entry. A missing stream is created. The entry has the
// fields payload, timestamp (Unix seconds, by this machine's clock) and retry_count (0).
//
// After an [ErrUnknown] the task may have been added, and calling Publish again would add a duplicate.
func (q *Queue) Publish(ctx context.Context, stream, payload string) (id string, err error) {
	if err := configError(layer.CheckContext(ctx), checkKey("stream", stream), checkPayload(payload)); err != nil {
		return "", err
	}
	return addEntry(ctx, q.client, stream, newFields(payload, 0)...)
}

// newFields returns the fields of a new entry.
func newFields(payload string, retries int) []any {
	return []any{
		fieldPayload, payload,
		fieldTimestamp, strconv.FormatInt(time.Now().Unix(), 10),
		fieldRetryCount, strconv.Itoa(retries),
	}
}

// addEntry appends one entry to a stream. It never retries.
func addEntry(ctx context.Context, client redis.UniversalClient, stream string, fields ...any) (id string, err error) {
	raw, err := redisscript.Do(ctx, client, append([]any{"xadd", stream, "*"}, fields...)...)
	if err != nil {
		return "", commandError("publish to", stream, err)
	}
	id, ok := raw.(string)
	if !ok {
		return "", replyError("xadd", raw)
	}
	return id, nil
}

// ConsumeArgs are the arguments of [Queue.Consume].
type ConsumeArgs struct {
	// Stream, Group and Consumer identify the reader. A missing group is created at the beginning of the stream.
	Stream, Group, Consumer string
	// Count is the maximum number of entries to return, in [1, MaxCount].
	Count int64
	// Block is how long to wait for the first entry. 0 means not at all; a negative value is an error.
	Block time.Duration
}

// Consume returns entries that no consumer of the group has received before, or nil if there are none within args.Block. The
// entries are then pending until this consumer acknowledges them. When ctx is canceled, Consume also ends the blocking read
// on the server, so that nothing is delivered to a caller that has left. The read ends at once, or within a second if the
// Redis user is not permitted to run CLIENT UNBLOCK. Each wait takes a connection of the client's pool.
//
// If several groups read a stream, a task that [Queue.Fail] retries or [Queue.Release] releases is delivered to all groups.
// The entry's field "group" names the group that should run it. The other groups should only acknowledge the entry, as a
// [Consumer] does.
//
// After an [ErrUnknown], entries may have been delivered without the caller's knowledge. They stay pending until a
// consumer claims them; see [Queue.Reclaim].
func (q *Queue) Consume(ctx context.Context, c ConsumeArgs) ([]Entry, error) {
	if err := c.validate(ctx); err != nil {
		return nil, err
	}
	r := &reader{client: q.client, member: member{c.Stream, c.Group, c.Consumer}.clone(), createsGroup: true}
	messages, err := r.readOn(ctx, q.client, c.Count, 0)
	if c.Block > 0 && err == nil && len(messages) == 0 {
		messages, err = r.wait(ctx, c.Count, c.Block)
	}
	var entries []Entry
	for _, m := range messages {
		entries = append(entries, newEntry(r.member.attempt(m.ID, 1), m.Values))
	}
	return entries, err
}

func (c ConsumeArgs) validate(ctx context.Context) error {
	var block error
	if c.Block < 0 {
		block = fmt.Errorf("block %v is negative", c.Block)
	}
	return configError(layer.CheckContext(ctx), checkMember(c.Stream, c.Group, c.Consumer), checkCount("count", c.Count), block)
}

// Ack acknowledges entries of a group, whoever owns them, and returns how many were pending. The entries stay in the stream.
// Ack is safe to repeat. Unlike Ack, [Queue.Finish] checks the owner.
func (q *Queue) Ack(ctx context.Context, stream, group string, ids ...string) (int64, error) {
	errs := []error{layer.CheckContext(ctx), checkKey("stream", stream), checkKey("group", group)}
	if len(ids) == 0 {
		errs = append(errs, errors.New("no IDs were given"))
	}
	for _, id := range ids {
		errs = append(errs, checkID(id))
	}
	if err := configError(errs...); err != nil {
		return 0, err
	}
	n, err := q.client.XAck(ctx, stream, group, ids...).Result()
	if err != nil {
		return 0, commandError("acknowledge in", stream, err)
	}
	return n, nil
}

// RetryArgs are the arguments of [Queue.Retry].
type RetryArgs struct {
	// Stream and ID say where the task came from. They are recorded, not checked.
	Stream, ID string
	// Payload is the task's payload.
	Payload string
	// RetryCount is how often the task was retried so far.
	RetryCount int
	// RetryStream receives the task while RetryCount is below MaxRetries. Otherwise DeadStream receives it.
	RetryStream, DeadStream string
	// MaxRetries is how often the task may be retried, at least 0.
	MaxRetries int
}

// Retry adds a failed task to the retry stream with its retry count raised by one, or to the dead-letter stream with its
// count unchanged. It returns the ID of the new entry and whether the task is a dead letter. The old entry is neither
// acknowledged nor deleted, and each call adds another entry. [Queue.Fail] does all of this atomically, and is safe to
// repeat.
//
// After an [ErrUnknown] the task may have been added, and calling Retry again would add a duplicate.
func (q *Queue) Retry(ctx context.Context, r RetryArgs) (id string, dead bool, err error) {
	if err := r.validate(ctx); err != nil {
		return "", false, err
	}
	target, retries := r.RetryStream, r.RetryCount+1
	if dead = r.RetryCount >= r.MaxRetries; dead {
		target, retries = r.DeadStream, r.RetryCount
	}
	fields := append(newFields(r.Payload, retries), fieldOriginStream, r.Stream, fieldOriginID, r.ID)
	id, err = addEntry(ctx, q.client, target, fields...)
	return id, dead && err == nil, err
}

func (r RetryArgs) validate(ctx context.Context) error {
	return configError(layer.CheckContext(ctx), checkKey("stream", r.Stream), checkID(r.ID), checkPayload(r.Payload),
		checkKey("retry stream", r.RetryStream), checkKey("dead stream", r.DeadStream),
		checkNotNegative("retry count", r.RetryCount), checkNotNegative("maximum number of retries", r.MaxRetries))
}

// replyError returns the error for a reply of unexpected type.
func replyError(what string, raw any) error {
	return fmt.Errorf("%w: unexpected reply %.64q from %s", ErrUnknown, fmt.Sprint(raw), what)
}
