"""The collections that one command has opened. Their changes are written when the command ends.

`View.open_root` adds a `Root` to the command's `Roots`, and the command changes only these objects
in memory. So a command that fails has changed no row, and one that is too much work for a turn can
begin anew in a fiber.

The digest depends on the order of the writes, so `Data` and `Key.store` in compiled code use the
same order: first all pages and garbage by ascending key, then the roots as they were opened.

The row of a collection's key is a byte of flags, the rest of a fixed header, optional *further
fields*, and the root of the tree: see `value_types.py`.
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
    """The header of the key's row. It is empty for a new tree, which replaces any old value."""
    old_expiry_ms: int | None
    """The expiry time of the key so far, 0 for none; None if there is no such key."""
    expiry_ms: int = 0
    field_expiry_ms: int = 0
    """The earliest expiry time of a hash's fields, 0 for none. It is a further field of the row."""
    keeps_version: bool = False
    """Whether the command only changes statistics, which WATCH is not to see."""

    @property
    def is_empty(self) -> bool:
        """Whether the key is to have no row. A stream without entries still has its state."""
        return not len(self.tree) and not self.tree.state

    @property
    def arrivals(self) -> int:
        """How many elements were added to a list or a sorted set, for the metrics of queues.

        A member of a sorted set has two items. A change of its score removes one item and adds
        one, and does not count.
        """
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
        flags = header[0] & ~layout.PAGED | self.type.number
        if is_paged:
            flags |= layout.PAGED
        fields = header[codec.ROW_HEADER_BYTES :]
        header = header[1 : codec.ROW_HEADER_BYTES]
        # Drop the old FIELD_EXPIRY, which is the first of the further fields, and add the new one.
        if flags & FIELD_EXPIRY.flag:
            flags = flags - FIELD_EXPIRY.flag
            fields = fields[codec.FIELD_BYTES :]
        if self.field_expiry_ms:
            first = self.field_expiry_ms.to_bytes(codec.FIELD_BYTES, "big")
            flags = flags + FIELD_EXPIRY.flag
            fields = first + fields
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
        """The command's notifications, in order. Each is sent only if its root has changed."""
        self.pages = tree.Pages(rows, row_key, on_work)
        self.reply_bytes = limits.ELEMENTS_REPLY_BYTES
        """The room that is left for elements in the reply."""


def notify_changes(
    notifier: KeyObserver, notifications: list[tuple[Root, bytes]], index: int, clock_ms: int
) -> None:
    """Report the changes of collections, while their old rows are still there."""
    created: set[bytes] = set()
    for count, (root, name) in enumerate(notifications, 1):
        is_new = root.old_expiry_ms is None
        is_empty = root.is_empty
        if not root.tree.changed or (is_new and is_empty):
            continue
        if is_new and root.row_key not in created:
            created.add(root.row_key)
            # This reports `new`, and before that `expired` if an expired row is still there.
            notifier.before_put(index, root.row_key, clock_ms)
        if root.header or not is_empty:  # an empty result only deletes its destination
            notifier.notify(index, name, root.row_key)
        # `del` follows the last notification of a key that has become empty.
        if is_empty and not any(it is root for it, _ in notifications[count:]):
            notifier.notify(index, b"del", root.row_key)
