package taskqueue

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// An AdminOption configures an Inspector.
type AdminOption interface{ applyAdmin(*config) }

// An Inspector examines a queue, pauses it, and handles its dead letters. Each method is one step on the server, so it
// needs no leader. A program that runs these methods on its own, without a person, should bind them to a leader's term
// with [Inspector.As].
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

// Stats describes a queue at one moment.
type Stats struct {
	// Entries is the length of the stream: entries that wait, are being worked on, or are still needed by other
	// groups.
	Entries int64
	// Groups describes the consumer groups.
	Groups []GroupStats
	// Delayed is the number of delayed tasks. NextDue is when the first of them is due.
	Delayed int64
	NextDue time.Time
	// InTurn is the number of tasks that wait for their turn; see [OneAtATime].
	InTurn int64
	// Dead is the number of dead letters.
	Dead int64
	// Oldest is when the oldest entry was added, or zero if there is none.
	Oldest time.Time
	// Paused reports whether the queue is paused.
	Paused bool
	// Token is the token of the newest leader that has acted, or 0 if none has.
	Token uint64
}

// GroupStats describes one consumer group.
type GroupStats struct {
	Name      string
	Consumers int64
	// Pending is the number of entries being worked on.
	Pending int64
	// Unread is the number of entries that were not delivered to the group yet, or -1 if the server does not tell: before
	// Redis 7, and after some deletions.
	Unread int64
}

// Stats returns the state of the queue, in one round trip.
func (i *Inspector) Stats(ctx context.Context) (Stats, error) {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return Stats{}, err
	}
	pipe := i.client.Pipeline()
	length := pipe.XLen(ctx, i.names.tasks)
	groups := redis.NewCmd(ctx, "xinfo", "groups", i.names.tasks)
	groups.SetFirstKeyPos(2)
	_ = pipe.Process(ctx, groups) // only queues it
	first := pipe.Eval(ctx, firstSource, []string{i.names.tasks})
	delayed := pipe.ZCard(ctx, i.names.delayed)
	inTurn := pipe.Eval(ctx, inTurnSource, []string{i.names.delayed})
	due := pipe.ZRangeArgsWithScores(ctx, redis.ZRangeArgs{Key: i.names.delayed, Start: 0, Stop: "+inf", ByScore: true, Count: 1})
	dead := pipe.XLen(ctx, i.names.dead)
	paused := pipe.Exists(ctx, i.names.paused)
	token := pipe.Get(ctx, i.names.fence)
	cmds, err := pipe.Exec(ctx)
	if !slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Err() != nil }) && err != nil {
		return Stats{}, commandError("look at", i.names.tasks, err) // the server has refused the connection
	}
	if redis.HasErrorPrefix(first.Err(), "NOPERM") { // a user who may only read
		first.SetVal("")
		entries, err := i.client.XRangeN(ctx, i.names.tasks, "-", "+", 1).Result()
		if first.SetErr(err); len(entries) > 0 {
			first.SetVal(entries[0].ID)
		}
		n, err := i.client.ZCount(ctx, i.names.delayed, "-inf", "(0").Result()
		inTurn.SetErr(err)
		inTurn.SetVal(n)
	}
	for _, cmd := range []redis.Cmder{length, first, delayed, inTurn, due, dead, paused} {
		if err := cmd.Err(); err != nil {
			return Stats{}, commandError("look at", i.names.tasks, err)
		}
	}
	s := Stats{Entries: length.Val(), Dead: dead.Val(), Paused: paused.Val() > 0}
	s.InTurn, _ = inTurn.Int64()
	s.Delayed = delayed.Val() - s.InTurn
	s.Token, _ = token.Uint64() // 0 before the first leader
	if id, _ := first.Text(); id != "" {
		s.Oldest = entryTime(id)
	}
	if head := due.Val(); len(head) > 0 {
		s.NextDue = time.UnixMilli(int64(head[0].Score))
	}
	switch err := groups.Err(); {
	case err == nil:
		s.Groups, err = parseGroups(groups.Val())
		return s, err
	case strings.Contains(err.Error(), "no such key"):
		return s, nil
	default:
		return Stats{}, commandError("look at", i.names.tasks, err)
	}
}

