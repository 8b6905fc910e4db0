"""Settings that change the effect of logged commands, and are therefore logged themselves.

    _CONFIG protocol budget [returns]

Nodes learn a new version of the config table at different times, and have settings of their own.
Replicas would diverge if commands read those. So the leader proposes `_CONFIG` when its values
differ from the logged ones (`due`), and commands use only the logged values. These are kept in two
META rows, the rows of the group's own state. They change at the same entry on all replicas.

`protocol` is the version that the cluster uses. `budget` is the memory budget of commands in bytes:
see `eraft.shardkv.types.budget`. `returns` is how often a job may return to its queue before it is
set aside. It exists from features.COUNTED_RETURNS on, and has the second row to itself.
"""

import struct
from typing import Final

from eraft import features
from eraft._impl import resp
from eraft.shardkv.errors import error, parse_int
from eraft.storage.replica_rows import ReplicaRows

CONFIG: Final = b"_CONFIG"

_NAME: Final = b"config"
_ROW: Final = struct.Struct(">QQ")
_RETURNS_NAME: Final = b"returns"
_RETURNS_ROW: Final = struct.Struct(">Q")
_ROW_BYTES: Final = {_NAME: _ROW.size, _RETURNS_NAME: _RETURNS_ROW.size}
_MALFORMED: Final = error(b"malformed _CONFIG")


def load(rows: ReplicaRows) -> None:
    """Set `rows.protocol`, `rows.budget_bytes` and `rows.max_returns`, if they were logged."""
    if (row := rows.meta(_NAME)) is not None:
        rows.protocol, rows.budget_bytes = _ROW.unpack(row)
    if (row := rows.meta(_RETURNS_NAME)) is not None:
        (rows.max_returns,) = _RETURNS_ROW.unpack(row)


def due(rows: ReplicaRows, protocol: int, budget_bytes: int, max_returns: int) -> list[list[bytes]]:
    """Return a list with the command that logs the leader's values; empty if none is needed."""
    protocol = max(protocol, rows.protocol)  # a new leader may have an older config table
    wanted = [protocol, budget_bytes]
    logged = [rows.protocol, rows.budget_bytes]
    if protocol >= features.COUNTED_RETURNS:
        wanted.append(max_returns)
        logged.append(rows.max_returns)
    if protocol < features.GROUP_CONFIG or wanted == logged:
        return []
    return [[CONFIG, *(b"%d" % it for it in wanted)]]


def execute(rows: ReplicaRows, args: list[bytes]) -> bytes:
    """Execute `_CONFIG`. The protocol never falls."""
    numbers = [it for it in map(parse_int, args[1:]) if it is not None and it >= 0]
    if len(numbers) != len(args) - 1 or len(numbers) < 2:
        return _MALFORMED
    protocol, budget_bytes, *returns = numbers
    # The argument `returns` is optional, and only a protocol that counts returns may have it.
    max_extra = 1 if protocol >= features.COUNTED_RETURNS else 0
    if protocol < features.GROUP_CONFIG or budget_bytes < 1 or len(returns) > max_extra:
        return _MALFORMED
    rows.set_meta(_NAME, _ROW.pack(max(protocol, rows.protocol), budget_bytes))
    if returns:
        rows.set_meta(_RETURNS_NAME, _RETURNS_ROW.pack(*returns))
    load(rows)
    return resp.OK


def readable(name: bytes, row: bytes) -> bool:
    """Return whether a META row from another node could be loaded."""
    return name not in _ROW_BYTES or len(row) == _ROW_BYTES[name]
