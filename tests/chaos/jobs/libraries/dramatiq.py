"""dramatiq in the runs of job libraries."""

import re

from redis import Redis

from tests.chaos.jobs.library import Library, backdate
from tests.clients.guide import install_python


def _pass_heartbeat_timeout(client: Redis) -> None:
    backdate(client, "dramatiq:__heartbeats__")


def _message(client: Redis, key: str, message_id: bytes) -> bytes:
    queue = re.sub(r"__acks__\.[^.]+\.", "", key)
    return client.hget(f"{queue}.msgs", message_id) or b""


LIBRARY = Library(
    guide="dramatiq",
    install=install_python,
    edits={"$ dramatiq actors": "$ dramatiq dramatiq_jobs"},
    producer="python dramatiq_jobs.py",
    kinds=("plain", "scheduled", "retried"),
    errors=r"\[CRITICAL\]|due to a connection error",
    waiting=("dramatiq:default", "dramatiq:default.DQ"),
    recovered=("dramatiq:__acks__.*",),
    failed=("dramatiq:default.XQ",),
    payload=_message,
    needs_restart=True,
    pass_time=_pass_heartbeat_timeout,
)
