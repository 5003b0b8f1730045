// Package quorumlock is the root of a module for distributed locking on Redis. It has no code of its own: import
// [github.com/quorumlock/quorumlock/redlock] for the lock.
//
//	locker, err := redlock.Open(ctx, []string{"redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379"})
//	if err != nil {
//		return err
//	}
//	defer locker.Close()
//	return locker.Do(ctx, "invoice:42", func(ctx context.Context, lease *redlock.Lease) error {
//		return charge(ctx, lease.Token()) // ctx is canceled if the lock is lost
//	})
//
// The module is called quorumlock. Its main package and its command are called redlock, after the algorithm. The manual is
// in the docs directory of the repository.
//
// # Core
//
// Most applications need only these packages:
//   - [github.com/quorumlock/quorumlock/redlock]: a distributed mutex, read-write lock and semaphore with automatic renewal
//     and fencing tokens. It runs on one Redis server, on a primary with replicas, or on a quorum of independent servers.
//   - [github.com/quorumlock/quorumlock/redlock/redlocktest]: an in-memory lock for unit tests.
//
// # Optional
//
// These packages add features. Package redlock imports none of them.
//   - [github.com/quorumlock/quorumlock/redlock/fence]: checks fencing tokens in SQL databases, Redis and HTTP servers.
//   - [github.com/quorumlock/quorumlock/redlock/leader]: leader election.
//   - [github.com/quorumlock/quorumlock/redlock/stampede]: a cache with stampede protection (single-flight across
//     processes).
//   - [github.com/quorumlock/quorumlock/redlock/taskqueue]: a task queue with at-least-once delivery, retries and cron
//     schedules.
//   - [github.com/quorumlock/quorumlock/redlock/atomic]: bounded counters, rate limits and stock reservation on one Redis
//     server.
//   - [github.com/quorumlock/quorumlock/redlock/gateway]: serves locks, caches and queues to other languages over the Redis
//     protocol.
//   - [github.com/quorumlock/quorumlock/redlock/redlockhistory]: logs lock events, so that they can be checked for
//     overlapping holders.
//   - [github.com/quorumlock/quorumlock/redlock/redlockprom] and [github.com/quorumlock/quorumlock/redlock/redlockotel]:
//     Prometheus metrics and OpenTelemetry instrumentation. Each is a separate module.
//   - [github.com/quorumlock/quorumlock/redlock/redlockgocron]: runs a gocron job once per tick. It is a separate module.
//
// # For operators
//
// The command [github.com/quorumlock/quorumlock/cmd/redlock] runs a program under a lock, inspects locks and servers, and
// serves the gateway. Package [github.com/quorumlock/quorumlock/redlock/reconfigure] replaces and restarts lock servers
// safely.
//
// # Implementation and test tools
//
// Applications rarely import the remaining packages. The packages in quorum implement the algorithm and its Redis scripts,
// and clock measures how long a lock is valid. The packages in chaos inject faults, and those in benchmarks compare this
// library with others.
package quorumlock
