"""The version chain: every version of the config table, each as its difference to the one before.

Each version whose number is a multiple of TABLE_FULL_EVERY is stored as a full copy, and so is the
first one of the chain. So any version is at most that many differences away from a full copy.

The metaserver's replicas keep the chain in their rows. Every node also keeps the part that it has
seen, in rows of its own (`node/table/catalog.py`). A node that is behind gets an *update* from a
peer: `VersionChain.update` makes it, and `follow` reads it.
"""

import struct
from collections.abc import Callable, Iterator
from itertools import pairwise

import orjson

from eraft import limits, schema
from eraft.errors import InvariantViolation, ProtocolError
from eraft.metaserver.diff import Diff
from eraft.metaserver.parts import TableFields
from eraft.metaserver.table import ConfigTable
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import METASERVER_GID

TABLE_FULL_EVERY = 64
"""The distance between two full copies, in versions. The stored rows depend on this value."""
TABLE_UPDATE_DIFFS = 64
"""The maximum number of differences in an update. A node further behind gets a full copy."""
TABLE_UPDATE_BYTES = 1 * limits.MIB
"""The maximum size of the differences in an update. Beyond it, the update has a full copy."""
_NEWEST = b"version"
_U64 = struct.Struct(">Q")
_VERSION = b"v"
_FULL = b"F"
_DIFF = b"D"


class VersionChain:
    """The chain in the rows of one generation.

    The META row `version` has the newest version (u64). Each version has a DATA row, whose key is
    `v` and the version (u64). Its value is `F` and the full table, or `D` and the difference, as
    JSON.
    """

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows
        self._hidden = (0, b"")
        """The version of the last full copy that this object has appended, and the difference that
        its row does not show, as JSON. It saves `_difference` from computing that again."""

    @property
    def newest(self) -> int | None:
        """The newest version, None while the chain is empty."""
        row = self._rows.meta(_NEWEST)
        return None if row is None else int(_U64.unpack(row)[0])

    def append(
        self,
        table: ConfigTable,
        before: ConfigTable | None,
        encode: Callable[[TableFields], bytes] = TableFields.to_json,
    ) -> None:
        """Make `table` the newest version, in a row that `encode` makes.

        `before` is the version that it follows, the newest so far. Without `before` the chain
        restarts with a full copy of `table`; older versions stay readable.
        """
        newest = self.newest
        if before is not None and (before.version != newest or table.version != newest + 1):
            raise InvariantViolation(
                "version chain: each version follows the one before: "
                f"{table.version} after {before.version}, newest {newest}"
            )
        if newest is not None and table.version <= newest:
            raise InvariantViolation(
                f"version chain: versions only grow: {table.version}, newest {newest}"
            )
        if before is None:
            row = _FULL + encode(table)
        elif table.version % TABLE_FULL_EVERY:
            row = _DIFF + encode(Diff.between(before, table))
        else:
            row = _FULL + encode(table)
            self._hidden = (table.version, Diff.between(before, table).to_json())
        self._rows.put(self._key(table.version), row)
        self._rows.set_meta(_NEWEST, _U64.pack(table.version))

    def at(self, version: int) -> ConfigTable | None:
        """Return the table at `version`, None if the chain does not have it."""
        bodies: list[bytes] = []
        # Go back to the last full copy, and then apply the differences since then in order.
        for earlier in range(version, max(version - TABLE_FULL_EVERY, -1), -1):
            row = self._rows.get(self._key(earlier))
            if row is None:
                return None
            if row[:1] == _FULL:
                table = ConfigTable.from_json(row[1:])
                for body in reversed(bodies):
                    table = Diff.from_json(body).apply(table)
                return table
            bodies.append(row[1:])
        return None

    def versions(self, first: int, last: int) -> Iterator[ConfigTable]:
        """Yield the tables from version `first` to `last`, as far as the chain has them."""
        # After a recovery of the metaserver the chain begins with a much later version.
        table = next(filter(None, map(self.at, range(first, last + 1))), None)
        while table is not None:
            yield table
            row = self._rows.get(self._key(table.version + 1)) if table.version < last else None
            if row is None:
                return
            is_full = row[:1] == _FULL
            table = (
                ConfigTable.from_json(row[1:]) if is_full else Diff.from_json(row[1:]).apply(table)
            )

    def latest(self) -> ConfigTable | None:
        """Return the newest table, None while the chain is empty."""
        newest = self.newest
        return None if newest is None else self.at(newest)

    def update(self, since: int) -> bytes | None:
        """Return the update for `follow` on a node at version `since`, None if nothing is newer.

        The update holds differences if they are few and all here, otherwise a full copy of the
        newest version. Each node makes version 0 from its own list of the metaserver's members, so
        a difference to the version 0 in this chain might not fit: such a node gets a full copy.
        """
        newest = self.newest
        if newest is None or newest <= since:
            return None
        bodies = self._differences(since, newest)
        if bodies is not None:
            return orjson.dumps(
                {"table": None, "diffs": [orjson.Fragment(body) for body in bodies]}
            )
        table = self.at(newest)
        return orjson.dumps({"table": table and table.to_dict(), "diffs": []})

    def _differences(self, since: int, newest: int) -> list[bytes] | None:
        """Return the differences after version `since`, None if the update needs a full copy."""
        if since == 0 or newest - since > TABLE_UPDATE_DIFFS:
            return None
        bodies: list[bytes] = []
        left_bytes = TABLE_UPDATE_BYTES
        for version in range(since + 1, newest + 1):
            body = self._difference(version)
            if body is None or len(body) > left_bytes:
                return None
            left_bytes -= len(body)
            bodies.append(body)
        return bodies

    def _difference(self, version: int) -> bytes | None:
        """Return the JSON of the difference that made `version`, None if it cannot be told."""
        row = self._rows.get(self._key(version))
        if row is None:
            return None
        if row[:1] == _DIFF:
            return row[1:]
        hidden_version, hidden_diff = self._hidden
        if version == hidden_version:
            return hidden_diff
        before = self.at(version - 1)
        if before is None:
            return None
        return Diff.between(before, ConfigTable.from_json(row[1:])).to_json()

    def _key(self, version: int) -> bytes:
        return self._rows.data_prefix + _VERSION + _U64.pack(version)


