"""The addresses and the job of all applications in Python; see ../application.py."""

import fcntl
import os
from collections.abc import Callable
from typing import Any

from redis import Redis

NODES = [
    (host, int(port)) for host, port in (it.split(":") for it in os.environ["NODES"].split(","))
]
MASTER = os.environ["MASTER"]
URL = "redis://{}:{}/0".format(*NODES[0])
RECEIPTS = os.environ.get("RECEIPTS")


def work(number: int) -> int:
    with open(os.environ["JOURNAL"], "a") as journal:
        fcntl.flock(journal, fcntl.LOCK_SH)
        journal.write(f"{number}\n")
    return number * number


def note_receipts(commands: tuple[str, ...], number_in: Callable[[Any], object]) -> None:
    """Note each job that redis-py reads in a reply to these commands, if RECEIPTS asks for it."""
    parse = Redis.parse_response

    def parse_and_note(client: Redis, connection: Any, command: str, **options: Any) -> Any:
        reply = parse(client, connection, command, **options)
        if reply and command in commands:
            with open(RECEIPTS, "a") as receipts:
                receipts.write(f"{number_in(reply)}\n")
        return reply

    if RECEIPTS:
        Redis.parse_response = parse_and_note
