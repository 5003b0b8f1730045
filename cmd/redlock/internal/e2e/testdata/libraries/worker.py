"""Counts under a lock of redis-py until the input ends, and then prints how often. It ends with an error if it meets somebody else.

Arguments: the URL, and a folder for the counter.
"""
import os
import select
import sys
import time

import redis

locks, folder, turns = redis.Redis.from_url(sys.argv[1], socket_timeout=5), sys.argv[2], 0
counter, inside = os.path.join(folder, "counter"), os.path.join(folder, "inside")

while not select.select([sys.stdin], [], [], 0)[0]:
    try:
        with locks.lock("counter", timeout=2, sleep=0.005):
            os.close(os.open(inside, os.O_CREAT | os.O_EXCL))
            with open(counter) as f:
                count = int(f.read())
            time.sleep(0.002)
            with open(counter, "w") as f:
                f.write(str(count + 1))
            turns += 1
            if turns == 1:
                print("at work", flush=True)
            os.remove(inside)
    except redis.RedisError:  # servers and gateways may be away for a while
        time.sleep(0.05)
    time.sleep(0.002)
print(turns)