def follow(table: ConfigTable, update: bytes) -> list[tuple[ConfigTable, ConfigTable | None]]:
    """Return the versions after `table` that an update from a peer holds, oldest first.

    Each comes with the version before it, None for a full copy, as `VersionChain.append` takes
    them. Updates can cross on their way: the list is empty if the update holds nothing newer.
    ProtocolError if the update is malformed or begins later than at the version after `table`.
    """
    form = schema.record(schema.document(update, "table update"), "table update", _UPDATE_FIELDS)
    if form["table"] is not None:
        newer = ConfigTable.from_dict(form["table"])
        _check_newest(newer)
        return [(newer, None)] if newer.version > table.version else []
    found = [table]
    for item in schema.sequence(form["diffs"], "table update: diffs", TABLE_UPDATE_DIFFS):
        diff = Diff.from_dict(item)
        if diff.version > found[-1].version:
            found.append(diff.apply(found[-1]))
            _check_newest(found[-1])
    return [(after, before) for before, after in pairwise(found)]


def _check_newest(table: ConfigTable) -> None:
    """Raise ProtocolError if no cluster can continue from this version."""
    if METASERVER_GID not in table.groups:
        raise ProtocolError(f"config table: version {table.version} has no metaserver")
    if max(table.version, table.next_replica_id) >= limits.COUNT_LIMIT:
        raise ProtocolError(
            f"config table: version {table.version}, next replica id {table.next_replica_id}"
        )


def check_row(key: bytes, row: bytes) -> None:
    """Raise ProtocolError if a row of the chain cannot be read; `key` begins with the kind."""
    if key == bytes((layout.META,)) + _NEWEST and len(row) != _U64.size:
        raise ProtocolError(f"version chain: a newest version of {len(row)} bytes")
    if key[:2] == bytes((layout.DATA,)) + _VERSION:
        body = row[1:]
        if row[:1] == _FULL:
            ConfigTable.from_json(body)
        else:
            Diff.from_json(body)


def check_rows(rows: ReplicaRows) -> None:
    """Raise ProtocolError if the newest version is missing, or no cluster can continue from it."""
    chain = VersionChain(rows)
    if chain.newest is None:
        return
    table = chain.latest()
    if table is None or table.version != chain.newest:
        raise ProtocolError(f"version chain: the newest version, {chain.newest}, is not there")
    _check_newest(table)


_UPDATE_FIELDS = ("table", "diffs")
