"""RQ. This module is also the settings file of `rq worker`."""

from common import MASTER, NODES, URL, note_receipts, work
from rq import Queue, Retry
from rq.cli.helpers import get_redis_from_config

if MASTER:
    SENTINEL = {"INSTANCES": NODES, "MASTER_NAME": MASTER}
else:
    REDIS_URL = URL
queue = Queue(connection=get_redis_from_config(globals()))
note_receipts(("BLMOVE", "LMOVE"), int)


def send(numbers: list[int]) -> None:
    # As in docs/guides/rq.md: without a retry, a job fails if its node is lost just as it starts.
    jobs = [Queue.prepare_data(work, [it], job_id=str(it), retry=Retry(max=3)) for it in numbers]
    queue.enqueue_many(jobs)


def run(numbers: list[int]) -> list[int]:
    jobs = [queue.enqueue(work, number) for number in numbers]
    results = []
    for job in jobs:
        # A longer wait would meet the socket time-out of redis-py.
        while (result := job.latest_result(timeout=1)) is None:
            pass
        results.append(result.return_value)
    return results
