"""Cached lists in database 1, as timelines are. A job caches one of about 20 KiB."""

from random import Random

from common import URL, work
from redis import Redis

cache = Redis.from_url(URL[:-1] + "1")


def run(numbers: list[int]) -> list[int]:
    for number in numbers:
        random, key = Random(number), f"timeline:{number}"
        posts = [random.randbytes(500) for _ in range(40)]
        cache.pipeline().rpush(key, *posts).expire(key, 86400).execute()
    assert cache.lrange(key, 0, -1) == posts
    return [*map(work, numbers)]
