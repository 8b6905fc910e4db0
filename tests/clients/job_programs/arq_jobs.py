"""arq."""

import asyncio
from collections import Counter

from arq import create_pool
from arq.connections import RedisSettings
from arq.jobs import Job
from jobs import HOUR_S, URL, main, work

SETTINGS = RedisSettings.from_dsn(URL)


async def run(_context, job):
    await asyncio.to_thread(work, job)


async def send(job):
    pool = await create_pool(SETTINGS)
    await pool.enqueue_job("run", job, _defer_by=HOUR_S if job.startswith("later") else None)
    await pool.aclose()


async def counts():
    pool = await create_pool(SETTINGS)
    found = Counter([await Job(it.job_id, pool).status() for it in await pool.queued_jobs()])
    await pool.aclose()
    return {
        "waiting": found["queued"],
        "active": found["in_progress"],
        "scheduled": found["deferred"],
    }


worker = {"functions": [run], "redis_settings": SETTINGS, "max_jobs": 1}
if __name__ == "__main__":
    main(lambda job: asyncio.run(send(job)), lambda: asyncio.run(counts()))
