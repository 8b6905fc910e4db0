"""Producers that fill the disks, and workers that empty them; see tests/chaos/draining.py.

Usage: python -m backlog TOOL produce JOB_BYTES, or python -m backlog TOOL work. Both note the
numbers of their jobs in the journal. A producer ends when there is no room for a job.
"""

import itertools
import os
import re
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import redis
import rq
from celery import Celery
from common import NODES, URL

REFUSAL = re.compile("MISCONF|maxmemory")
BATCH = 200
"""Entries that a stream's producer or consumer has in flight."""
PUSHERS = 16
"""Producers of the list, each with one job in flight."""

server = (redis.RedisCluster if NODES[1:] else redis.Redis).from_url(URL, socket_timeout=60)
job_numbers = itertools.count()
celery = Celery(broker=URL, backend=URL)
celery.conf.worker_prefetch_multiplier = 16


def note(numbers: Iterable[int]) -> None:
    with open(os.environ["JOURNAL"], "a") as journal:
        journal.write("".join(f"{it}\n" for it in numbers))


def job(number: int, _: str) -> None:
    note([number])


task = celery.task(name="job")(job)


def one_by_one(enqueue: Callable[[int, str], Any], job_bytes: int) -> None:
    for number in job_numbers:
        try:
            enqueue(number, os.urandom(job_bytes // 2).hex())
        except Exception as error:
            if REFUSAL.search(str(error)):
                return
            raise
        note([number])


def produce_celery(job_bytes: int) -> None:
    # Few jobs keep a result: for each of these, the producer subscribes to a channel.
    one_by_one(lambda *args: task.apply_async(args, ignore_result=args[0] % 16 > 0), job_bytes)


def produce_rq(job_bytes: int) -> None:
    queue = rq.Queue(connection=server)
    one_by_one(lambda *args: queue.enqueue("backlog.job", *args, result_ttl=1), job_bytes)


def produce_list(job_bytes: int) -> None:
    def push(number: int, text: str) -> None:
        server.rpush("jobs", f"{number} {text}")

    with ThreadPoolExecutor(PUSHERS) as pool:
        for pusher in [pool.submit(one_by_one, push, job_bytes) for _ in range(PUSHERS)]:
            pusher.result()


def produce_stream(job_bytes: int) -> None:
    for start in itertools.count(0, BATCH):
        numbers, pipeline = range(start, start + BATCH), server.pipeline(transaction=False)
        for number in numbers:
            pipeline.xadd("jobs", {"number": number, "data": os.urandom(job_bytes)})
        replies = dict(zip(numbers, pipeline.execute(raise_on_error=False), strict=True))
        note(it for it in numbers if isinstance(replies[it], bytes))
        if errors := [it for it in replies.values() if isinstance(it, Exception)]:
            if REFUSAL.search(str(errors[0])):
                return
            raise errors[0]


def work_celery() -> None:
    celery.worker_main(["worker", "--concurrency", "2"])


def work_rq() -> None:
    rq.SimpleWorker(["default"], connection=server).work(logging_level="WARNING")


def work_list() -> None:
    """Work as Redis's pattern of a reliable queue does."""
    while True:
        if taken := server.blmove("jobs", "{jobs}active", 1):
            note([int(taken.partition(b" ")[0])])
            server.lrem("{jobs}active", 1, taken)


def work_stream() -> None:
    server.xgroup_create("jobs", "workers", "0")
    while True:
        for _, entries in server.xreadgroup("workers", "one", {"jobs": ">"}, BATCH, 1000):
            note(int(fields[b"number"]) for _, fields in entries)
            ids = [it for it, _ in entries]
            server.pipeline().xack("jobs", "workers", *ids).xdel("jobs", *ids).execute()


if __name__ == "__main__":
    tool, role, *sizes = sys.argv[1:]
    globals()[f"{role}_{tool}"](*map(int, sizes))
