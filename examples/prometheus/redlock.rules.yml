# Alerts for Prometheus, with the metrics of package redlockprom. Name this file under rule_files in prometheus.yml. The times
# suit the default settings: change them to what your callers and tasks can wait.
groups:
  - name: redlock-locks
    rules:
      - alert: RedlockLockLost
        expr: increase(redlock_lock_lost_total[10m]) > 0
        annotations:
          summary: A lock ended without a release on {{ $labels.instance }}
          description: Somebody else may have had the lock before the work under it stopped. The log says why.

      - alert: RedlockRenewalsFail
        expr: increase(redlock_lock_renewals_failed_total[2m]) > 0
        for: 5m
        annotations:
          summary: Renewals of locks fail on {{ $labels.instance }}
          description: They are repeated, but if that goes on, locks are lost. See redlock doctor.

      - alert: RedlockTooFewServersAnswer
        expr: increase(redlock_lock_attempts_failed_total{reason="no_quorum"}[2m]) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} gets no locks: too few lock servers answer"
          description: redlock doctor names the servers and the reason.

      - alert: RedlockQuarantine
        expr: increase(redlock_lock_attempts_failed_total{reason="quarantined"}[2m]) > 0
        for: 3m
        annotations:
          summary: "{{ $labels.instance }} gets no locks: too many lock servers have restarted"
          description: They wait until every lock that they may have forgotten has expired. Restart one server at a time.

      - alert: RedlockProcessIsBusy
        expr: increase(redlock_lock_attempts_failed_total{reason="busy"}[2m]) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} is too busy to ask the lock servers in time"
          description: Make fewer calls at once, or give the process more CPU time. The servers are fine.

      - alert: RedlockLongWaits
        expr: histogram_quantile(0.99, sum by (job, le) (rate(redlock_lock_wait_seconds_bucket[5m]))) > 30
        for: 10m
        annotations:
          summary: One of a hundred callers of {{ $labels.job }} waits for a lock for {{ $value | humanizeDuration }}

      - alert: RedlockServerDown
        expr: min by (node) (redlock_node_up) == 0
        for: 5m
        annotations:
          summary: The lock server {{ $labels.node }} does not answer
          description: Locks still work while a majority of the servers does, but one more failure may end that.

      - alert: RedlockServerInQuarantine
        expr: max by (node) (redlock_node_quarantined) == 1
        for: 2m
        annotations:
          summary: The lock server {{ $labels.node }} grants no locks
          description: This is normal for half a minute after a restart. It takes longer if a client has used a longer MaxTTL; redlock lower-ttl changes that.

      - alert: RedlockClockJumps
        expr: max by (node) (increase(redlock_node_clock_steps_total[10m])) > 0
        annotations:
          summary: The clock of the lock server {{ $labels.node }} has jumped, or runs fast
          description: Such a server drops locks too early. Let its clock be slewed, not stepped.

  - name: redlock-cache
    rules:
      - alert: RedlockCacheErrors
        expr: sum by (cache, operation) (increase(redlock_cache_errors_total[5m])) > 0
        for: 5m
        annotations:
          summary: The cache {{ $labels.cache }} cannot {{ $labels.operation }}
          description: Callers get their values, but these are loaded again and again.

  - name: redlock-queue
    rules:
      - alert: RedlockQueueDown
        expr: max by (queue) (redlock_queue_up) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The server of the queue {{ $labels.queue }} does not answer

      - alert: RedlockDeadLetters
        expr: max by (queue) (redlock_queue_dead_letters) > 0
        annotations:
          summary: The queue {{ $labels.queue }} has {{ $value }} tasks that are not retried any more
          description: redlock queue dead {{ $labels.queue }} shows them. Requeue or purge them.

      - alert: RedlockTasksWait
        expr: time() - min by (queue) (redlock_queue_oldest_timestamp_seconds) > 600
        for: 5m
        annotations:
          summary: The oldest task of the queue {{ $labels.queue }} is {{ $value | humanizeDuration }} old
          description: There are too few workers, they are stuck, or a task keeps being retried, which also blocks the later tasks
            with its key. redlock queue list {{ $labels.queue }} shows them.

  - name: redlock-leader
    rules:
      - alert: RedlockNobodyLeads
        # The first part also finds a role whose processes are all gone, for an hour.
        expr: group by (role) (last_over_time(redlock_leader[1h])) unless sum by (role) (redlock_leader) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Nobody leads as {{ $labels.role }}

      - alert: RedlockCannotLead
        expr: redlock_leader_healthy == 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} cannot lead as {{ $labels.role }}, or its work does not stop"
