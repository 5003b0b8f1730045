"""Locks with plain SET NX and logs each event. redlock-chaos run --client checks the events."""

import json, os, random, time, uuid
import redis

server = redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=0.5)
locks = os.environ["CHAOS_LOCKS"].split(",")
ttl = int(os.environ["CHAOS_TTL_MS"])


def log(event, lock):
    print(json.dumps({"time": time.time(), "event": event, "lock": lock, "ttl": ttl / 1000}), flush=True)


while True:
    lock, mine = random.choice(locks), uuid.uuid4().hex
    try:
        if server.set(lock, mine, nx=True, px=ttl):
            log("granted", lock)
            time.sleep(random.uniform(0, 0.1))  # the work
            log("released", lock)  # before the release
            server.eval("return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])", 1, lock, mine)
    except redis.RedisError:
        pass  # the server is down: try again
    time.sleep(random.uniform(0, 0.05))
