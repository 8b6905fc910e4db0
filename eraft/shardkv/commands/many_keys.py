"""Iterators for commands on many keys, such as DEL and MSET, which may take several turns.

They count the work for each key. A command that exceeds one turn gets `TurnOver`, and is executed
again in a fiber. That must happen before its first write, so only `to_read` raises it midway.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import TypeVar

from eraft import limits
from eraft.shardkv.types.keyspace import Data, View

T = TypeVar("T")


def to_read(view: View, keys: Iterable[T]) -> Iterator[T]:
    """Yield keys for a command that has not written yet; it may pause before each.

    Even a key's size counts as work, as the store may have to read a large value to learn it.
    """
    for key in keys:
        view.work(limits.COMMAND_WORK_BYTES)
        yield key


def to_write(data: Data, keys: Collection[T]) -> Iterator[T]:
    """Yield the keys that a command writes. TurnOver can only be raised before the first one."""
    # Count all keys ahead, so that a long command moves to a fiber while it still can. There,
    # `yield_turn` pauses it between keys. Elsewhere that call does nothing.
    data.work(len(keys) * limits.COMMAND_WORK_BYTES)
    for key in keys:
        yield key
        data.add_work(limits.ELEMENT_WORK_BYTES)
        data.yield_turn()
