"""The PAGE and GARBAGE rows of a group: how they are written, copied, moved and swept.

**Each PAGE row is referred to exactly once**, from the root of a key or from a row of garbage. Such
a row is an inner page whose children nobody needs any longer. So a collection of any size is
deleted in constant time, and the leader has its pages deleted through the log, a few at a time:

    _SWEEP bucket number    delete rows below a row of garbage
    _ROW kind name [row]    copy a row of either kind from the group that had the bucket before
"""

import struct
from collections.abc import Callable
from typing import Final

from eraft import limits
from eraft._impl import resp, tree
from eraft._impl import row_codec as codec
from eraft.errors import ProtocolError
from eraft.shardkv.errors import error, parse_int
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

SWEEP: Final = b"_SWEEP"
COPY: Final = b"_ROW"
KINDS: Final = (layout.PAGE, layout.GARBAGE)
USED_NAME: Final = b"pages"
"""The name of the META row of a group that has ever had pages. Other groups delete no ranges of
these kinds: the digest covers each range, and earlier releases delete none."""

_NAME: Final = struct.Struct(">HQ")
"""Bucket and number."""
_MALFORMED: Final = error(b"malformed command on pages")
_ELEMENTS_PER_COPY: Final = 32
"""To copy a row takes as long as to read so many elements."""
_ENTRIES_PER_TICK: Final = 4
"""The sweeps of one entry take one of so many parts of the allowance: clients wait for them."""
_NUMBERS_PER_MS: Final = 1 << 20


def use(rows: ReplicaRows) -> None:
    """Note that the group has pages, or roots that refer to some."""
    if not rows.has_pages:
        rows.has_pages = True
        rows.set_meta(USED_NAME, b"1")


def write(
    rows: ReplicaRows,
    pages: tree.Pages,
    yield_turn: Callable[[], object] = bool,
    charge: Callable[[bytes, bytes | None], None] | None = None,
) -> None:
    """Write the changes of a command; `Key.write_pages` does the same.

    `yield_turn` is called after each row, and may end the turn. `charge` gets each key and row.
    """
    changed = pages.take_changes()
    if not changed:
        return
    use(rows)
    rows.new_pages += pages.next_number - pages.first_number
    rows.has_garbage |= pages.has_garbage
    for key in sorted(changed):
        row = changed.pop(key)
        if row is None:
            rows.delete(key)
        else:
            rows.put(key, row)
        rows.on_page(key, pages.first_number)
        if charge is not None:
            charge(key, row)
        rows.add_work(limits.ELEMENT_WORK_BYTES)
        yield_turn()


def release(rows: ReplicaRows, row_key: bytes) -> None:
    """Give up the rows that a key refers to, before that is replaced or deleted.

    Not in a bucket that is imported: the other group's rows and deletions come along.
    """
    if rows.has_pages and not rows.importing and rows.key_index.may_be_paged(row_key):
        head = rows.head(row_key)
        if head is not None and head[0][0] & layout.PAGED:
            pages = tree.Pages(rows, row_key, rows.add_work)
            pages.discard(tree.decode_root(codec.decode_row(head[0])[2])[2])
            write(rows, pages)


def copy(pages: tree.Pages, page: bytes, on_row: Callable[[int], None]) -> bytes:
    """Return a page that refers to copies of all rows below this one; `on_row` gets their sizes."""
    height, items = tree.decode_page(page)
    if not height and not any(item.is_long for item in items):
        return page
    for index, item in enumerate(items):
        if height or item.is_long:
            number, rest = tree.CHILD.unpack(item.value)
            row = pages.read(number)
            on_row(len(row))
            pages.add_work(limits.ELEMENT_WORK_BYTES * _ELEMENTS_PER_COPY)
            number = pages.add(copy(pages, row, on_row) if height else row)
            items[index] = item._replace(value=tree.CHILD.pack(number, rest))
    return tree.encode_page(height, items)


def drop(rows: ReplicaRows, first: int, last: int, *, marks: bool = False) -> None:
    """Delete the pages and the garbage of a range of buckets, or their dirty marks."""
    if rows.has_pages:
        for kind in KINDS:
            kind = layout.DIRTY_MARKS[kind] if marks else kind
            rows.delete_range(*layout.bucket_range(rows.generation, kind, first, last))


def abandon(rows: ReplicaRows, first: int, last: int, clock_ms: int) -> None:
    """Delete the pages of buckets that are served although they were only copied in part.

    Roots, pages and counters are of different times there, so two keys could get the same page.
    From now on a key that refers to pages is damaged, and new pages get numbers that no root has.
    """
    drop(rows, first, last)
    counter = max(clock_ms * _NUMBERS_PER_MS % limits.COUNT_LIMIT, 1).to_bytes(8, "big")
    for bucket in range(first, last + 1) if rows.has_pages else ():
        rows.put(layout.prefix(rows.generation, layout.PAGE) + _NAME.pack(bucket, 0), counter)


# Moves


def copy_command(kind: int, name: bytes, row: bytes | None) -> list[bytes]:
    """Return the command that copies a row to another group, or its deletion."""
    return [COPY, b"%d" % kind, name] if row is None else [COPY, b"%d" % kind, name, row]


def check_copy(args: list[bytes]) -> int:
    """Return the bucket of a `_ROW`; ProtocolError if it is malformed."""
    kind = parse_int(args[1]) if len(args) in (3, 4) else None
    if kind is None or kind not in KINDS or len(args[2]) != _NAME.size:
        raise ProtocolError(f"no row of pages is {b' '.join(args[1:3])[:40]!r}")
    if len(args) == 4:
        check_row(kind, args[2], args[3])
    return int(_NAME.unpack(args[2])[0])


