"""Django's cache, and sessions in that cache. A job is a visit: log in, be counted, log out."""

from common import URL, work
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

settings.configure(
    CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL}}
)


def log_in(number: int) -> str:
    session = SessionStore()
    session["number"] = number
    session.save()
    return session.session_key


def log_out(key: str) -> int:
    session = SessionStore(key)
    number = session["number"]
    session.flush()
    assert not session.exists(key)
    return number


def run(numbers: list[int]) -> list[int]:
    cache.clear()
    assert cache.add("visits", 0)
    keys = [log_in(number) for number in numbers]
    assert [cache.incr("visits") for _ in keys] == list(range(1, len(keys) + 1))
    cache.set_many({key: work(log_out(key)) for key in keys})
    return list(cache.get_many(keys).values())
