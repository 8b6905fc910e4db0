"""Parts of a backup, made of given commands or of a group."""

import hashlib
from collections.abc import Iterator
from contextlib import closing
from types import SimpleNamespace
from typing import Any

from eraft.cli.backups.archive import Part
from eraft.node.admin.copy_command import Copy
from tests.shardkv.group import Group, finish


def part(gid: int, commands: list[bytes], *runs: tuple[int, int]) -> Part:
    data = b"".join(commands)
    return Part(gid, 7, runs, len(commands), len(data), hashlib.sha256(data).hexdigest())


def begin_copy(group: Group, clock_offset_ms: int = 0) -> Copy:
    shard: Any = SimpleNamespace(
        gid=1, rows=group.rows, state_machine=group.state_machine, clock_offset_ms=clock_offset_ms
    )
    return Copy(shard)


def answers(copy: Copy) -> Iterator[Any]:
    """The answers to COPY; the last one is the number of keys, or an error."""
    with closing(copy):
        while type(answer := finish(copy.read())) is bytes:
            yield answer
        yield answer


def copy_of(group: Group) -> bytes:
    """All commands of a group's backup."""
    return b"".join([*answers(begin_copy(group))][:-1])
