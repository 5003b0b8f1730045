package taskqueue

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// Under WithLimit, a consumer reserves a permit for one task before it blocks in a read; see take.lua. permitMargin is how
// much longer than that read the reservation lasts.
const permitMargin = time.Second

// take fetches as many new entries as the group's limit (WithLimit) permits. If the stream has none, the script reserves a
// permit for one task, and take waits for an entry. If the limit is reached, take waits until a local job finishes, but at
// most a second, because other consumers may have freed permits.
func (f *fetcher) take(ctx context.Context, room int, block time.Duration) {
	m, sent := f.member, f.clock.Now()
	raw, err := run(f.base, f.client, redisscript.Call{
		Script: script.Take, Keys: []string{m.stream, f.names.permits + m.group},
		Args: []any{m.group, m.consumer, f.cfg.limit, room, ceilMilliseconds(block + permitMargin), ceilMilliseconds(maxReadBlock + permitMargin)},
	})
	if err == nil {
		var jobs []*job
		var permitted bool
		if jobs, permitted, err = parseTakeReply(raw, m); err == nil {
			f.failures, f.backlogged, f.groupSeen = 0, true, time.Now()
			switch {
			case len(jobs) > 0:
				f.errorsSinceRead = 0
				f.admit(jobs, sent)
			case permitted:
				f.read(ctx, 1, block, sent.Add(block+permitMargin))
				f.returnPermit() // the reservation is no longer needed: an entry that was read counts towards the limit
			default:
				f.waitForRoom(ctx, stallAfter)
			}
		}
	}
	if err != nil {
		f.handleError(ctx, "read", err)
	}
}

// returnPermit removes the permit that take.lua may have reserved for this consumer's blocking read.
func (f *fetcher) returnPermit() {
	if f.cfg.limit > 0 {
		f.client.ZRem(f.base, f.names.permits+f.member.group, f.member.consumer) // if ZREM fails, the permit expires by itself
	}
}

func parseTakeReply(raw any, m member) (jobs []*job, permitted bool, err error) {
	list, _ := raw.([]any)
	if len(list) != 2 {
		return nil, false, replyError(script.Take.Name, raw)
	}
	items, areLists := listOf[[]any](list[1])
	jobs, areJobs := parseJobs(items, m)
	if !areLists || !areJobs {
		return nil, false, replyError(script.Take.Name, raw)
	}
	return jobs, list[0] == any(int64(1)), nil
}
