"""Requests of ERAFT.REPLAY, for the restore of a database and for a live import.

Such a request carries a batch of commands. They run only if the checkpoint under `key` has the
`expected` value, which then becomes the `wanted` one. So a repeated request takes effect once.
`eraft.shardkv.replay` is the server's side.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from eraft import limits
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed, restated

BATCH_BYTES: Final = 256 * limits.KIB
BATCH_COMMANDS: Final = limits.REPLAY_COMMANDS // 2
NEVER: Final = b"-"
"""No checkpoint has this value, so a request that expects it only reads."""
COUNT_AGAIN_S: Final = 0.2
"""The pause before a database is asked again, while it has not counted its keys yet."""


def send(
    request: Callable[[bytes, bytes], Any],
    key: bytes,
    expected: bytes,
    wanted: bytes,
    commands: list[bytes],
) -> Any:
    """Return the reply to encoded commands; `request` is that of a `CommandSender`."""
    parts = list[bytes]()
    count = 0
    for command in commands:
        # Each command becomes its number of words, as one more argument, followed by these words.
        words, _, rest = command[1:].partition(b"\r\n")
        parts += (admin.bulk(words), rest)
        count += 1 + int(words)
    head = admin.encode("ERAFT.REPLAY", key, expected, wanted, more=count)
    with restated(admin.Refused, CommandFailed, "the cluster refuses ERAFT.REPLAY"):
        return request(b"".join((head, *parts)), key)


def batched(commands: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Yield the commands for one request after the other. A large one comes alone."""
    batch = list[bytes]()
    size_bytes = 0
    for command in commands:
        if batch and (size_bytes + len(command) > BATCH_BYTES or len(batch) == BATCH_COMMANDS):
            yield batch
            batch = []
            size_bytes = 0
        batch.append(command)
        size_bytes += len(command)
    if batch:
        yield batch
