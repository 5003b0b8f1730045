package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// watchLeader logs a warning if another process leads the role but never acts on this queue. That happens if staging and
// production share lock servers: one environment leads, and the schedules of the other never run. watchLeader returns when
// ctx is canceled.
func (m *Maintainer) watchLeader(ctx context.Context) {
	// timeout is long enough for a working leader to trim the queue several times. The extra seconds allow for OBJECT
	// IDLETIME, which counts whole seconds.
	timeout := 3*m.cfg.housekeeping + 2*time.Second
	var warning notice.Notice
	for last := ""; clock.Sleep(ctx, timeout) == nil; {
		leader, err := m.elector.Leader(ctx)
		if err != nil || leader.Self || leader.ID != last {
			last = leader.ID // give a new leader one full timeout to act
			continue
		}
		// Every script of a leader reads the fence key, which resets its idle time. If the Redis user is not permitted to
		// run OBJECT, there is no warning.
		idle, err := m.client.ObjectIdleTime(ctx, m.names.fence).Result()
		if errors.Is(err, redis.Nil) || err == nil && idle >= timeout {
			warning.Warn(fmt.Sprintf("taskqueue: queue %s has no maintainer on this Redis server, so its schedules do not run: %s leads %q, "+
				"but uses another server or queue; if it belongs to another environment, give each environment its own redlock.WithNamespace",
				m.queue, leader.Holder, leader.Role))
		}
	}
}
