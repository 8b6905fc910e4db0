"""A rate limiter of the package `limits`, as Flask and FastAPI use it. A job is a request."""

from common import URL, work
from limits import parse, storage, strategies

limiter = strategies.FixedWindowRateLimiter(storage.storage_from_string(URL))


def run(numbers: list[int]) -> list[int]:
    return [work(it) for it in numbers if limiter.hit(parse("1000/minute"), str(it % 100))]
