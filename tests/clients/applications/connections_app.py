"""A program that opens a connection of redis-py for each job, as a forked worker does."""

from common import URL, work
from redis import Redis


def run(numbers: list[int]) -> list[int]:
    with Redis.from_url(URL) as redis:
        redis.ping()
    return [work(number) for number in numbers]
