"""Runs the guide with redis-py. The first unexpected reply ends the program with an error.

Arguments: host and port.
"""
import sys
import threading

import redis

host, port = sys.argv[1], int(sys.argv[2])


def client():
    return redis.Redis(host=host, port=port, decode_responses=True, socket_timeout=60)


def want(got, expected):
    if got != expected:
        raise SystemExit("got %r, want %r" % (got, expected))


c, d = client(), client()
want(c.ping(), True)
want([m["name"] for m in c.module_list()], ["cachelock", "taskqueue", "distlock"])

# Locks.
want(c.execute_command("LOCK.ACQUIRE", "py:job", "process1", 30000), 1)
want(d.execute_command("LOCK.ACQUIRE", "py:job", "process2", 30000), 0)
want(c.execute_command("LOCK.EXTEND", "py:job", "process1", 30000), 1)
want(d.execute_command("LOCK.RELEASE", "py:job", "process2"), 0)
want(c.execute_command("LOCK.RELEASE", "py:job", "process1"), 1)
want(d.execute_command("LOCK.ACQUIRE", "py:job", "process2", 30000), 1)
try:
    c.execute_command("LOCK.ACQUIRE", "py:job", "process1", "soon")
    raise SystemExit("a TTL that is not a number is accepted")
except redis.ResponseError as e:
    want(str(e), "value is not an integer or out of range")

# Only one of many clients acquires the lock.
outcomes, together = [], threading.Barrier(20)


def race(i):
    mine = client()
    mine.ping()
    together.wait()
    outcomes.append(mine.execute_command("LOCK.ACQUIRE", "py:race", "owner-%d" % i, 30000))


threads = [threading.Thread(target=race, args=(i,)) for i in range(20)]
[t.start() for t in threads]
[t.join() for t in threads]
want(sorted(outcomes), [0] * 19 + [1])

# The cache.
want(c.execute_command("CACHE.LOCK", "py:user", 5000, 10000), "LOAD")
want(d.execute_command("CACHE.LOCK", "py:user", 5000, 10000), "WAIT")
want(c.execute_command("CACHE.SET", "py:user", "John Doe, age 30", 60000), "OK")
want(d.execute_command("CACHE.GET", "py:user"), "John Doe, age 30")
want(d.execute_command("CACHE.GET", "py:nobody"), None)

# Tasks, in a pipeline.
want(c.xgroup_create("py:tasks", "workers", "$", mkstream=True), True)
pipe = c.pipeline(transaction=False)
for i in range(3):
    pipe.execute_command("TASK.PUBLISH", "py:tasks", "task %d" % i)
ids = pipe.execute()
want(c.xlen("py:tasks"), 3)
(stream, entries), = d.execute_command("TASK.CONSUME", "workers", "w1", "py:tasks", 10, 1000)
want(stream, "py:tasks")
want([e[0] for e in entries], ids)
want(entries[0][1][:3] + entries[0][1][4:], ["payload", "task 0", "timestamp", "retry_count", "0"])
want(d.execute_command("TASK.CONSUME", "workers", "w1", "py:tasks", 10, 20), None)
want(c.execute_command("TASK.ACK", "py:tasks", "workers", ids[0]), 1)
want(c.execute_command("TASK.RETRY", "py:tasks", ids[1], "task 1", 3, "py:retry", "py:dead", 3), "OK")
want(c.xlen("py:dead"), 1)
want(c.xpending("py:tasks", "workers")["pending"], 2)
want(c.info("commandstats")["cmdstat_task.publish"]["calls"], 3)
want(c.info("stats")["rejected_connections"], 0)
print("as expected")
