"""RQ. This module is also the settings file of `rq worker`."""

from common import MASTER, NODES, QUEUE, URL, work
from rq import Queue
from rq.cli.helpers import get_redis_from_config

if MASTER:
    SENTINEL = {"INSTANCES": NODES, "MASTER_NAME": MASTER}
else:
    REDIS_URL = URL
QUEUES = [QUEUE or "default"]
queue = Queue(QUEUES[0], connection=get_redis_from_config(globals()))


def run(numbers: list[int]) -> list[int]:
    jobs = [queue.enqueue(work, number) for number in numbers]
    results = []
    for job in jobs:
        # A longer wait would meet the socket time-out of redis-py.
        while (result := job.latest_result(timeout=1)) is None:
            pass
        results.append(result.return_value)
    return results
