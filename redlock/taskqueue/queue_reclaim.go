package taskqueue

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// ReclaimArgs are the arguments of [Queue.Reclaim].
type ReclaimArgs struct {
	// Stream and Group select the pending entries to examine. Consumer is the consumer that takes them over.
	Stream, Group, Consumer string
	// DeadStream receives the entries that were delivered too often. On a Cluster or a Ring it must have the hash tag
	// of Stream.
	DeadStream string
	// Visibility is how long an entry must have been idle, at least a millisecond.
	Visibility time.Duration
	// Cursor is where to start: "" for the first call, then the Cursor that the last call returned.
	Cursor string
	// Count is the maximum number of entries to return, in [1, MaxCount].
	Count int64
	// MaxDeliveries is how often an entry may be delivered, at least 1. An entry that is still unfinished after that many
	// deliveries, because its consumers died each time, becomes a dead letter.
	MaxDeliveries int64
}

// A ReclaimResult is the result of [Queue.Reclaim].
type ReclaimResult struct {
	// Entries are the entries that the caller has taken over.
	Entries []Entry
	// DeadLettered has the last attempt of each entry that became a dead letter.
	DeadLettered []Attempt
	// Deleted are the IDs of pending entries that had been deleted from the stream. They were acknowledged.
	Deleted []string
	// Cursor is where the next call continues, or "" at the end.
	Cursor string
}

// Reclaim takes over entries that have been idle for the visibility timeout: their consumers are dead, or do not extend
// them. Each call examines one page of the pending entries.
//
// After an [ErrUnknown], the caller may have taken over entries without knowing. They can be reclaimed again once the
// visibility timeout is over.
func (q *Queue) Reclaim(ctx context.Context, r ReclaimArgs) (ReclaimResult, error) {
	if err := r.validate(ctx, q.sharded); err != nil {
		return ReclaimResult{}, err
	}
	reply, err := reclaimCall{ReclaimArgs: r, suspectDeliveries: math.MaxInt32}.run(ctx, q.client)
	for _, j := range reply.jobs {
		reply.Entries = append(reply.Entries, newEntry(j.attempt, j.values))
	}
	return reply.ReclaimResult, err
}

func (r ReclaimArgs) validate(ctx context.Context, sharded bool) error {
	errs := []error{
		layer.CheckContext(ctx), checkMember(r.Stream, r.Group, r.Consumer), checkKey("dead stream", r.DeadStream),
		checkDuration("visibility timeout", r.Visibility, time.Millisecond), checkCount("count", r.Count),
	}
	if r.MaxDeliveries < 1 || r.MaxDeliveries > math.MaxInt32 {
		errs = append(errs, fmt.Errorf("maximum number of deliveries %d is not in [1, 2^31)", r.MaxDeliveries))
	}
	if sharded {
		errs = append(errs, redisscript.CheckSlot(r.Stream, r.DeadStream))
	}
	return configError(errs...)
}

// pageSize is how many pending entries one call of reclaim.lua examines. A page blocks the server for some tenths of a
// millisecond.
const pageSize = 256

// A reclaimCall is a call of reclaim.lua.
type reclaimCall struct {
	ReclaimArgs
	// suspectDeliveries is the delivery count from which an entry is suspected of crashing its consumers.
	suspectDeliveries int64
	// maxSuspects is the maximum number of entries to take that have reached suspectDeliveries.
	maxSuspects int64
	// from restricts the call to the entries of one consumer. "" means all consumers.
	from string
	// exclude lists the IDs of entries to skip, because the caller is working on them.
	exclude []string
	// sameDelivery is true if the caller recovers its own entries after a lost reply, which does not count as a new
	// delivery.
	sameDelivery bool
	// searchKey lets one consumer search at a time: the script sets the key before it searches, and returns no entries if
	// the key already exists. With "" the script always searches.
	searchKey string
	// searchTTL is the TTL of searchKey.
	searchTTL time.Duration
}

