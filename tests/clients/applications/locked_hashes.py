"""Cached hashes in database 1, of 20 KiB each. Two threads contend for a lock to write them.

The waiters of python-redis-lock use BLPOP, so its list looks like a job queue.
"""

from concurrent.futures import ThreadPoolExecutor
from random import Random

from common import URL, work
from redis import Redis
from redis_lock import Lock

cache = Redis.from_url(URL[:-1] + "1")
pool = ThreadPoolExecutor(2)


def write(numbers: list[int]) -> None:
    with Lock(cache, "reports", expire=60):
        for number in numbers:
            key, data = f"report:{number}", Random(number).randbytes(20 * 1024)
            cache.pipeline().hset(key, "data", data).expire(key, 86400).execute()
        assert cache.hget(key, "data") == data


def run(numbers: list[int]) -> list[int]:
    [*pool.map(write, (numbers[::2], numbers[1::2]))]
    return [*map(work, numbers)]