// firstSource is a script that returns the ID of a stream's first entry, or "". XRANGE would also send the task.
const firstSource = `local first = redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', 1)[1]
return first and first[1] or ''`

// inTurnSource is a script that returns how many of the delayed tasks wait for their turn: those with scores below 0. A user who
// may only run what the queue itself needs lacks ZCOUNT.
const inTurnSource = `local low, high = 0, redis.call('ZCARD', KEYS[1])
while low < high do
  local middle = math.floor((low + high) / 2)
  if tonumber(redis.call('ZRANGE', KEYS[1], middle, middle, 'WITHSCORES')[2]) < 0 then
    low = middle + 1
  else
    high = middle
  end
end
return low`

// entryTime returns when an entry was added, or zero if the ID does not tell.
func entryTime(id string) time.Time {
	ms, ok := parseID(id)
	if !ok || ms > lastSecond*1000 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms)) //nolint:gosec // it is below the year 10000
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

// Dead returns up to count dead letters, oldest first. after is "" for the first page, then the ID of the last dead
// letter. There are fewer if they have more than [MaxPageBytes], so the end is a page without any.
func (i *Inspector) Dead(ctx context.Context, after string, count int64) ([]DeadLetter, error) {
	return i.deadBeyond(ctx, "-", after, count, func(start string, n int64) *redis.XMessageSliceCmd {
		return i.client.XRangeN(ctx, i.names.dead, start, "+", n)
	})
}

// NewestDead returns up to count dead letters, newest first. before is "" for the first page, then the ID of the last
// dead letter. There are fewer if they have more than [MaxPageBytes], so the end is a page without any.
func (i *Inspector) NewestDead(ctx context.Context, before string, count int64) ([]DeadLetter, error) {
	return i.deadBeyond(ctx, "+", before, count, func(start string, n int64) *redis.XMessageSliceCmd {
		return i.client.XRevRangeN(ctx, i.names.dead, start, "-", n)
	})
}

// deadBeyond returns the dead letters that read finds from the end first on or, unless last is "", beyond that one.
func (i *Inspector) deadBeyond(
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

// Requeue turns dead letters back into tasks, with a retry count of 0, and returns how many it found. Large ones take
// several steps. A repeat does no harm.
func (i *Inspector) Requeue(ctx context.Context, ids ...string) (int64, error) {
	args, err := checkedIDs(ctx, ids)
	total := int64(0)
	for err == nil && len(args) > 0 {
		var found []int64
		if found, err = i.run(ctx, 2, requeueScript, []string{i.names.tasks, i.names.dead}, args...); err == nil {
			total += found[0]
			args = args[len(args)-int(min(max(found[1], 0), int64(len(args)-1))):]
		}
	}
	return total, err
}

// Purge deletes dead letters and returns how many it found. A repeat does no harm.
func (i *Inspector) Purge(ctx context.Context, ids ...string) (int64, error) {
	args, err := checkedIDs(ctx, ids)
	if err != nil || len(args) == 0 {
		return 0, err
	}
	found, err := i.run(ctx, 1, purgeScript, []string{i.names.dead}, args...)
	return found[0], err
}

// checkedIDs returns a list of dead letters as the arguments of a script.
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

// Resume ends a pause and reports whether the queue was paused. Consumers notice it as they notice a pause.
func (i *Inspector) Resume(ctx context.Context) (bool, error) { return i.setPaused(ctx, 0) }

func (i *Inspector) setPaused(ctx context.Context, paused int) (bool, error) {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return false, err
	}
	n, err := i.run(ctx, 1, pauseScript, []string{i.names.paused}, paused)
	return n[0] == 1, err
}
