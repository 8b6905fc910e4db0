"""arq."""

import redis
from arq import ArqRedis, create_pool
from arq.connections import RedisSettings
from common import MASTER, NODES, URL, work
from redis.asyncio import Sentinel
from redis.asyncio.retry import Retry
from redis.backoff import ConstantBackoff

settings, pool = RedisSettings.from_dsn(URL), None
if MASTER:  # with `sentinel=True`, arq ignores the `retry` of its settings
    pool = Sentinel(NODES).master_for(
        MASTER,
        ArqRedis,
        retry=Retry(ConstantBackoff(0.1), 10),
        retry_on_error=[redis.ConnectionError],
    )


async def square(_context: object, number: int) -> int:
    return work(number)


worker = {"functions": [square], "redis_settings": settings, "redis_pool": pool}


async def run(numbers: list[int]) -> list[int]:
    global pool
    pool = pool or await create_pool(settings)
    jobs = [await pool.enqueue_job("square", number) for number in numbers]
    return [await job.result() for job in jobs]
