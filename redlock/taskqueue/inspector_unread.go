package taskqueue

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// maxCounted is how many entries unread.lua counts on each side of a group's position.
const maxCounted = 250

// correctUnread replaces the Unread of each group, which is the lag that the server has reported, by a number that is right or -1.
// The lag is an estimate: Redis 7 and Valkey keep counting entries that were deleted before the group had read them.
func (i *Inspector) correctUnread(ctx context.Context, s *Stats) error {
	counted, err := i.countUnread(ctx, s)
	if err != nil {
		return err
	}
	var doubtful []*GroupStats
	for at := range s.Groups {
		g := &s.Groups[at]
		switch n, known := counted[g.Name].(int64); {
		case known || s.Entries == 0:
			g.Unread = min(n, s.Entries) // the count is a moment newer than Entries
		case g.Unread > s.Entries:
			g.Unread = -1
		case len(s.Groups) == 1 && g.Unread == s.Entries-g.Pending: // a single group deletes what it has finished
		case g.Unread > 0:
			doubtful = append(doubtful, g)
		}
	}
	if len(doubtful) > 0 && !i.hasNoDeletions(ctx) {
		for _, g := range doubtful {
			g.Unread = -1
		}
	}
	return nil
}

// countUnread returns the number of unread entries by group, for the groups for which counting is cheap.
func (i *Inspector) countUnread(ctx context.Context, s *Stats) (map[string]any, error) {
	if s.Entries == 0 || len(s.Groups) == 0 {
		return nil, nil
	}
	raw, err := redisscript.Run(ctx, i.client, redisscript.Call{Script: script.Oldest, Keys: []string{i.names.tasks}, Args: []any{"unread", maxCounted}})
	if notice.IsDenied(err) { // a read-only user may not run scripts
		return nil, nil
	}
	return replyFields(raw), err
}

// hasNoDeletions reports whether the server confirms that no entry of the stream was ever deleted, except by trimming.
func (i *Inspector) hasNoDeletions(ctx context.Context) bool {
	info := redis.NewCmd(ctx, "xinfo", "stream", i.names.tasks)
	info.SetFirstKeyPos(2)
	return i.client.Process(ctx, info) == nil && replyFields(info.Val())["max-deleted-entry-id"] == any("0-0")
}
