package taskqueue

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A TaskInfo describes a task that has no outcome yet, as the server stores it: it waits, a consumer has it, or it is
// delayed.
type TaskInfo struct {
	// ID is the [Task.ID] of the task.
	ID string
	// Entry is the ID of the task's entry in the stream. Each retry creates a new entry. Entry is "" while the task is
	// delayed.
	Entry string
	// Payload is the published payload.
	Payload string
	// Retries is how often the task was retried.
	Retries int
	// Added is when the task's current entry was added to the stream. It is zero while the task is delayed.
	Added time.Time
	// Due is when a delayed task is due. It is zero for all other tasks, including those that wait for their ordering key.
	Due time.Time
	// Consumer is the consumer that has the task, and Group is its group. Both are "" if no consumer has the task.
	Consumer, Group string
	// Deliveries is how often the entry was delivered to consumers of the group.
	Deliveries int
	// Idle is the time since the consumer received or last extended the task. A live consumer extends its tasks every third
	// of its visibility timeout.
	Idle time.Duration
	// Cancelled reports that the task was canceled, and its handler has not returned yet. Its entry is deleted, so Payload,
	// Retries and Fields are zero.
	Cancelled bool
	// Fields are all fields of the entry.
	Fields map[string]string
}

func taskInfo(fields map[string]string) TaskInfo {
	return TaskInfo{ID: fields[fieldTask], Payload: fields[fieldPayload], Retries: count(fields[fieldRetryCount]), Fields: fields}
}

func taskInfoOf(m redis.XMessage) TaskInfo {
	t := taskInfo(stringFields(m.Values))
	t.Entry, t.Added = m.ID, entryTime(m.ID)
	if t.ID == "" {
		t.ID = m.ID
	}
	return t
}

func (t TaskInfo) with(group string, p redis.XPendingExt) TaskInfo {
	t.Group, t.Consumer, t.Deliveries, t.Idle = group, p.Consumer, int(p.RetryCount), p.Idle
	return t
}

// ConsumerStats describes one consumer of a group.
type ConsumerStats struct {
	Name string
	// Pending is the number of tasks that the consumer has.
	Pending int64
	// Idle is the time since the consumer's last command. A live consumer without tasks may be idle for a while.
	Idle time.Duration
}

// Consumers returns the consumers of a group. A dead consumer is listed until other consumers have taken over its tasks and
// the housekeeping of a [Consumer] or a [Maintainer] has removed it.
func (i *Inspector) Consumers(ctx context.Context, group string) ([]ConsumerStats, error) {
	if err := configError(layer.CheckContext(ctx), checkKey("group", group)); err != nil {
		return nil, err
	}
	consumers, err := i.consumers(ctx, group)
	return slices.DeleteFunc(consumers, func(c ConsumerStats) bool { return isMarker(c.Name) }), err
}

// consumers returns the consumers of a group, including the pseudo-consumers that stand for canceled tasks.
func (i *Inspector) consumers(ctx context.Context, group string) ([]ConsumerStats, error) {
	found, err := i.client.XInfoConsumers(ctx, i.names.tasks, group).Result()
	if err != nil && !isNoGroup(err) && !isNoKey(err) {
		return nil, commandError("list the consumers of", i.names.tasks, err)
	}
	consumers := make([]ConsumerStats, 0, len(found))
	for _, c := range found {
		consumers = append(consumers, ConsumerStats{Name: c.Name, Pending: c.Pending, Idle: c.Idle})
	}
	return consumers, nil
}

// isNoKey reports whether a command failed because its key does not exist.
func isNoKey(err error) bool { return err != nil && strings.Contains(err.Error(), "no such key") }

// Waiting returns up to count tasks that no consumer of the group has received yet: first the entries in the stream, oldest
// first, and then the tasks that wait for their ordering key. If the group does not exist, all tasks count as not received.
// Each of the two lists is cut short at [MaxPageBytes].
//
// Waiting examines at most count tasks. Some may be copies for another group, which is named in their field "group". Such
// copies are listed if they are in the stream, because this group still has to read and skip them. Copies for another group
// that wait for their ordering key are omitted.
func (i *Inspector) Waiting(ctx context.Context, group string, count int64) ([]TaskInfo, error) {
	if err := configError(layer.CheckContext(ctx), checkKey("group", group), checkCount("count", count)); err != nil {
		return nil, err
	}
	groups, err := i.client.XInfoGroups(ctx, i.names.tasks).Result()
	if err != nil && !isNoKey(err) {
		return nil, commandError("list", i.names.tasks, err)
	}
	start := "-"
	for _, g := range groups {
		if g.Name == group {
			start = "(" + g.LastDeliveredID
		}
	}
	messages, err := readStream(start, count, func(start string, n int64) *redis.XMessageSliceCmd {
		return i.client.XRangeN(ctx, i.names.tasks, start, "+", n)
	})
	if err != nil {
		return nil, commandError("list", i.names.tasks, err)
	}
	tasks := make([]TaskInfo, 0, len(messages))
	for _, m := range messages {
		tasks = append(tasks, taskInfoOf(m))
	}
	if int64(len(tasks)) == count {
		return tasks, nil
	}
	keyWaiters, err := i.readDelayed(ctx, "-inf", "(0", count-int64(len(tasks)))
	for _, t := range keyWaiters {
		if of := t.Fields[fieldGroup]; start == "-" || of == "" || of == group {
			tasks = append(tasks, t)
		}
	}
	return tasks, err
}

