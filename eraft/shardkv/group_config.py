"""The settings on which the effect of logged commands depends. They are in the log themselves.

    _CONFIG protocol budget

Nodes learn a new version of the config table at different times, and have settings of their own.
So commands go by this META row alone, which changes at the same entry on all replicas. `protocol`
is the version that the cluster uses, and `budget` is in bytes: see `eraft.shardkv.types.budget`.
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
_MALFORMED: Final = error(b"malformed _CONFIG")


def load(rows: ReplicaRows) -> None:
    """Set `rows.protocol` and `rows.budget_bytes` from the row, if there is one."""
    row = rows.meta(_NAME)
    if row is not None:
        rows.protocol, rows.budget_bytes = _ROW.unpack(row)


def due(rows: ReplicaRows, protocol: int, budget_bytes: int) -> list[list[bytes]]:
    """Return the command that logs the leader's values, none if the row has them."""
    protocol = max(protocol, rows.protocol)  # a new leader may have an older config table
    if protocol < features.GROUP_CONFIG or (protocol, budget_bytes) == (
        rows.protocol,
        rows.budget_bytes,
    ):
        return []
    return [[CONFIG, b"%d" % protocol, b"%d" % budget_bytes]]


def execute(rows: ReplicaRows, args: list[bytes]) -> bytes:
    """Execute `_CONFIG`. The protocol never falls."""
    protocol, budget_bytes = map(parse_int, args[1:]) if len(args) == 3 else (None, None)
    if (
        protocol is None
        or budget_bytes is None
        or protocol < features.GROUP_CONFIG
        or budget_bytes < 1
    ):
        return _MALFORMED
    rows.set_meta(_NAME, _ROW.pack(max(protocol, rows.protocol), budget_bytes))
    load(rows)
    return resp.OK


def readable(name: bytes, row: bytes) -> bool:
    """Return whether a META row from another node could be loaded."""
    return name != _NAME or len(row) == _ROW.size