// run runs reclaim.lua. If the group does not exist, the reply is empty.
func (c reclaimCall) run(ctx context.Context, client redis.UniversalClient) (reclaimReply, error) {
	raw, err := run(ctx, client, c.call())
	if isNoGroup(err) {
		return reclaimReply{}, nil
	}
	if err != nil {
		return reclaimReply{}, err
	}
	return parseReclaimReply(raw, member{c.Stream, c.Group, c.Consumer}.clone())
}

func (c reclaimCall) call() redisscript.Call {
	raise := 1
	if c.sameDelivery {
		raise = 0
	}
	args := []any{
		c.Group, c.Consumer, c.Visibility.Milliseconds(), cmp.Or(c.Cursor, "-"), pageSize, c.Count, c.MaxDeliveries,
		c.suspectDeliveries, c.maxSuspects, c.from, raise, c.searchTTL.Milliseconds(),
	}
	for _, id := range c.exclude {
		args = append(args, id)
	}
	keys := []string{c.Stream, c.DeadStream}
	if c.searchKey != "" {
		keys = append(keys, c.searchKey)
	}
	return redisscript.Call{Script: script.Reclaim, Keys: keys, Args: args}
}

// A reclaimReply is the parsed reply of reclaim.lua. The entries that were taken over are in jobs, not in
// ReclaimResult.Entries.
type reclaimReply struct {
	ReclaimResult
	jobs []*job
	// deadTasks has the Task.ID for each element of DeadLettered.
	deadTasks []string
	// suspectsLeft is true if entries were not taken because of reclaimCall.maxSuspects.
	suspectsLeft bool
	// nextSearch is the time until the next search is due, or 0 if the reply does not say.
	nextSearch time.Duration
}

func parseReclaimReply(raw any, m member) (reclaimReply, error) {
	var reply reclaimReply
	list, _ := raw.([]any)
	if len(list) != 6 {
		return reply, replyError("reclaim", raw)
	}
	cursor, isText := list[0].(string)
	taken, areTaken := listOf[[]any](list[1])
	dead, areDead := listOf[[]any](list[2])
	deleted, areDeleted := listOf[string](list[3])
	wait, _ := list[5].(int64)
	reply.Cursor, reply.Deleted = cursor, deleted
	reply.suspectsLeft, reply.nextSearch = list[4] == any(int64(1)), time.Duration(wait)*time.Millisecond
	ok := isText && areTaken && areDead && areDeleted
	jobs, areJobs := parseJobs(taken, m)
	reply.jobs, ok = jobs, ok && areJobs
	for _, item := range dead {
		a, more, isAttempt := parseAttempt[any](item, m)
		names, areNames := listOf[string](more)
		if !isAttempt || !areNames || len(names) != 2 {
			return reclaimReply{}, replyError("reclaim", raw)
		}
		a.Consumer = names[0]
		reply.DeadLettered, reply.deadTasks = append(reply.DeadLettered, a), append(reply.deadTasks, cmp.Or(names[1], a.ID))
	}
	if !ok {
		return reclaimReply{}, replyError("reclaim", raw)
	}
	return reply, nil
}

// parseJobs parses delivered entries. Each item holds an entry ID, a delivery count, and a list of field names and values.
func parseJobs(items [][]any, m member) (jobs []*job, ok bool) {
	ok = true
	for _, item := range items {
		a, fields, isAttempt := parseAttempt[[]any](item, m)
		values := make(map[string]any, len(fields)/2)
		for i := 0; i+1 < len(fields); i += 2 {
			name, isText := fields[i].(string)
			ok = ok && isText
			values[name] = fields[i+1]
		}
		ok = ok && isAttempt && len(fields)%2 == 0
		jobs = append(jobs, newJob(a, values))
	}
	return jobs, ok
}

// parseAttempt parses a reply item with three elements: an entry ID, a delivery count, and a value of type T.
func parseAttempt[T any](item []any, m member) (a Attempt, more T, ok bool) {
	if len(item) != 3 {
		return a, more, false
	}
	id, isText := item[0].(string)
	deliveries, isNumber := item[1].(int64)
	more, ok = item[2].(T)
	return m.attempt(id, deliveries), more, ok && isText && isNumber
}
