package redlock

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/doctor"
)

// A CheckOption changes what [Locker.Check] does.
type CheckOption interface{ applyCheck(*doctor.Check) }

type checkOption func(*doctor.Check)

func (o checkOption) applyCheck(c *doctor.Check) { o(c) }

// WithCheckTime sets how long the nodes' clocks are observed. A longer time detects smaller errors in their rate: in one
// second, the precision is about 0.1 % per millisecond of round-trip time. Default 1s.
func WithCheckTime(d time.Duration) CheckOption {
	return checkOption(func(c *doctor.Check) { c.WatchTime = d })
}

// WithCheckName sets the name of the lock that Check tries on each node. You need it if the server's user
// may only access certain names. If another client holds that lock on a node, Check does not touch it. Default: a random
// name.
func WithCheckName(name string) CheckOption {
	name = strings.Clone(name)
	return checkOption(func(c *doctor.Check) { c.Name, c.IsNamed = name, true })
}

// Check finds out whether the nodes meet the requirements of the lock: they are reachable, distinct and writable,
// evict no keys, vote (see [GuardPolicy]), and their clocks run as they should. It acquires, renews and releases a lock
// of its own on each node, and observes the clocks for a second; see [WithCheckTime].
//
// If a node is declared as a single server, but has replicas or belongs to a Sentinel or Cluster deployment, the finding
// names the URL to use. On a replicated group, Check also examines the replicas, the commands that the group needs, and whether
// it would get through a failover. It asks the Sentinels what they think of each server, or the Cluster's servers whether they
// could elect a replica. It logs in to each replica as the lock's user, and tries the masteruser and masterauth of each server
// on the others. [CheckReport.Unchecked] lists what Check could not see.
//
// Problems with nodes are in the report, not in the error. Errors: [ErrClosed]; [*ConfigError]; the error of ctx.
func (l *Locker) Check(ctx context.Context, opts ...CheckOption) (CheckReport, error) {
	c := doctor.Check{
		Name: "check:" + strings.ToLower(rand.Text()), WatchTime: time.Second,
		Clock: l.clock, Drift: l.cfg.drift, TTL: l.cfg.lease.ttl, MaxTTL: l.cfg.maxTTL, Timeout: l.cfg.nodeTimeout(l.cfg.lease.ttl),
		Unguarded: l.cfg.guard.policy == GuardOff || l.cfg.guard.policy == GuardTrustPersistence,
	}
	for _, opt := range opts {
		if opt != nil {
			opt.applyCheck(&c)
		}
	}
	if _, err := l.validateCall(ctx, c.Name, nil); err != nil {
		return CheckReport{}, err
	}
	if c.WatchTime < 0 {
		return CheckReport{}, configError(fmt.Errorf("check time %v is negative", c.WatchTime))
	}
	report, err := c.Run(ctx, l.engine, l.keyOf(c.Name))
	if err != nil {
		return CheckReport{}, callError("check", err)
	}
	return newCheckReport(report), nil
}
