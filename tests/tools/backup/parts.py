"""Parts of a backup, made of given commands or of a group."""

import hashlib
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from eraft.shardkv.key_copy import KeyCopy
from eraft.tools.backup.format import Part
from tests.shardkv.group import Group, finish


def part(gid: int, commands: list[bytes], *runs: tuple[int, int]) -> Part:
    data = b"".join(commands)
    return Part(gid, 7, runs, len(commands), len(data), hashlib.sha256(data).hexdigest())


def begin_copy(group: Group, clock_offset_ms: int = 0) -> KeyCopy:
    machine = group.state_machine
    group.rows.write()
    return KeyCopy(machine, bytes(machine.ownership.served), clock_offset_ms)


def answers(copy: KeyCopy) -> Iterator[Any]:
    """The answers to COPY; the last one is the number of keys, or an error."""
    with closing(copy):
        while type(answer := finish(copy.read())) is bytes:
            yield answer
        yield answer


def copy_of(group: Group) -> bytes:
    """All commands of a group's backup."""
    return b"".join([*answers(begin_copy(group))][:-1])
