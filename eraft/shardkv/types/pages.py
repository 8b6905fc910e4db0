"""The PAGE and GARBAGE rows of a group: how they are written, copied, moved and swept.

A PAGE row is a node of a collection's B-tree, or a long value. **Each PAGE row is referred to
exactly once**, and is reached either from the root of a key or from a GARBAGE row. A GARBAGE row is
an inner page whose children nobody needs any longer. So a collection of any size is deleted in
constant time: its root becomes garbage. Later the leader *sweeps* the garbage, which deletes the
pages through the log, a few at a time:

    _SWEEP bucket number    delete rows below a row of garbage
    _ROW kind name [row]    copy a row of either kind from the group that had the bucket before

Rows of both kinds are named by their bucket and a number. PAGE row 0 of a bucket is the counter
from which new pages get their numbers.

A value is *long* if it is too large for a leaf, and has a row of its own. `tree.Pages` holds the
pages that one command reads and changes. An *import* is the target's side of a move.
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
"""The name of a META row, a row of the group's own state, that exists once the group has had pages.
Without that row, `drop` deletes no range. The digest covers each range deletion, so it would differ
from that of an earlier release, which knows no pages and deletes nothing here."""

_NAME: Final = struct.Struct(">HQ")
"""Bucket and number."""
_MALFORMED: Final = error(b"malformed command on pages")
_ELEMENTS_PER_COPY: Final = 32
"""Copying a row takes as long as reading this many elements."""
_ENTRIES_PER_TICK: Final = 4
"""A tick's allowance of sweeps is spread over this many entries, as clients wait behind them."""
_NUMBERS_PER_MS: Final = 1 << 20
"""`abandon` assumes that a bucket has used fewer page numbers than this per ms of the clock."""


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
    """Write the pages that a command has changed. In compiled code, `Key.write_pages` does this.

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
        # A page that this command has allocated may become a shadow page.
        rows.on_page(key, pages.first_number)
        if charge is not None:
            charge(key, row)
        rows.add_work(limits.ELEMENT_WORK_BYTES)
        yield_turn()


def release(rows: ReplicaRows, row_key: bytes) -> None:
    """Turn the pages of a key into garbage, before the key is replaced or deleted.

    This does nothing during an import, where the source group sends its own garbage and deletions.
    """
    if rows.has_pages and not rows.importing and rows.key_index.may_be_paged(row_key):
        head = rows.head(row_key)
        if head is not None and head[0][0] & layout.PAGED:
            row, _ = head
            pages = tree.Pages(rows, row_key, rows.add_work)
            _, _, root = codec.decode_row(row)
            _, _, page = tree.decode_root(root)
            pages.discard(page)
            write(rows, pages)


def copy(pages: tree.Pages, page: bytes, on_row: Callable[[int], None]) -> bytes:
    """Return a page that refers to copies of all rows below this one; `on_row` gets their sizes."""
    height, items = tree.decode_page(page)
    if not height and not any(item.is_long for item in items):
        return page
    for index, item in enumerate(items):
        if height or item.is_long:
            # A reference to a child or to a long value is a page number and 8 further bytes.
            number, rest = tree.CHILD.unpack(item.value)
            row = pages.read(number)
            on_row(len(row))
            pages.add_work(limits.ELEMENT_WORK_BYTES * _ELEMENTS_PER_COPY)
            number = pages.add(copy(pages, row, on_row) if height else row)
            items[index] = item._replace(value=tree.CHILD.pack(number, rest))
    return tree.encode_page(height, items)


def drop(rows: ReplicaRows, first: int, last: int, *, marks: bool = False) -> None:
    """Delete the pages and the garbage of a range of buckets, or their dirty marks.

    A dirty mark is a row which tells a move that another row has to be copied again.
    """
    if rows.has_pages:
        for kind in KINDS:
            kind = layout.DIRTY_MARKS[kind] if marks else kind
            rows.delete_range(*layout.bucket_range(rows.generation, kind, first, last))


def abandon(rows: ReplicaRows, first: int, last: int, clock_ms: int) -> None:
    """Delete the pages of buckets that are served although they were only copied in part.

    That happens in a recovery. Roots, pages and counters were copied at different times, so two
    keys could get the same page. From now on a key that refers to pages is damaged. The counters
    jump ahead by the clock, so that new pages get numbers to which no old root refers.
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
    """Execute `_ROW`. It has an effect only within a `_CHUNK`, on a bucket of that import."""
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
    # Page 0 is the counter, a u64. It has the size of the name without the bucket.
    if kind == layout.PAGE and not _NAME.unpack(name)[1]:
        if len(row) != len(name) - 2 or not 0 < int.from_bytes(row, "big") < 2**63:
            raise ProtocolError(f"no counter of pages is {row[:40]!r}")
    elif kind == layout.GARBAGE or not row.startswith(tree.LONG_MARK):
        tree.check_page(row)


class Garbage:
    """The GARBAGE rows of one replica. The leader proposes sweeps, and all replicas apply them."""

    def __init__(self, rows: ReplicaRows, served: bytearray) -> None:
        self._rows = rows
        self._served = served
        self._next = b""
        """The row key at which the search goes on; empty between two passes."""
        self.allowance = 0
        """How many more rows the leader may sweep before the next tick."""
        rows.has_pages = rows.has_garbage = rows.meta(USED_NAME) is not None

    @property
    def pending(self) -> bool:
        """Whether there may be garbage. Only `due` finds out that there is none."""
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
        # The two minus signs round the division up.
        return self.due(-(-max(self.allowance, limits.SWEPT_ROWS) // _ENTRIES_PER_TICK))

    def due(self, max_rows: int) -> list[list[bytes]]:
        """Return commands that sweep about `max_rows` rows, for the leader to propose.

        Proposals may get lost, so the search repeats until a whole pass finds no garbage.
        """
        rows = self._rows
        start, end = layout.kind_range(rows.generation, layout.GARBAGE)
        if not self.pending:
            return []
        if not self._next:
            # A pass begins. The flag is set again if it finds garbage, or if a command makes some.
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
                # That takes time too, so it is charged like the sweeps of a whole tick.
                self.allowance -= limits.SWEPT_ROWS
                continue
            bucket, number = _NAME.unpack(key[layout.PREFIX_BYTES :])
            if self._served[bucket]:
                commands.append([SWEEP, b"%d" % bucket, b"%d" % number])
                self.allowance -= self._estimate_rows(key, row)
                rows.has_garbage = True
        else:  # the sweeps keep up with the garbage, so the saved allowance is not needed
            self.allowance = min(self.allowance, limits.SWEPT_ROWS)
        scan.close()
        return commands

    def _estimate_rows(self, key: bytes, row: bytes) -> int:
        """Estimate how many rows a sweep deletes, assuming that all leaves are like the last."""
        height, children = tree.decode_page(row)
        each = 1
        if height == 1:
            pages = tree.Pages(self._rows, key, self._rows.add_work)
            # This only counts: the changes in `pages` are never written.
            each = _delete_child(pages, tree.CHILD.unpack(children[-1].value))
        return min(len(children) * each, limits.SWEEP_ROWS)

    def sweep(self, args: list[bytes]) -> bytes:
        """Execute `_SWEEP`: delete children of a row of garbage, up to about limits.SWEEP_ROWS.

        The children that are inner pages become rows of garbage themselves.
        """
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
    number, _ = child
    try:
        page = pages.read(number)
    except tree.DamagedTree:  # see `abandon`
        return 1
    pages.write(number, None)
    return 1 + pages.discard(page)
