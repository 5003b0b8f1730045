// Package redlockprom exports Prometheus metrics for locks, caches, task queues and leader elections.
//
// Register one [Metrics] collector, and connect it to the components that you use:
//
//	metrics := redlockprom.New()
//	prometheus.MustRegister(metrics)
//	locker, err := redlock.Open(ctx, urls, redlock.WithHooks(metrics.LockHooks(redlock.Hooks{})))
//	if err != nil {
//		return err
//	}
//	metrics.AddLocker(locker)
//
// For a cache, use [Metrics.CacheHooks]. For a queue, use [Metrics.TaskHooks] and [Metrics.AddQueue]. For a leader
// election, use [Metrics.AddElector]. The methods that return hooks also call your own hooks.
//
// All metric names begin with redlock_, and durations are in seconds; docs/reference/metrics.md lists them. To keep the
// cardinality low, no label holds a lock name, a cache key or a task ID. [WithLockLabel] adds a label for groups of locks.
//
// A scrape never fails because Redis is down. Only AddQueue makes a scrape query Redis, for at most a second. If that query
// fails, redlock_queue_up is 0.
//
// This package is a separate module, so that applications without it do not depend on Prometheus.
package redlockprom
