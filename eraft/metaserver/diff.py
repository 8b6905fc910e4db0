"""The diff between two successive versions of the config table.

`version_chain.py` stores most versions as diffs, and nodes send diffs to each other. A diff is much
smaller than a table with many groups or ranges.

A bucket's *wanted owner* is the group to which it still has to move.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Annotated, Any, TypeVar

from eraft import schema
from eraft.errors import InvariantViolation, ProtocolError
from eraft.metaserver.bucket_ranges import differences, overlaid
from eraft.metaserver.parts import TableFields
from eraft.metaserver.table import ConfigTable, check_next

_V = TypeVar("_V")


@dataclass(slots=True, frozen=True)
class Diff(TableFields):
    """The change from the previous version of the table to `version`.

    A diff has the same fields as a table, but some of them hold only the change:

    * `nodes` and `groups` have the changed records, with None for one that is gone.
    * `buckets` and `wanted` have the changed ranges, with UNOWNED for buckets that have lost their
      owner or their wanted owner.
    * `removed_nodes` and `removed_groups` have the newly removed ids.

    All other fields, including `moves`, have their whole new value.
    """

    version: Annotated[int, schema.whole(1, schema.U63)] = 1

    @staticmethod
    def between(old: ConfigTable, new: ConfigTable) -> "Diff":
        """Return the difference for which `between(old, new).apply(old) == new`."""
        if new.version != old.version + 1:
            raise InvariantViolation(
                f"config table: each version follows the one before: {old.version}, {new.version}"
            )
        changed = {
            "nodes": _changed(old.nodes, new.nodes),
            "groups": _changed(old.groups, new.groups),
            "buckets": differences(old.buckets, new.buckets),
            "removed_nodes": tuple(sorted({*new.removed_nodes} - {*old.removed_nodes})),
            "wanted": differences(old.wanted, new.wanted),
            "removed_groups": tuple(sorted({*new.removed_groups} - {*old.removed_groups})),
        }
        return Diff(**(_values(new) | changed))

    def apply(self, table: ConfigTable) -> ConfigTable:
        """Return the table after this change; ProtocolError if the change does not fit `table`."""
        if table.version != self.version - 1:
            raise ProtocolError(
                f"difference to version {self.version}: does not apply to version {table.version}"
            )
        merged = {
            "nodes": _patched(table.nodes, self.nodes),
            "groups": _patched(table.groups, self.groups),
            "buckets": overlaid(table.buckets, self.buckets),
            "removed_nodes": tuple(sorted({*table.removed_nodes, *self.removed_nodes})),
            "wanted": overlaid(table.wanted, self.wanted),
            "removed_groups": tuple(sorted({*table.removed_groups, *self.removed_groups})),
        }
        changed = ConfigTable(**(_values(self) | merged))
        # A diff may come from another node, so the result is validated.
        check_next(changed, table)
        return changed

    @staticmethod
    def from_dict(value: object) -> "Diff":
        """Return the difference in a parsed JSON form; ProtocolError says what is wrong where."""
        return _DIFF.read(value, "difference")

    @staticmethod
    def from_json(body: bytes | bytearray | memoryview) -> "Diff":
        """Return `from_dict` of JSON text."""
        return Diff.from_dict(schema.document(body, "difference"))


_DIFF = schema.Codec(Diff)


def _values(form: TableFields) -> dict[str, Any]:
    return {item.name: getattr(form, item.name) for item in fields(TableFields)}


def _changed(old: Mapping[int, _V], new: Mapping[int, _V]) -> dict[int, _V | None]:
    return {key: new.get(key) for key in sorted({*old, *new}) if old.get(key) != new.get(key)}


def _patched(old: Mapping[int, _V], change: Mapping[int, _V | None]) -> Mapping[int, _V]:
    if not change:
        return old
    merged = {**old, **change}
    return {key: value for key, value in sorted(merged.items()) if value is not None}
