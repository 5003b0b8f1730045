"""Uses the lock of django-redis, on a Redis server or on database 1 of a gateway. The first unexpected result ends the program.

Argument: the URL.
"""
import sys

import django
from django.conf import settings

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": sys.argv[1]}})
django.setup()

from django.core.cache import cache  # noqa: E402

with cache.lock("report", timeout=30):
    if cache.lock("report", timeout=30).acquire(blocking=False):
        raise SystemExit("two have the lock")
if not cache.lock("report", timeout=30).acquire(blocking=False):
    raise SystemExit("the lock is not free after its release")
print("as expected")
