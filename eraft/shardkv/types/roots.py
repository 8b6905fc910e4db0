"""The collections that one command has opened. Their changes are written when the command ends.

So a command that fails has changed nothing, and one that is too much work for a turn can begin anew
in a fiber. The digest covers the order, which `Key.store` in compiled code has too: first all pages
and garbage by ascending key, then the roots in the order in which they were opened.
"""

from collections.abc import Callable
from dataclasses import dataclass

from eraft import limits
from eraft._impl import row_codec as codec
from eraft._impl import tree
from eraft.shardkv.types.value_types import FIELD_EXPIRY, LIST, PAGED_STRING, TreeType
from eraft.storage import rows as layout
from eraft.storage.replica_rows import KeyObserver, ReplicaRows


@dataclass(slots=True)
class Root:
    """A key whose value is a tree, or is to become one."""

    row_key: bytes
    type: TreeType
    tree: tree.Tree
    header: bytes
    """The header of the tree's row. Empty for a new tree, which replaces whatever is
    there."""
    old_expiry_ms: int | None
    """The expiry time of the key so far, 0 for none; None if there is no such key."""
    expiry_ms: int = 0
    field_expiry_ms: int = 0
    """The `FIELD_EXPIRY` of a hash, 0 for none."""
    keeps_version: bool = False
    """Whether the command only changes statistics, which WATCH is not to see."""

    @property
    def is_empty(self) -> bool:
        """Whether the key has no row. A stream keeps its state without entries."""
        return not len(self.tree) and not self.tree.state

    @property
    def arrivals(self) -> int:
        """How many elements a list or a sorted set has got. A member of that has two items."""
        added = self.tree.added
        return added if self.type is LIST else max(added - self.tree.removed, 0) // 2

    def row(self, version: int) -> bytes | None:
        """Return the new row of the key, None if an empty collection has none."""
        if self.is_empty:
            return None
        header = self.header or bytes(codec.ROW_HEADER_BYTES)
        if self.keeps_version:
            version = codec.decode_header(header)[1]
        is_paged = self.tree.paged or self.type is PAGED_STRING
        flags = header[0] & ~layout.PAGED | self.type.number | layout.PAGED * is_paged
        header, fields = header[1 : codec.ROW_HEADER_BYTES], header[codec.ROW_HEADER_BYTES :]
        if flags & FIELD_EXPIRY.flag:
            flags, fields = flags - FIELD_EXPIRY.flag, fields[codec.FIELD_BYTES :]
        if self.field_expiry_ms:
            first = self.field_expiry_ms.to_bytes(codec.FIELD_BYTES, "big")
            flags, fields = flags + FIELD_EXPIRY.flag, first + fields
        header = bytes((flags,)) + header + fields
        return codec.patch_row(header, version, self.expiry_ms, 0, self.tree.encode())


class Roots:
    """The roots of one command by row key, and the pages of their bucket."""

    __slots__ = ("gathered_bytes", "notifications", "opened", "pages", "reply_bytes", "steps")

    def __init__(self, rows: ReplicaRows, row_key: bytes, on_work: Callable[[int], None]) -> None:
        self.gathered_bytes = 0
        """The size of the elements that the command holds in memory."""
        self.steps = 0
        """See `collection.count_steps`."""
        self.opened: dict[bytes, Root] = {}
        self.notifications: list[tuple[Root, bytes]] = []
        """In their order. Each counts only if the command changes its root."""
        self.pages = tree.Pages(rows, row_key, on_work)
        self.reply_bytes = limits.ELEMENTS_REPLY_BYTES
        """The room that is left for elements in the reply."""


def notify_changes(
    notifier: KeyObserver, notifications: list[tuple[Root, bytes]], index: int, clock_ms: int
) -> None:
    """Report the changes of collections, while their old rows are still there."""
    created: set[bytes] = set()
    for count, (root, name) in enumerate(notifications, 1):
        is_new, is_empty = root.old_expiry_ms is None, root.is_empty
        if not root.tree.changed or (is_new and is_empty):
            continue
        if is_new and root.row_key not in created:
            created.add(root.row_key)
            notifier.before_put(index, root.row_key, clock_ms)
        if root.header or not is_empty:  # an empty result only deletes its destination
            notifier.notify(index, name, root.row_key)
        if is_empty and not any(it is root for it, _ in notifications[count:]):
            notifier.notify(index, b"del", root.row_key)
