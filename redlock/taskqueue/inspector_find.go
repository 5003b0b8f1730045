package taskqueue

import (
	"context"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// Find returns the tasks and the dead letters that match id, which may be a [Task.ID], an entry ID, or the ID of a dead
// letter. Only the Task.ID survives retries. Find returns nothing for a task that is done or canceled. It searches the whole
// queue in steps, so that it does not block the server for long.
func (i *Inspector) Find(ctx context.Context, id string) ([]TaskInfo, []DeadLetter, error) {
	if err := configError(layer.CheckContext(ctx), checkKey("id", id)); err != nil {
		return nil, nil, err
	}
	tasks, err := i.findTasks(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	later, err := i.findDelayed(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	dead, err := i.find(ctx, i.names.dead, id)
	letters := make([]DeadLetter, 0, len(dead))
	for _, m := range dead {
		letters = append(letters, deadLetter(m))
	}
	return append(tasks, later...), letters, err
}

// findTasks returns the tasks in the stream that match id. Each result names the first group in which the task is pending,
// if any.
func (i *Inspector) findTasks(ctx context.Context, id string) ([]TaskInfo, error) {
	found, err := i.find(ctx, i.names.tasks, id)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	groups, err := i.client.XInfoGroups(ctx, i.names.tasks).Result()
	if err != nil && !isNoKey(err) {
		return nil, commandError("inspect", i.names.tasks, err)
	}
	tasks := make([]TaskInfo, len(found))
	for at, m := range found {
		tasks[at] = taskInfoOf(m)
		for _, g := range groups {
			pending, err := i.client.XPendingExt(ctx, &redis.XPendingExtArgs{
				Stream: i.names.tasks, Group: g.Name, Start: m.ID, End: m.ID, Count: 1,
			}).Result()
			if err != nil && !isNoGroup(err) {
				return nil, commandError("inspect", i.names.tasks, err)
			}
			if len(pending) > 0 {
				tasks[at] = tasks[at].with(g.Name, pending[0])
				break
			}
		}
	}
	return tasks, nil
}

// findDelayed returns the delayed tasks with the task ID. It filters with ZSCAN MATCH, so that the server need not send all
// tasks.
func (i *Inspector) findDelayed(ctx context.Context, id string) (found []TaskInfo, err error) {
	pattern := "*" + globQuote(pack(fieldTask, id)) + "*"
	seen := make(map[string]bool) // ZSCAN may return a member twice
	for cursor := uint64(0); ; {
		members, next, err := i.client.ZScan(ctx, i.names.delayed, cursor, pattern, keysPerStep).Result()
		if err != nil {
			return nil, commandError("search", i.names.delayed, err)
		}
		for at := 0; at+1 < len(members); at += 2 { // members and scores alternate
			due, _ := strconv.ParseFloat(members[at+1], 64)
			if t := delayedTask(members[at], due); t.ID == id && !seen[members[at]] { // the pattern can also match a payload
				seen[members[at]] = true
				found = append(found, t)
			}
		}
		if cursor = next; cursor == 0 {
			return found, nil
		}
	}
}

// find returns the entries of a stream whose entry ID or task ID equals id.
func (i *Inspector) find(ctx context.Context, stream, id string) ([]redis.XMessage, error) {
	var ids []string
	if checkID(id) == nil {
		ids = append(ids, id)
	}
	err := i.search(ctx, stream, "+", fieldTask, id, func(found []string) error {
		ids = append(ids, found...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	byID, err := i.entries(ctx, stream, ids)
	found := make([]redis.XMessage, 0, len(byID))
	for _, id := range ids {
		if m, is := byID[id]; is {
			found = append(found, m)
			delete(byID, id) // ids lists an entry twice if both its entry ID and its task ID match
		}
	}
	return found, err
}

// search calls found with batches of the IDs of a stream's entries in which field equals value. If field is "", all entries
// match. last is the ID of the last entry to examine, or "+".
func (i *Inspector) search(ctx context.Context, stream, last, field, value string, found func(ids []string) error) error {
	for from := "-"; from != ""; {
		raw, err := run(ctx, i.client, redisscript.Call{Script: script.Search, Keys: []string{stream}, Args: []any{from, last, field, value}})
		if err != nil {
			return err
		}
		texts, ok := listOf[string](raw)
		if !ok || len(texts) == 0 {
			return replyError(script.Search.Name, raw)
		}
		from = texts[0]
		if len(texts) > 1 {
			if err := found(texts[1:]); err != nil {
				return err
			}
		}
	}
	return nil
}
