package taskqueue

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// A GroupStart says which tasks a new group gets.
type GroupStart string

const (
	// AllTasks means every entry that is in the stream. It is the start of a group that a [Consumer] creates. The stream may
	// still hold tasks that another group has finished: for a few minutes, or while an earlier task is unfinished.
	AllTasks GroupStart = "0"
	// NewTasks means only the tasks that enter the stream later, including delayed tasks that were published earlier.
	NewTasks GroupStart = "$"
)

// CreateGroup creates a consumer group, so that the group collects tasks before any of its consumers runs. It reports
// whether the group is new. An existing group is not changed.
func (i *Inspector) CreateGroup(ctx context.Context, group string, start GroupStart) (bool, error) {
	var unknown error
	if start != AllTasks && start != NewTasks {
		unknown = fmt.Errorf("start %.64q is neither AllTasks nor NewTasks", start)
	}
	if err := configError(layer.CheckContext(ctx), checkKey("group", group), unknown); err != nil {
		return false, err
	}
	n, err := i.run(ctx, 1, script.Group, []string{i.names.tasks}, group, string(start))
	return n[0] == 1, err
}

// makeGroup creates the stream and the group of m, starting at [AllTasks], unless they exist.
func makeGroup(ctx context.Context, client redis.UniversalClient, m member) error {
	err := client.XGroupCreateMkStream(ctx, m.stream, m.group, string(AllTasks)).Err()
	// Consumers must be able to start on a server that is out of memory, because finishing tasks frees memory. group.lua
	// can create the group even then.
	if redis.IsOOMError(err) {
		keys := []string{m.stream, m.stream} // the first key is a placeholder for the fence key, unused without a token
		_, err = run(ctx, client, redisscript.Call{Script: script.Group, Keys: keys, Args: []any{"", m.group, string(AllTasks)}})
		return err
	}
	if err != nil && !redis.HasErrorPrefix(err, "BUSYGROUP") {
		return commandError("create a consumer group on", m.stream, err)
	}
	return nil
}

// parseGroups parses the reply of XINFO GROUPS. The parser of go-redis would report a lag of 0 if the server omits the lag.
func parseGroups(raw any) ([]GroupStats, error) {
	list, ok := raw.([]any)
	if !ok {
		return nil, replyError("xinfo groups", raw)
	}
	groups := make([]GroupStats, 0, len(list))
	for _, item := range list {
		fields := replyFields(item)
		name, isText := fields["name"].(string)
		g := GroupStats{Name: name, Unread: -1}
		var hasConsumers, hasPending bool
		g.Consumers, hasConsumers = fields["consumers"].(int64)
		g.Pending, hasPending = fields["pending"].(int64)
		if !isText || !hasConsumers || !hasPending {
			return nil, replyError("xinfo groups", raw)
		}
		if lag, known := fields["lag"].(int64); known {
			g.Unread = lag
		}
		groups = append(groups, g)
	}
	return groups, nil
}

// replyFields converts a reply to a map. The reply is a map in RESP3, and a list of names and values in RESP2.
func replyFields(raw any) map[string]any {
	fields := make(map[string]any)
	switch reply := raw.(type) {
	case map[any]any:
		for name, value := range reply {
			fields[fmt.Sprint(name)] = value
		}
	case []any:
		for i := 0; i+1 < len(reply); i += 2 {
			fields[fmt.Sprint(reply[i])] = reply[i+1]
		}
	}
	return fields
}
