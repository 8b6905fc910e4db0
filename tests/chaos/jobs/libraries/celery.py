"""Celery in the runs of job libraries."""

import json
import time
from collections.abc import Sequence
from dataclasses import replace

from redis import Redis

from tests.chaos.jobs.library import Library, backdate
from tests.clients import celery_file
from tests.clients.guide import install_python

_COUNTDOWN_S = 2.5
"""A live worker holds the poll of a chord for a shorter time."""


def _pass_visibility_timeout(client: Redis) -> None:
    backdate(client, "unacked_index", time.time() - _COUNTDOWN_S)
    client.delete("unacked_mutex")


def _results(client: Redis, jobs: Sequence[str]) -> list[object]:
    stored = client.mget([f"celery-task-meta-{it}" for it in jobs])
    return [it and json.loads(it)["result"] for it in stored]


STOCK = Library(
    guide="celery-stock",
    install=install_python,
    edits={"--app tasks worker": "--app tasks worker --include celery_jobs"},
    producer="python celery_jobs.py",
    kinds=("plain", "chained", "chord", "retried"),
    errors=r": (ERROR|CRITICAL)/|Connection to broker lost",
    waiting=("celery",),
    recovered=("unacked",),
    pass_time=_pass_visibility_timeout,
    results=_results,
)
LIBRARY = replace(
    STOCK,
    guide="celery",
    install=celery_file.install,
    impatient_edit=('ca="ca.crt")', 'ca="ca.crt", timeout_s=5)'),
    pass_time=lambda _: None,
)
"""With eraft's file. The run waits until the lease of a killed worker has really ended."""
NATIVE_CHORDS = replace(
    STOCK,
    edits={'f"{__name__}.PolledChords+{url}"': 'url\nimports = ["celery_jobs"]'},
    kinds=("chord",),
)
"""With the chords that the guide advises against."""
