"""What any declared command does to its keys: the function of the command is the model.

Expiry times have to be so far from now that the moment of execution does not matter.
"""

from functools import lru_cache
from typing import TypeAlias

from eraft._impl import row_codec as codec
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import Kind, spec_of
from eraft.shardkv.handlers import READS, WRITES
from eraft.shardkv.types.keyspace import Data, Reply
from eraft.storage import rows as layout
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from eraft.types import PROTOCOL

NOW_MS = 2_000_000_000_000

Command = tuple[bytes, ...]
"""A command that is admitted, as a client sends it."""
Rows: TypeAlias = frozenset[tuple[bytes, bytes]] | None
"""The keys that exist, each with its row; None if there are none."""

_ROWS = ReplicaRows(MemoryStore(), 1)
_ROWS.protocol = PROTOCOL
_DATA = Data(_ROWS)
_DATA.begin(0, NOW_MS)  # so all rows have the same version
_KEYS = layout.kind_range(_ROWS.generation, layout.DATA)


@lru_cache(maxsize=1000)
def reads(command: Command) -> bool:
    """Whether the command only reads."""
    return validation.lookup([*command]).kind is Kind.READ


@lru_cache(maxsize=10_000)
def execute(command: Command, rows: Rows, tag: bytes) -> tuple[Reply, Rows]:
    """Return the reply to a command that finds these keys, and the keys afterwards."""
    spec = validation.lookup([*command])
    args = validation.admit(spec, [*command])
    _DATA.tag = tag
    if tag:
        args = tags.add(spec_of(args), args, tag)
    for key, _ in [*_ROWS.scan(*_KEYS)]:
        _ROWS.delete(key)
    for key, row in rows or ():
        _ROWS.put(key, row)
    if reads(command):
        return _in_resp2(READS[args[0]](_DATA, args)), rows
    reply = WRITES[args[0]](_DATA, args, codec.data_key(_DATA.prefix, args[spec.first_key]))
    return reply, frozenset(_ROWS.scan(*_KEYS)) or None


def _in_resp2(reply: Reply) -> Reply:
    """Return a reply as clients of the simulator get it: a map is a list there."""
    if isinstance(reply, dict):
        return [part for item in reply.items() for part in item]
    return reply