def put_copy(rows: ReplicaRows, args: list[bytes], served: bytearray) -> bytes:
    """Execute `_ROW`."""
    if len(args) not in (3, 4) or parse_int(args[1]) not in KINDS or len(args[2]) != _NAME.size:
        return _MALFORMED
    if rows.importing and served[_NAME.unpack(args[2])[0] % BUCKETS]:
        use(rows)
        key = layout.prefix(rows.generation, int(args[1])) + args[2]
        if len(args) == 4:
            rows.put(key, args[3])
        else:
            rows.delete(key)
    return resp.OK


def check_row(kind: int, name: bytes, row: bytes) -> None:
    """Raise ProtocolError unless this can be a row of its kind; `name` begins with the bucket."""
    if len(name) != _NAME.size or _NAME.unpack(name)[0] >= BUCKETS:
        raise ProtocolError(f"no page is named {name[:40]!r}")
    if kind == layout.PAGE and not _NAME.unpack(name)[1]:
        if len(row) != len(name) - 2 or not 0 < int.from_bytes(row, "big") < 2**63:
            raise ProtocolError(f"no counter of pages is {row[:40]!r}")
    elif kind == layout.GARBAGE or not row.startswith(tree.LONG_MARK):
        tree.check_page(row)


class Garbage:
    """The rows of garbage of one replica."""

    def __init__(self, rows: ReplicaRows, served: bytearray) -> None:
        self._rows = rows
        self._served = served
        self._next = b""
        """The row key at which the search goes on; empty between two passes."""
        self.allowance = 0
        """How many rows the leader may still have swept before the next tick."""
        rows.has_pages = rows.has_garbage = rows.meta(USED_NAME) is not None

    @property
    def pending(self) -> bool:
        """Whether there may be some. Only `due` finds out that there is none."""
        return bool(self._rows.has_garbage or self._next)

    def tick(self) -> None:
        """Renew the allowance, so that garbage goes faster than pages are added."""
        rows = self._rows
        new_pages, rows.new_pages = rows.new_pages, 0
        renewed = max(self.allowance, limits.SWEPT_ROWS) + limits.SWEPT_PER_PAGE * new_pages
        self.allowance = renewed if self.pending else 0

    def take(self) -> list[list[bytes]]:
        """Return the sweeps of the next entry, which use a part of the allowance."""
        if self.allowance <= 0:
            return []
        return self.due(-(-max(self.allowance, limits.SWEPT_ROWS) // _ENTRIES_PER_TICK))

    def due(self, max_rows: int) -> list[list[bytes]]:
        """Return commands that sweep about so many rows, for the leader to propose.

        A pass over all garbage follows another one until it finds none, as commands may get lost.
        """
        rows = self._rows
        start, end = layout.kind_range(rows.generation, layout.GARBAGE)
        if not self.pending:
            return []
        if not self._next:
            rows.has_garbage = False
        commands: list[list[bytes]] = []
        stop = self.allowance - max_rows
        scan = rows.sliced_scan(self._next or start, end)
        self._next = b""
        for looked, (key, row) in enumerate(scan):
            if self.allowance <= stop or looked == limits.EXPIRE_CHECKS:
                self._next = key
                break
            if row is None:  # the scan has crossed many deleted rows
                self.allowance -= limits.SWEPT_ROWS
                continue
            bucket, number = _NAME.unpack(key[layout.PREFIX_BYTES :])
            if self._served[bucket]:
                commands.append([SWEEP, b"%d" % bucket, b"%d" % number])
                self.allowance -= self._estimate_rows(key, row)
                rows.has_garbage = True
        else:  # sweeps keep up, so what was saved for them is not needed
            self.allowance = min(self.allowance, limits.SWEPT_ROWS)
        scan.close()
        return commands

    def _estimate_rows(self, key: bytes, row: bytes) -> int:
        """Return about how many rows the sweep of a row deletes: all leaves are like its last."""
        height, children = tree.decode_page(row)
        each = 1
        if height == 1:
            pages = tree.Pages(self._rows, key, self._rows.add_work)
            each = _delete_child(pages, tree.CHILD.unpack(children[-1].value))  # never written
        return min(len(children) * each, limits.SWEEP_ROWS)

    def sweep(self, args: list[bytes]) -> bytes:
        """Execute `_SWEEP`: the children that are inner pages become rows of garbage themselves."""
        rows = self._rows
        bucket, number = map(parse_int, args[1:]) if len(args) == 3 else (None, None)
        if bucket is None or number is None or not 0 <= bucket < BUCKETS or number < 0:
            return _MALFORMED
        key = layout.prefix(rows.generation, layout.GARBAGE) + _NAME.pack(bucket, number)
        page = rows.get(key) if self._served[bucket] else None
        if page is None:
            return resp.OK
        pages = tree.Pages(rows, key, rows.add_work)
        height, children = tree.decode_page(page)
        deleted = 0
        while children and deleted < limits.SWEEP_ROWS:
            deleted += _delete_child(pages, tree.CHILD.unpack(children.pop().value))
        write(rows, pages)
        if children:
            rows.put(key, tree.encode_page(height, children))
        else:
            rows.delete(key)
        return resp.OK


def _delete_child(pages: tree.Pages, child: tuple[int, ...]) -> int:
    """Delete a page of garbage; return how many rows that deletes."""
    try:
        page = pages.read(child[0])
    except tree.DamagedTree:  # see `abandon`
        return 1
    pages.write(child[0], None)
    return 1 + pages.discard(page)