// Running returns up to count tasks that were delivered to consumers of the group and have no outcome yet, oldest first.
// Prefetched tasks are included. The list is cut short at [MaxPageBytes].
func (i *Inspector) Running(ctx context.Context, group string, count int64) ([]TaskInfo, error) {
	if err := configError(layer.CheckContext(ctx), checkKey("group", group), checkCount("count", count)); err != nil {
		return nil, err
	}
	group = strings.Clone(group) // the results have it
	pending, err := i.client.XPendingExt(ctx, &redis.XPendingExtArgs{
		Stream: i.names.tasks, Group: group, Start: "-", End: "+", Count: count,
	}).Result()
	switch {
	case isNoGroup(err):
		return nil, nil
	case err != nil:
		return nil, commandError("list", i.names.tasks, err)
	}
	var markers map[string]TaskInfo
	if slices.ContainsFunc(pending, func(p redis.XPendingExt) bool { return p.Consumer == cancelledConsumer }) {
		if markers, err = i.cancelledTasks(ctx, group); err != nil {
			return nil, err
		}
	}
	next := 0 // index of the next item of pending to read
	return readPage(count, TaskInfo.size, func(n int64, _ *TaskInfo) (tasks []TaskInfo, err error) {
		for len(tasks) < int(n) && next < len(pending) {
			some := pending[next:min(next+int(n)-len(tasks), len(pending))]
			next += len(some)
			ids := make([]string, len(some))
			for at, p := range some {
				ids[at] = p.ID
			}
			found, err := i.entries(ctx, i.names.tasks, ids)
			if err != nil {
				return nil, err
			}
			for _, p := range some {
				if m, is := found[p.ID]; is {
					tasks = append(tasks, taskInfoOf(m).with(group, p))
				} else if p.Consumer == cancelledConsumer { // any other missing entry was finished after XPENDING
					tasks = append(tasks, cancelledTask(group, p, markers[p.ID]))
				}
			}
		}
		return tasks, nil
	})
}

// size returns the total size of the task's fields in bytes.
func (t TaskInfo) size() (bytes int) {
	for name, value := range t.Fields {
		bytes += len(name) + len(value)
	}
	return bytes
}

// entries reads the entries with the given IDs from a stream, and returns them by ID. Missing entries are omitted.
func (i *Inspector) entries(ctx context.Context, stream string, ids []string) (map[string]redis.XMessage, error) {
	found := make(map[string]redis.XMessage, len(ids))
	if len(ids) == 0 {
		return found, nil
	}
	pipe := i.client.Pipeline()
	ranges := make([]*redis.XMessageSliceCmd, len(ids))
	for at, id := range ids {
		ranges[at] = pipe.XRange(ctx, stream, id, id)
	}
	if _, err := redisscript.Exec(ctx, i.client, pipe); err != nil {
		return nil, commandError("list", stream, err)
	}
	for _, r := range ranges {
		for _, m := range r.Val() {
			found[m.ID] = m
		}
	}
	return found, nil
}

// Delayed returns up to count delayed tasks, the next due first: those that were published with [Delay], and those that
// failed and wait to be retried. The list is cut short at [MaxPageBytes].
func (i *Inspector) Delayed(ctx context.Context, count int64) ([]TaskInfo, error) {
	if err := configError(layer.CheckContext(ctx), checkCount("count", count)); err != nil {
		return nil, err
	}
	return i.readDelayed(ctx, "0", "+inf", count)
}

// readDelayed returns up to count delayed tasks whose scores are in a range.
func (i *Inspector) readDelayed(ctx context.Context, from, to string, count int64) ([]TaskInfo, error) {
	read, size := int64(0), func(z redis.Z) int { member, _ := z.Member.(string); return len(member) }
	members, err := readPage(count, size, func(n int64, _ *redis.Z) ([]redis.Z, error) {
		page := redis.ZRangeArgs{Key: i.names.delayed, Start: from, Stop: to, ByScore: true, Offset: read, Count: n}
		read += n
		return i.client.ZRangeArgsWithScores(ctx, page).Result()
	})
	if err != nil {
		return nil, commandError("list", i.names.delayed, err)
	}
	tasks := make([]TaskInfo, 0, len(members))
	for _, z := range members {
		member, _ := z.Member.(string)
		tasks = append(tasks, delayedTask(member, z.Score))
	}
	return tasks, nil
}

// delayedTask decodes a member of the set of delayed tasks. If the member is invalid, the whole member is the payload;
// promote.lua makes such a member a dead letter when it is due.
func delayedTask(member string, due float64) TaskInfo {
	fields := unpackFields(member)
	if len(fields) == 0 {
		fields = map[string]string{fieldPayload: member}
	}
	t := taskInfo(fields)
	if due >= 0 { // a negative score means that the task waits for its ordering key
		t.Due = time.UnixMilli(int64(due))
	}
	return t
}

// pack encodes a list as pack.lua does: each text is preceded by its length and a colon.
func pack(list ...string) string {
	var b strings.Builder
	for _, text := range list {
		b.WriteString(strconv.Itoa(len(text)) + ":" + text)
	}
	return b.String()
}

// unpackFields decodes a list of names and values that pack has encoded. It returns nil if the text is invalid.
func unpackFields(text string) map[string]string {
	list, ok := unpack(text)
	if !ok || len(list)%2 != 0 {
		return nil
	}
	fields := make(map[string]string, len(list)/2)
	for at := 0; at < len(list); at += 2 {
		fields[list[at]] = list[at+1]
	}
	return fields
}

// unpack decodes a list that pack has encoded.
func unpack(text string) (list []string, ok bool) {
	for text != "" {
		head, rest, found := strings.Cut(text, ":")
		length, err := strconv.ParseUint(head, 10, 31)
		if !found || err != nil || length > uint64(len(rest)) {
			return nil, false
		}
		list, text = append(list, rest[:length]), rest[length:]
	}
	return list, true
}
