package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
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

// watchSchedules follows the schedules while another process leads, until ctx is canceled. It remembers their last ticks, and logs a
// warning for each schedule that the leader does not run.
func (m *Maintainer) watchSchedules(ctx context.Context) {
	if len(m.cfg.crons) == 0 {
		return
	}
	interval := min(max(5*m.cfg.tick, time.Second), 5*time.Second)
	digests, warnings := make([]string, len(m.cfg.crons)), make([]notice.Notice, len(m.cfg.crons))
	for i, c := range m.cfg.crons {
		usercode.Func{Name: "taskqueue: a Schedule"}.Notify(func() { digests[i] = digest(c.schedule) })
	}
	for previous := ""; clock.Sleep(ctx, interval) == nil; {
		if _, leads := m.elector.Term(); leads {
			continue
		}
		token, records := m.readSchedules(ctx)
		// A leader may still be recording its schedules when it is first seen, or may be gone.
		settled := token != "" && token == previous
		previous = token
		for i, record := range records {
			if !settled || digests[i] == "" || record == token+" "+digests[i] || !warnings[i].Due() {
				continue
			}
			if leader, err := m.elector.Leader(ctx); err == nil && !leader.Self {
				warnings[i].Warn(fmt.Sprintf("taskqueue: schedule %s of queue %s does not run as this process defines it, because the leader %s "+
					"lacks it or has other times for it: give all maintainers of the queue the same schedules", m.cfg.crons[i].name, m.queue, leader.Holder))
			}
		}
	}
}

// readSchedules returns the token of the newest leader that has recorded its schedules, and the record of each schedule of m; see
// schedules.lua. It also remembers their last ticks. After an error it returns nothing.
func (m *Maintainer) readSchedules(ctx context.Context) (token string, records []string) {
	pipe := m.client.Pipeline()
	leaders := pipe.HGet(ctx, m.names.schedules, "")
	var recorded, ticks []*redis.StringCmd
	for _, c := range m.cfg.crons {
		recorded, ticks = append(recorded, pipe.HGet(ctx, m.names.schedules, c.name)), append(ticks, pipe.HGet(ctx, m.names.cron, c.name))
	}
	cmds, _ := redisscript.Exec(ctx, m.client, pipe)
	if slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Err() != nil && !errors.Is(cmd.Err(), redis.Nil) }) {
		return "", nil
	}
	for i, c := range m.cfg.crons {
		if last, err := ticks[i].Int64(); err == nil {
			m.memory.observe(c.name, time.UnixMilli(last))
		}
		records = append(records, recorded[i].Val())
	}
	token, _, _ = strings.Cut(leaders.Val(), " ")
	return token, records
}
