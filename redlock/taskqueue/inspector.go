package taskqueue

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// An AdminOption configures an Inspector.
type AdminOption interface{ applyAdmin(*config) }

// An Inspector examines a queue, pauses it, and handles its dead letters. Each change is atomic on the server, so an
// Inspector needs no leader. An application that calls these methods automatically should bind them to a leader's term with
// [Inspector.As].
//
// [NewInspector] makes one; its zero value is not usable. All methods may be called from several goroutines. There is
// nothing to close: the caller keeps the client.
type Inspector struct{ fencedClient }

// NewInspector returns an Inspector of a queue. It does no I/O. If settings are invalid, it returns a [*ConfigError]
// that lists all of them.
func NewInspector(client redis.UniversalClient, queue string, opts ...AdminOption) (*Inspector, error) {
	cfg := configOf(opts, AdminOption.applyAdmin)
	if err := configError(redisscript.CheckClient(client), checkQueueName(queue), checkPrefix(cfg.prefix)); err != nil {
		return nil, err
	}
	return &Inspector{fencedClient{client: client, names: namesOf(cfg.prefix, queue)}}, nil
}

// As returns an Inspector that acts for a term of the queue's leader. Its changes are rejected with [ErrStale] once a
// newer leader has acted.
func (i *Inspector) As(term leader.Term) (*Inspector, error) {
	if err := configError(checkToken(term)); err != nil {
		return nil, err
	}
	bound := *i
	bound.token = term.Token
	return &bound, nil
}

// entryTime returns the time in an entry ID, or zero if id is not a valid entry ID.
func entryTime(id string) time.Time {
	ms, ok := parseID(id)
	if !ok || ms > lastSecond*1000 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms)) // ms is before the year 10000, so it fits
}

// A DeadLetter is a task that is not retried any more.
type DeadLetter struct {
	// ID is the ID of the dead letter.
	ID string
	// Task is the [Task.ID] of the task.
	Task string
	// Payload is the published payload.
	Payload string
	// Kind is the kind that the publisher has set, or ""; see [WithKind].
	Kind string
	// Reason is why the task became a dead letter: max_retries, max_deliveries, skip, decode, or [Failure.Reason].
	Reason string
	// Err is the text of the last error.
	Err string
	// Retries is how often the task was retried. Deliveries is how often the last try was delivered.
	Retries, Deliveries int
	// DeadLettered is when the task became a dead letter.
	DeadLettered time.Time
	// Fields are all fields of the entry.
	Fields map[string]string
}

// Dead returns up to count dead letters, oldest first. after is "" for the first page, then the ID of the last dead letter
// of the previous page. A page is cut short at [MaxPageBytes], so only an empty page marks the end.
func (i *Inspector) Dead(ctx context.Context, after string, count int64) ([]DeadLetter, error) {
	return i.deadPage(ctx, "-", after, count, func(start string, n int64) *redis.XMessageSliceCmd {
		return i.client.XRangeN(ctx, i.names.dead, start, "+", n)
	})
}

// NewestDead returns up to count dead letters, newest first. before is "" for the first page, then the ID of the last dead
// letter of the previous page. A page is cut short at [MaxPageBytes], so only an empty page marks the end.
func (i *Inspector) NewestDead(ctx context.Context, before string, count int64) ([]DeadLetter, error) {
	return i.deadPage(ctx, "+", before, count, func(start string, n int64) *redis.XMessageSliceCmd {
		return i.client.XRevRangeN(ctx, i.names.dead, start, "-", n)
	})
}

// deadPage returns one page of dead letters, which it fetches with read. last is the ID of the previous page's last dead
// letter, or "" for the first page. first is where the first page starts: "-" or "+".
func (i *Inspector) deadPage(
	ctx context.Context, first, last string, count int64, read func(start string, n int64) *redis.XMessageSliceCmd,
) ([]DeadLetter, error) {
	errs := []error{layer.CheckContext(ctx), checkCount("count", count)}
	if last != "" {
		first = "(" + last
		errs = append(errs, checkID(last))
	}
	if err := configError(errs...); err != nil {
		return nil, err
	}
	messages, err := readStream(first, count, read)
	if err != nil {
		return nil, commandError("list", i.names.dead, err)
	}
	letters := make([]DeadLetter, 0, len(messages))
	for _, m := range messages {
		letters = append(letters, deadLetter(m))
	}
	return letters, nil
}

func deadLetter(m redis.XMessage) DeadLetter {
	fields := stringFields(m.Values)
	return DeadLetter{
		ID: m.ID, Task: fields[fieldTask], Payload: fields[fieldPayload], Kind: fields[fieldKind], Reason: fields["reason"], Err: fields["error"],
		Retries: count(fields[fieldRetryCount]), Deliveries: count(fields["deliveries"]), DeadLettered: entryTime(m.ID), Fields: fields,
	}
}

// Requeue turns dead letters back into tasks, with a retry count of 0, and returns how many it found. Large tasks take
// several round trips. Requeue is safe to repeat.
//
// Requeue skips no dead letter because of its uniqueness key, so tasks with the same key can run at the same time unless
// they also have an ordering key. A task with [Unique] takes its key again, and one with [UniqueUntilStarted] does not.
func (i *Inspector) Requeue(ctx context.Context, ids ...string) (int64, error) {
	args, err := checkedIDs(ctx, ids)
	total := int64(0)
	for err == nil && len(args) > 0 {
		var found []int64
		if found, err = i.run(ctx, 2, script.Requeue, []string{i.names.tasks, i.names.dead}, args...); err == nil {
			total += found[0]
			args = args[len(args)-int(min(max(found[1], 0), int64(len(args)-1))):]
		}
	}
	return total, err
}

// Purge deletes dead letters and returns how many it found. Purge is safe to repeat.
func (i *Inspector) Purge(ctx context.Context, ids ...string) (int64, error) {
	args, err := checkedIDs(ctx, ids)
	if err != nil || len(args) == 0 {
		return 0, err
	}
	found, err := i.run(ctx, 1, script.Purge, []string{i.names.dead}, args...)
	return found[0], err
}

// checkedIDs validates ctx and the IDs of dead letters, and returns the IDs as script arguments.
func checkedIDs(ctx context.Context, ids []string) ([]any, error) {
	errs := []error{layer.CheckContext(ctx)}
	if len(ids) == 0 {
		return nil, configError(errs...)
	}
	errs = append(errs, checkCount("number of ids", int64(len(ids))))
	args := make([]any, len(ids))
	for at, id := range ids {
		args[at] = id
		errs = append(errs, checkID(id))
	}
	return args, configError(errs...)
}

// Pause stops consumers from taking tasks, and reports whether the queue was running before. Consumers finish the
// tasks that they have. They notice a pause within 1.2 times their reclaim interval ([WithReclaim]).
func (i *Inspector) Pause(ctx context.Context) (bool, error) { return i.setPaused(ctx, 1) }

// Resume lets consumers take tasks again, and reports whether the queue was paused. Consumers notice the change within 1.2
// times their reclaim interval ([WithReclaim]).
func (i *Inspector) Resume(ctx context.Context) (bool, error) { return i.setPaused(ctx, 0) }

func (i *Inspector) setPaused(ctx context.Context, paused int) (bool, error) {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return false, err
	}
	n, err := i.run(ctx, 1, script.Pause, []string{i.names.paused}, paused)
	return n[0] == 1, err
}
