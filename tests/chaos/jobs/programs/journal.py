"""The journal and the producer's loop of the programs in Python; see ../application.py."""

import itertools
import os
import re
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from redis import Redis

KINDS = os.environ["KINDS"].split(",")
JOB_S = 0.02
PAUSE_S = 0.2


def note(job: str, event: str) -> None:
    with open("journal", "a") as journal:
        journal.write(f"{time.time():.3f} {job} {event}\n")


def kind_of(job: str) -> str:
    return KINDS[int(job.removeprefix("job-")) % len(KINDS)]


def work(job: str) -> str:
    """Run a job. One of the kind `retried` fails the first time."""
    time.sleep(JOB_S)
    if Path("stall").exists():
        _stall(job)
    marker = Path("failed", job)
    if kind_of(job) == "retried" and not marker.exists():
        marker.touch()
        note(job, "failed as planned")
        raise RuntimeError("as planned")
    note(job, "done")
    return job


def _stall(job: str) -> None:
    """Wait for the death of the worker. RQ's job has a process group of its own."""
    parent = os.getppid()
    note(job, "stalled")
    while os.getppid() == parent:
        time.sleep(JOB_S)
    os._exit(1)


def produce(send: Callable[[str], object]) -> None:
    jobs = (f"job-{number}" for number in itertools.count())
    for line in sys.stdin:
        left = int(line)
        while left:
            job = next(jobs)
            try:
                send(job)
            except Exception as error:
                print(f"{time.time():.3f} {job} was not acknowledged: {error!r}", flush=True)
                time.sleep(PAUSE_S)
            else:
                note(job, "acknowledged")
                left -= 1


def _parse_and_note(client: Redis, connection: Any, command: str, **options: Any) -> Any:
    reply = _parse(client, connection, command, **options)
    is_pop = command in ("BLPOP", "BRPOP", "BLMOVE")
    # A chord that is polled makes no progress by that.
    if is_pop and "chord_unlock" not in repr(reply) and (job := re.search(r"job-\d+", repr(reply))):
        is_requeued = '"redelivered": true' in repr(reply)  # as Celery marks what it puts back
        note(job[0], "popped after the library requeued it" if is_requeued else "popped")
    return reply


_parse, Redis.parse_response = Redis.parse_response, _parse_and_note
