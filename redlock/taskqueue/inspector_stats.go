package taskqueue

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// Stats is a snapshot of the state of a queue.
type Stats struct {
	// Entries is the length of the stream: entries that wait, are being worked on, or are still needed by other
	// groups.
	Entries int64
	// Groups describes the consumer groups.
	Groups []GroupStats
	// Delayed is the number of delayed tasks. NextDue is when the first of them is due.
	Delayed int64
	NextDue time.Time
	// InTurn is the number of tasks that wait for an earlier task with their ordering key; see [OneAtATime]. Such tasks are
	// not included in Entries or Delayed, and count once for each group.
	InTurn int64
	// Dead is the number of dead letters.
	Dead int64
	// Oldest is when the oldest unfinished task became due, or zero if there is no such task. A task becomes due when it is
	// published, its [Delay] ends, or it is requeued. Retries and [Later] do not reset this time.
	//
	// Stats reads a sample: the first 100 running and unread tasks, the task that has waited longest for its key, and the first
	// and last 100 delayed tasks; fewer if they are large. A retried task outside the sample may be older.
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
	// Unread is the number of entries that were not delivered to the group yet, or -1 if it is unknown. That can happen if
	// the stream has hundreds of entries or large ones, or if the Redis user may not run scripts, because Redis then has to
	// supply the number: it does not before version 7, and its number can be wrong once entries have been deleted.
	Unread int64
}

// Stats returns the state of the queue. Its cost does not depend on the length of the queue.
func (i *Inspector) Stats(ctx context.Context) (Stats, error) {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return Stats{}, err
	}
	s, err := i.counts(ctx)
	if err == nil && s.Entries+s.Delayed+s.InTurn > 0 {
		s.Oldest, err = i.oldest(ctx)
	}
	if err == nil {
		err = i.correctUnread(ctx, &s)
	}
	if err != nil {
		return Stats{}, commandError("inspect", i.names.tasks, err)
	}
	for at, g := range s.Groups {
		consumers, err := i.Consumers(ctx, g.Name) // the count of XINFO GROUPS includes pseudo-consumers for canceled tasks
		if err != nil {
			return Stats{}, err
		}
		s.Groups[at].Consumers = int64(len(consumers))
	}
	return s, nil
}

// counts returns the fields of Stats that can be read with one pipeline.
func (i *Inspector) counts(ctx context.Context) (Stats, error) {
	pipe := i.client.Pipeline()
	length := pipe.XLen(ctx, i.names.tasks)
	groups := redis.NewCmd(ctx, "xinfo", "groups", i.names.tasks)
	groups.SetFirstKeyPos(2)
	_ = pipe.Process(ctx, groups) // cannot fail: Process only queues the command
	delayed := pipe.ZCard(ctx, i.names.delayed)
	keyWaiters := pipe.Eval(ctx, countKeyWaitersSource, []string{i.names.delayed})
	due := pipe.ZRangeArgsWithScores(ctx, redis.ZRangeArgs{Key: i.names.delayed, Start: 0, Stop: "+inf", ByScore: true, Count: 1})
	dead := pipe.XLen(ctx, i.names.dead)
	paused := pipe.Exists(ctx, i.names.paused)
	token := pipe.Get(ctx, i.names.fence)
	cmds, err := redisscript.Exec(ctx, i.client, pipe)
	if !slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Err() != nil }) && err != nil {
		return Stats{}, err // the server has refused the connection
	}
	if redis.HasErrorPrefix(keyWaiters.Err(), "NOPERM") { // a read-only user is denied EVAL, but can run ZCOUNT
		n, err := i.client.ZCount(ctx, i.names.delayed, "-inf", "(0").Result()
		keyWaiters.SetErr(err)
		keyWaiters.SetVal(n)
	}
	if err := cmp.Or(length.Err(), delayed.Err(), keyWaiters.Err(), due.Err(), dead.Err(), paused.Err()); err != nil {
		return Stats{}, err
	}
	s := Stats{Entries: length.Val(), Dead: dead.Val(), Paused: paused.Val() > 0}
	s.InTurn, _ = keyWaiters.Int64()
	s.Delayed = delayed.Val() - s.InTurn
	s.Token, _ = token.Uint64() // 0 before the first leader
	if head := due.Val(); len(head) > 0 {
		s.NextDue = time.UnixMilli(int64(head[0].Score))
	}
	if err = groups.Err(); err == nil {
		s.Groups, err = parseGroups(groups.Val())
	} else if isNoKey(err) {
		err = nil
	}
	return s, err
}

// ageSample is how many tasks oldest.lua reads from each list.
const ageSample = 100

// oldest returns Stats.Oldest. It makes two script calls with one key each, because calls with several keys can fail while
// the queue's Cluster slot moves.
func (i *Inspector) oldest(ctx context.Context) (time.Time, error) {
	raws, errs := redisscript.RunAll(ctx, i.client, []redisscript.Call{
		{Script: script.Oldest, Keys: []string{i.names.tasks}, Args: []any{"stream", ageSample}},
		{Script: script.Oldest, Keys: []string{i.names.delayed}, Args: []any{"delayed", ageSample}},
	})
	if err := cmp.Or(errs...); notice.IsDenied(err) {
		return i.oldestWithoutScripts(ctx)
	} else if err != nil {
		return time.Time{}, err
	}
	var oldest time.Time
	for _, raw := range raws {
		if ms, _ := raw.(int64); ms > 0 && ms <= lastSecond*1000 {
			oldest = earlier(oldest, time.UnixMilli(ms))
		}
	}
	return oldest, nil
}

// oldestWithoutScripts returns Stats.Oldest for a read-only user, who is not permitted to run scripts. The server has to
// send whole tasks, so the sample is only the first task of each list.
func (i *Inspector) oldestWithoutScripts(ctx context.Context) (oldest time.Time, err error) {
	entries, entriesErr := i.client.XRangeN(ctx, i.names.tasks, "-", "+", 1).Result()
	waiting, waitingErr := i.readDelayed(ctx, "-inf", "(0", 1)
	delayed, delayedErr := i.readDelayed(ctx, "0", "+inf", 1)
	retries := slices.DeleteFunc(delayed, func(t TaskInfo) bool { return t.Fields[fieldGroup] == "" })
	tasks := slices.Concat(waiting, retries)
	for _, m := range entries {
		tasks = append(tasks, taskInfoOf(m))
	}
	for _, t := range tasks {
		oldest = earlier(oldest, waitingSince(t))
	}
	return oldest, cmp.Or(entriesErr, waitingErr, delayedErr)
}

// waitingSince returns when a task became due. The function consider in oldest.lua does the same on the server.
func waitingSince(t TaskInfo) time.Time {
	return cmp.Or(parseTime(t.Fields[fieldReady], time.Millisecond), parseTime(t.Fields[fieldPublished], time.Microsecond),
		entryTime(t.ID), t.Added, seconds(t.Fields[fieldTimestamp]))
}

// earlier returns the earlier of two times. A zero time counts as none.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// countKeyWaitersSource is a script that counts the tasks that wait for their ordering key, which are the delayed tasks with
// negative scores. It uses a binary search because the queue's documented permissions do not include ZCOUNT.
const countKeyWaitersSource = `local low, high = 0, redis.call('ZCARD', KEYS[1])
while low < high do
  local middle = math.floor((low + high) / 2)
  if tonumber(redis.call('ZRANGE', KEYS[1], middle, middle, 'WITHSCORES')[2]) < 0 then
    low = middle + 1
  else
    high = middle
  end
end
return low`
