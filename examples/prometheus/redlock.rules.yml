# Alert rules for the metrics of package redlockprom and of the gateway. List this file under rule_files in prometheus.yml.
#
# The annotation runbook names each alert's entry in docs/troubleshooting.md. The durations suit the default MaxTTL of 30 s:
# "for: 1m" outlasts a failover and its quarantine. If you raise MaxTTL, raise those durations by as much.
groups:
  - name: redlock-nodes
    rules:
      - alert: RedlockLocksUnavailable
        expr: min by (job, instance) ({__name__=~"redlock_(gateway_)?lock_available"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook: docs/troubleshooting.md#redlocklocksunavailable
          summary: "{{ $labels.instance }} cannot acquire locks"
          description: Too few lock nodes can grant locks. The other alerts and redlock doctor name the nodes and the reason.

      # A single server or a primary with one replica never has a spare server, so the rule also requires that something is down.
      - alert: RedlockNextFailureStopsLocking
        expr: |
          group by (job, node) (
            (
              {__name__=~"redlock_(gateway_)?node_condition", condition="granting"} == 0
              or {__name__=~"redlock_(gateway_)?node_replicas_working"} < {__name__=~"redlock_(gateway_)?node_replicas_declared"}
            )
            and on (job, instance) {__name__=~"redlock_(gateway_)?lock_spare_servers"} == 0
            and on (job, instance) {__name__=~"redlock_(gateway_)?lock_available"} == 1
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook: docs/troubleshooting.md#redlocknextfailurestopslocking
          summary: Locks still work, but the next failure of a server can stop them
          description: The lock node {{ $labels.node }} grants no locks, or lacks a replica. Repair it, and restart nothing else.

      - alert: RedlockSentinelsWithoutQuorum
        expr: |
          group by (node) (
            2 * {__name__=~"redlock_(gateway_)?node_sentinels_failing"} >= {__name__=~"redlock_(gateway_)?node_sentinels_listed"}
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook: docs/troubleshooting.md#redlocksentinelswithoutquorum
          summary: At least half of the Sentinels of {{ $labels.node }} do not answer
          description: A failover needs a majority of the Sentinels. If the primary fails now, locking stops.

      - alert: RedlockServerDown
        expr: min by (node) ({__name__=~"redlock_(gateway_)?node_up"}) == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook: docs/troubleshooting.md#redlockserverdown
          summary: The lock node {{ $labels.node }} does not answer
          description: The server, or the primary of the group, is down or unreachable.

      - alert: RedlockNodeRefusesLocks
        expr: max by (node, condition) ({__name__=~"redlock_(gateway_)?node_condition", condition=~"rejecting|.*-replicas"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook: docs/troubleshooting.md#redlocknoderefuseslocks
          summary: "The lock node {{ $labels.node }} answers, but grants no locks: {{ $labels.condition }}"
          description: The application's log and redlock doctor show the error.

      - alert: RedlockServerInQuarantine
        expr: max by (node) ({__name__=~"redlock_(gateway_)?node_quarantined"}) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          runbook: docs/troubleshooting.md#redlockserverinquarantine
          summary: The lock node {{ $labels.node }} stays in quarantine
          description: One quarantine lasts about MaxTTL. Either its cause keeps recurring, or a client has used a long MaxTTL.

      - alert: RedlockQuarantineBegan
        expr: max by (node, cause) (increase({__name__=~"redlock_(gateway_)?node_quarantines_total"}[10m])) > 0
        labels:
          severity: info
        annotations:
          runbook: docs/troubleshooting.md#redlockquarantinebegan
          summary: "The lock node {{ $labels.node }} went into quarantine in the last ten minutes: {{ $labels.cause }}"
          description: The node grants no locks for about MaxTTL, and then recovers by itself unless the cause recurs.

      - alert: RedlockQuarantinesRecur
        expr: max by (node, cause) (increase({__name__=~"redlock_(gateway_)?node_quarantines_total"}[1h])) > 4
        labels:
          severity: warning
        annotations:
          runbook: docs/troubleshooting.md#redlockquarantinesrecur
          summary: "The lock node {{ $labels.node }} keeps going into quarantine: {{ $labels.cause }}"
          description: Waiting does not help. Remove the cause.

  - name: redlock-locks
    rules:
      - alert: RedlockLockLost
        expr: increase({__name__=~"redlock_(gateway_)?lock_lost_total"}[10m]) > 0
        annotations:
          runbook: docs/troubleshooting.md#redlocklocklost
          summary: A lock ended without a release on {{ $labels.instance }}
          description: Another client may have acquired the lock before the work under it stopped. The log says why.

      - alert: RedlockRenewalsFail
        expr: increase(redlock_lock_renewals_failed_total[2m]) > 0
        for: 5m
        annotations:
          runbook: docs/troubleshooting.md#redlockrenewalsfail
          summary: Renewals of locks fail on {{ $labels.instance }}
          description: They are repeated, but if that goes on, locks are lost. See redlock doctor.

      - alert: RedlockTooFewServersAnswer
        expr: increase(redlock_lock_attempts_failed_total{reason="no_quorum"}[2m]) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          runbook: docs/troubleshooting.md#redlocktoofewserversanswer
          summary: "{{ $labels.instance }} gets no locks: too few lock nodes grant them"
          description: The nodes do not answer, answer with an error, or lack replicas. redlock doctor names the reason.

      - alert: RedlockQuarantine
        expr: increase(redlock_lock_attempts_failed_total{reason="quarantined"}[2m]) > 0
        for: 3m
        annotations:
          runbook: docs/troubleshooting.md#redlockquarantine
          summary: "{{ $labels.instance }} gets no locks: too many lock nodes are in quarantine"
          description: They grant no locks until all locks that they may have lost have expired. Do not restart them, which starts the wait again.

      - alert: RedlockProcessIsBusy
        expr: increase(redlock_lock_attempts_failed_total{reason="busy"}[2m]) > 0
        for: 5m
        annotations:
          runbook: docs/troubleshooting.md#redlockprocessisbusy
          summary: "{{ $labels.instance }} is too busy to ask the lock servers in time"
          description: Make fewer calls at once, or give the process more CPU time. The servers are fine.

      - alert: RedlockLongWaits
        # Prometheus stores either the classic or the native form of a histogram.
        expr: >-
          histogram_quantile(0.99, sum by (job, le) (rate(redlock_lock_wait_seconds_bucket[5m]))) > 30
          or histogram_quantile(0.99, sum by (job) (rate(redlock_lock_wait_seconds[5m]))) > 30
        for: 10m
        annotations:
          runbook: docs/troubleshooting.md#redlocklongwaits
          summary: One of a hundred callers of {{ $labels.job }} waits for a lock for {{ $value | humanizeDuration }}

      - alert: RedlockClockJumps
        expr: max by (node) (increase(redlock_node_clock_steps_total[10m])) > 0
        annotations:
          runbook: docs/troubleshooting.md#redlockclockjumps
          summary: The clock of the lock server {{ $labels.node }} has jumped, or runs fast
          description: Such a server drops locks too early. Let its clock be slewed, not stepped.

  - name: redlock-cache
    rules:
      - alert: RedlockCacheErrors
        expr: sum by (cache, operation) (increase(redlock_cache_errors_total[5m])) > 0
        for: 5m
        annotations:
          runbook: docs/troubleshooting.md#redlockcacheerrors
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
          runbook: docs/troubleshooting.md#redlockqueuedown
          summary: The server of the queue {{ $labels.queue }} does not answer

      - alert: RedlockDeadLetters
        expr: max by (queue) (redlock_queue_dead_letters) > 0
        annotations:
          runbook: docs/troubleshooting.md#redlockdeadletters
          summary: The queue {{ $labels.queue }} has {{ $value }} tasks that are not retried any more
          description: redlock queue dead {{ $labels.queue }} shows them. Requeue or purge them.

      - alert: RedlockTasksWait
        expr: time() - min by (queue) (redlock_queue_oldest_timestamp_seconds) > 600
        for: 5m
        annotations:
          runbook: docs/troubleshooting.md#redlocktaskswait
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
          runbook: docs/troubleshooting.md#redlocknobodyleads
          summary: Nobody leads as {{ $labels.role }}

      - alert: RedlockCannotLead
        expr: redlock_leader_healthy == 0
        for: 5m
        annotations:
          runbook: docs/troubleshooting.md#redlockcannotlead
          summary: "{{ $labels.instance }} cannot lead as {{ $labels.role }}, or its work does not stop"
