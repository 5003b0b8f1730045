"""Locks with redis-py, or with django-redis if the second argument is "django". See README.md."""
import sys

import redis

if sys.argv[2:] == ["django"]:
    from django.conf import settings

    settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": sys.argv[1]}})
    from django.core.cache import cache as locks
else:
    locks = redis.Redis.from_url(sys.argv[1])

lock = locks.lock("job", timeout=20)
steps = {
    "acquire": lambda: lock.acquire(blocking=False),
    "extend": lambda: lock.extend(20, replace_ttl=True),
    "release": lambda: lock.release() is None,
}
for line in sys.stdin:
    try:
        print(str(steps[line.strip()]()).lower(), flush=True)
    except redis.RedisError as error:
        print(repr(error), flush=True)
