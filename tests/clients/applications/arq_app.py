"""arq."""

import asyncio
from functools import cache

import redis
from arq import ArqRedis, create_pool
from arq.connections import RedisSettings
from common import MASTER, NODES, URL, work
from redis.asyncio.retry import Retry
from redis.backoff import ConstantBackoff

if MASTER:
    settings = RedisSettings(host=NODES, sentinel=True, sentinel_master=MASTER)
    settings.retry, settings.retry_on_error = (
        Retry(ConstantBackoff(0.1), 10),
        [redis.ConnectionError],
    )
else:
    settings = RedisSettings.from_dsn(URL)


async def square(_context: object, number: int) -> int:
    return work(number)


worker = {"functions": [square], "redis_settings": settings}


@cache
def pool() -> asyncio.Task[ArqRedis]:
    return asyncio.create_task(create_pool(settings))


async def run(numbers: list[int]) -> list[int]:
    queue = await pool()
    jobs = [await queue.enqueue_job("square", number) for number in numbers]
    return [await job.result() for job in jobs]
