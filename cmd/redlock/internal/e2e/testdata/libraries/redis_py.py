"""Uses the lock of redis-py, on a Redis server or on database 1 of a gateway. The first unexpected result ends the program.

Argument: the URL.
"""
import sys
import time

import redis
from redis.exceptions import LockError, LockNotOwnedError, ResponseError

one, two = redis.Redis.from_url(sys.argv[1]), redis.Redis.from_url(sys.argv[1], decode_responses=True)


def want(got, expected):
    if got != expected:
        raise SystemExit("got %r, want %r" % (got, expected))


def fails(error, call, *args, **kwargs):
    try:
        call(*args, **kwargs)
    except error as e:
        want(type(e), error)
        return str(e)
    raise SystemExit("%r succeeds, want %r" % (call, error))


mine, other = one.lock("py:job", timeout=30), two.lock("py:job", timeout=30, sleep=0.01)
want(mine.acquire(), True)
want((mine.locked(), mine.owned()), (True, True))
want((other.locked(), other.owned()), (True, False))
want(other.acquire(blocking=False), False)
want(other.acquire(blocking_timeout=0.05), False)
want(mine.extend(20), True)
want(40 < one.ttl("py:job") <= 50, True)
want(mine.extend(5, replace_ttl=True), True)
want(one.ttl("py:job") <= 5, True)
want(mine.reacquire(), True)
want(20 < one.ttl("py:job") <= 30, True)
mine.release()
want((mine.locked(), mine.owned()), (False, False))
fails(LockError, mine.release)

with two.lock("py:job", timeout=30, blocking_timeout=10):
    want(mine.acquire(blocking=False), False)

# A lock ends with its timeout, and then belongs to the next one.
short = one.lock("py:short", timeout=0.2)
want(short.acquire(), True)
since = time.monotonic()
after = two.lock("py:short", timeout=30, sleep=0.01)
want(after.acquire(), True)
want(time.monotonic() - since > 0.15, True)
fails(LockNotOwnedError, short.release)
want(after.owned(), True)
after.release()

if len(sys.argv) > 2:  # a gateway
    want("timeout=" in fails(ResponseError, one.lock("py:endless").acquire), True)
print("as expected")
