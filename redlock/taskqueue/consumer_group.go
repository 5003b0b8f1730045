package taskqueue

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

const (
	// groupCheckInterval is how often a consumer without a free worker checks that its group exists. The others learn it from their reads.
	groupCheckInterval = time.Second
	// groupNoticeTime is how much later than the first consumer the last one may notice that the server has lost its data. It covers
	// groupCheckInterval, and a second for reconnecting.
	groupNoticeTime = 2 * time.Second
	// groupPollInterval is how often restoreGroup lists the groups.
	groupPollInterval = 100 * time.Millisecond
)

// createGroup creates the consumer's group unless it exists. It also adds the consumer, so that it is visible while idle: before Redis 7.2,
// the server adds a consumer only when it delivers a task.
func (f *fetcher) createGroup() error {
	m := f.member
	if err := makeGroup(f.base, f.client, m); err != nil {
		return err
	}
	f.groupSeen = time.Now()
	f.client.XGroupCreateConsumer(f.base, m.stream, m.group, m.consumer) // if this fails, the first delivery adds the consumer
	return nil
}

// checkGroup restores the consumer's group if it is missing, and returns the time until the next check is due. It ignores other errors,
// which the next extension reports.
func (f *fetcher) checkGroup(ctx context.Context, now time.Time) time.Duration {
	if wait := groupCheckInterval - now.Sub(f.groupSeen); wait > 0 {
		return wait
	}
	_, err := redisscript.Do(f.base, f.client, "xpending", f.member.stream, f.member.group, "-", "+", 1)
	if isNoGroup(err) {
		f.handleError(ctx, "read", err)
	} else if err == nil {
		f.groupSeen = now
	}
	return groupCheckInterval
}

// restoreGroup creates the consumer's group, which is missing.
//
// If the group has existed before, the server may have lost all groups. The first group to return must not run tasks yet: while it is the
// only one, it deletes what it finishes, and the others would miss those tasks. So each consumer waits twice for groupNoticeTime: before it
// creates the group, so that the other consumers of that group notice the loss too, and afterwards, so that the other groups return. Both
// waits end as soon as another group exists.
func (f *fetcher) restoreGroup(ctx context.Context) error {
	if f.groupSeen.IsZero() {
		return f.createGroup()
	}
	f.hooks.add(func() { f.log.groupLost(f.member.group) })
	f.awaitOtherGroup(ctx)
	if err := f.createGroup(); err != nil {
		return err
	}
	f.awaitOtherGroup(ctx)
	return nil
}

// awaitOtherGroup waits until the stream has a group other than the consumer's, but at most for groupNoticeTime.
func (f *fetcher) awaitOtherGroup(ctx context.Context) {
	isOther := func(g redis.XInfoGroup) bool { return g.Name != f.member.group }
	for end := time.Now().Add(groupNoticeTime); time.Now().Before(end); {
		groups := f.client.XInfoGroups(ctx, f.member.stream).Val() // after an error, such as a missing stream, there are none
		if slices.ContainsFunc(groups, isOther) || clock.Sleep(ctx, groupPollInterval) != nil {
			return
		}
	}
}
