"""The loops of commands on many keys, which may take several turns."""

from collections.abc import Collection, Iterable, Iterator
from typing import TypeVar

from eraft import limits
from eraft.shardkv.types.keyspace import Data, View

T = TypeVar("T")


def to_read(view: View, keys: Iterable[T]) -> Iterator[T]:
    """Yield keys for a command that has not written yet; it may pause before each.

    The store may have to read a large value to learn its size.
    """
    for key in keys:
        view.work(limits.COMMAND_WORK_BYTES)
        yield key


def to_write(data: Data, keys: Collection[T]) -> Iterator[T]:
    """Yield the keys that a command writes; if they are many, TurnOver comes before the first."""
    data.work(len(keys) * limits.COMMAND_WORK_BYTES)
    for key in keys:
        yield key
        data.add_work(limits.ELEMENT_WORK_BYTES)
        data.yield_turn()
