"""The keyspace: the keys of one replica as commands see them, without the expired ones.

Every function in `commands/` gets a `View` if it reads, or a `Data` if it writes. These translate
between keys and rows, and keep the key index, the expiry index and notifications up to date. The
*head* of a row is what is known without reading a large value. The *version* of a key is the index
of the entry that changed it last. The *key index* is a table in memory with all row keys and their
expiry times. A *paged* string is a large one that is stored as a tree, like a collection.
`value_types.py` explains the *further fields* of a row.

A view has two clocks. `clock_ms` is the log's clock, which is the same on all replicas. `now_ms` is
the present time, which may be ahead of it in a read: see `ClockBehind`.

A view also counts work. A command that does too much for one turn gets `TurnOver` before it has
changed anything. It is then executed again in a fiber, where it pauses instead.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, TypeAlias

from eraft import limits
from eraft._impl import row_codec as codec
from eraft._impl import tree
from eraft._shared import absent_keys
from eraft.errors import EraftError
from eraft.shardkv.changed_keys import EVERYTHING, note_change
from eraft.shardkv.errors import REPLY_TOO_LARGE, CommandError
from eraft.shardkv.notifications import DECLARED, report_undeclared
from eraft.shardkv.reply_encoder import Encoded, ReplyEncoder
from eraft.shardkv.types import pages, string_pieces
from eraft.shardkv.types.budget import OVERHEAD_BYTES, Budget
from eraft.shardkv.types.expiry_index import ExpiryIndex
from eraft.shardkv.types.measuring import Unmeasured
from eraft.shardkv.types.roots import Root, Roots, notify_changes
from eraft.shardkv.types.value_types import (
    FIELD_EXPIRY,
    SORTED_SET,
    WRONG_TYPE,
    TreeType,
    ValueType,
    extent_of,
    field_expiry_ms,
    is_string,
    type_of,
    value_bytes,
)
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

Reply: TypeAlias = bytes | float | Sequence["Reply"] | Mapping[bytes, "Reply"] | Encoded | None
"""The answer to a command: a `resp` reply value."""
Found: TypeAlias = tuple[int, int, bytes] | None
"""Version, expiry time (0 for none) and value of a key, None if there is no such key."""
Head: TypeAlias = tuple[int, int] | None
"""Expiry time (0 for none) and size of the value of a key, None if there is no such key."""


_ANY = float("inf")
_ITEM_BYTES = 4
"""The size of an item in a page, without its name and value."""


class ClockBehind(EraftError):
    """An answer depends on a key that is due by now, but not yet by the log's clock.

    First the log's clock has to pass the expiry time (by an entry with `_TICK`): a key that was
    once seen as expired must not come back.
    """


class TurnOver(EraftError):
    """A command is too much work for one turn. It has changed nothing: execute it in a fiber."""


class EntryUnfinished(EraftError):
    """A command has to wait until the present entry is applied."""


class View:
    """Looks keys up as of a clock; a key whose expiry time has passed does not exist.

    Row keys are made by `codec.data_key`. The methods that return a value are for strings, and
    raise CommandError for a key of another type.
    """

    __slots__ = (
        "_roots",
        "_rows",
        "_slice_bytes",
        "_stop_bytes",
        "_yield_turn",
        "budget",
        "clock_ms",
        "encoder",
        "now_ms",
        "prefix",
        "replied_bytes",
        "tag",
    )

    def __init__(
        self, rows: ReplicaRows, clock_ms: int, now_ms: int, work_bytes: float = _ANY
    ) -> None:
        self._rows = rows
        self._roots: Roots | None = None
        self.limit_work(work_bytes)
        self.budget = Budget(rows)
        self.prefix = rows.data_prefix
        self.clock_ms = clock_ms
        """The time by the log's clock."""
        self.now_ms = max(clock_ms, now_ms)
        """The time from which TTLs count."""
        self.tag = b""
        """The tag of the database while a relayed command is executed, otherwise empty."""
        self.replied_bytes = 0
        """The size of the elements that commands have returned. `EntryExecutor` resets it."""
        self.encoder: ReplyEncoder | None = None
        """The encoder of a long read whose reply is bounded only by the memory of clients."""

    def find(self, row_key: bytes) -> Found:
        """Return the string at `row_key`, None if it does not exist.

        Raises:
            ClockBehind: the key is due between the two clocks; impossible if `now_ms` is not ahead.
            CommandError: the key has another type, or no reply could have its value.
            TurnOver: as `pause`, for a paged string.
        """
        rows = self._rows
        row = rows.get(row_key)
        if row is None:
            return None
        rows.add_work(len(row))
        return self._string(row_key, row)

    @property
    def protocol(self) -> int:
        """The version that decides the effects of commands: at least 3, alike on all replicas."""
        return self._rows.protocol

    @property
    def work_bytes(self) -> int:
        """The work done so far on these rows."""
        return self._rows.work_bytes

    @property
    def digest(self) -> int:
        """The checksum of all changes to these rows so far."""
        return self._rows.digest

    def count_draw(self) -> int:
        """Count a read that draws at random; return the number of earlier ones, for its seed."""
        earlier: int = self._rows.draws.count
        self._rows.draws.count += 1
        return earlier

    def add_work(self, work_bytes: int) -> None:
        """Count work that is not the reading or writing of a row."""
        self._rows.add_work(work_bytes)

    def name_of(self, row_key: bytes) -> bytes:
        """Return the key as clients know it, for a reply."""
        return row_key[layout.NAME_OFFSET + len(self.tag) :]

    def limit_work(self, work_bytes: float, yield_turn: Callable[[], None] | None = None) -> None:
        """Allow `work_bytes` of work from now on. A fiber gets that much in each slice."""
        self._slice_bytes = work_bytes
        self._yield_turn = yield_turn
        self._stop_bytes = self._rows.work_bytes + work_bytes

    def yield_turn(self) -> bool:
        """End the slice of a fiber if its work is done; return whether that was so."""
        if self._yield_turn is None or self._rows.work_bytes <= self._stop_bytes:
            return False
        self._yield_turn()
        self._stop_bytes = self._rows.work_bytes + self._slice_bytes
        return True

    def pause(self) -> None:
        """Call this between the steps of a command that may have many, and has written nothing.

        Raises:
            TurnOver: the command has done too much for one turn, and is not in a fiber.
        """
        if self._rows.work_bytes > self._stop_bytes and not self.yield_turn():
            raise TurnOver("too much work for one turn")

    def work(self, work_bytes: int) -> None:
        """Count work, and `pause`."""
        self._rows.add_work(work_bytes)
        self.pause()

    def encode(self, kind: type, items: Iterable[Any]) -> Encoded:
        """Return a reply of this kind from `encoder`; CommandError if there is no room for it."""
        assert self.encoder is not None, "the caller has seen it"
        pieces = self.encoder.encode(kind, items)
        try:
            while True:
                next(pieces)
                # Each piece counts as the work of a whole slice, so the read pauses behind it.
                self.work(limits.READ_WORK_BYTES)
        except StopIteration as end:
            encoded: Encoded = end.value
            return encoded

    def await_entry(self) -> None:
        """Call this before `version_of`. All changes of an entry have the same version, so a
        version that is read in the middle of an entry could hide its later changes.

        Raises:
            EntryUnfinished: an entry is only applied in part.
        """
        if self._rows.partial:
            raise EntryUnfinished("an entry is only applied in part")

    def open_root(self, row_key: bytes, value_type: TreeType) -> Root:
        """Return the root of a key for the present command, an empty one if there is no such key.

        Raises:
            ClockBehind, CommandError: as `find`.
        """
        roots = self._roots_of(row_key)
        root = roots.opened.get(row_key)
        if root is None:
            head = self.head(row_key)
            row = bytes(codec.ROW_HEADER_BYTES) if head is None else self._known(row_key)[0]
            if head is not None and type_of(row[0]) is not value_type:
                raise CommandError(WRONG_TYPE)
            value_at = codec.value_at(row[0])
            fields_ms = field_expiry_ms(row)
            found = tree.Tree(roots.pages, row[value_at:], value_type.unordered and not fields_ms)
            root = roots.opened[row_key] = Root(row_key, value_type, found, b"", None, 0, fields_ms)
            if head is not None:
                root.header = row[:value_at]
                root.old_expiry_ms = head[0]
                root.expiry_ms = head[0]
                # The roots of very many keys count against the memory budget too.
                if len(roots.opened) > limits.SMALL_CHANGE_PAGES and self.budget.is_logged:
                    self.gather(len(row))
            roots.pages.add_work(limits.ELEMENT_WORK_BYTES)
        elif root.type is not value_type:
            raise CommandError(WRONG_TYPE)
        return root

    @property
    def roots(self) -> Roots:
        """The roots of the present command, which has opened one."""
        assert self._roots is not None, "the caller has a collection"
        return self._roots

    @property
    def gathered_bytes(self) -> int:
        """The size of the elements that the present command holds in memory."""
        return 0 if self._roots is None else self._roots.gathered_bytes

    def gather(self, size_bytes: int) -> None:
        """Count something that the present command keeps in memory; CommandError without room."""
        roots = self.roots
        roots.gathered_bytes += size_bytes + OVERHEAD_BYTES
        if roots.gathered_bytes > self.budget.room_bytes:
            self.budget.refuse()

    def check_pages(self) -> None:
        """Raise CommandError if the present command has changed more pages than have room."""
        budget = self.budget
        is_checked = budget.is_logged and not budget.is_waived
        if is_checked and self.roots.pages.count * limits.PAGE_BYTES > budget.room_bytes:
            budget.refuse()

    def _roots_of(self, row_key: bytes) -> Roots:
        if self._roots is None:
            self._roots = Roots(self._rows, row_key, self.work)
            # Beyond this many changed pages, each further one is checked against the budget.
            self._roots.pages.limit(limits.SMALL_CHANGE_PAGES, self.check_pages)
        return self._roots

    def end_command(self, succeeded: bool) -> None:
        """Close the collections of the present command, and drop their changes if it has failed."""
        roots, self._roots = self._roots, None
        if roots is not None:
            self._rows.add_work(roots.pages.work_bytes)
            if succeeded:
                self.replied_bytes += limits.ELEMENTS_REPLY_BYTES - roots.reply_bytes
                self._save(roots)

    def _save(self, roots: Roots) -> None:
        """Write the changed collections. Only `Data` does that, as a view changes nothing."""

    def find_short(self, row_key: bytes) -> Found:
        """Return the string at `row_key`, with an empty value if it is too large for a number.

        Raises:
            ClockBehind, CommandError: as `find`.
        """
        head = self._rows.head(row_key)
        return None if head is None else self._string(row_key, head[0], limits.CACHED_ROW_BYTES)

    def head(self, row_key: bytes) -> Head:
        """Return expiry time and size of a key of any type, without reading its value if possible.

        Raises:
            ClockBehind: as `find`.
        """
        head = self._rows.head(row_key)
        if head is None:
            return None
        _, _, expiry_ms = codec.decode_header(head[0])
        return (expiry_ms, value_bytes(head)) if self.lives(expiry_ms) else None

    def version_of(self, row_key: bytes) -> int:
        """Return the index of the entry that changed a key last, 0 if it does not exist."""
        head = self._rows.head(row_key)
        if head is None:
            return 0
        _, version, expiry_ms = codec.decode_header(head[0])
        return version if self.lives(expiry_ms) else 0

    def watch_absence(self, row_key: bytes) -> int:
        """Note deletions of a key that does not exist, from now on; return the applied index."""
        index = self._rows.applied()[0]
        absent_keys.watch(self._rows.key_index.absent, row_key[: layout.NAME_OFFSET], index)
        return index

    def stayed_absent(self, row_key: bytes, index: int) -> bool:
        """Return whether a key has certainly not existed since `watch_absence` returned `index`."""
        head = self._rows.head(row_key)
        if head is not None and codec.decode_header(head[0])[1] > index:  # even if it has expired
            return False
        # `absent` has the index since which no deletion of the key was seen. For a key that it has
        # forgotten, the default makes the answer False.
        return self._rows.key_index.absent.get(row_key[: layout.NAME_OFFSET], index + 1) <= index

    def string_head(self, row_key: bytes) -> Head:
        """Return the expiry time and size of a string; raises what `find` raises."""
        head = self.head(row_key)
        if head is not None and not is_string(self._known(row_key)[0][0]):
            raise CommandError(WRONG_TYPE)
        return head

    def type_of(self, row_key: bytes) -> ValueType:
        """Return the type of a key that exists."""
        return type_of(self._known(row_key)[0][0])

    def stored_type(self, row_key: bytes) -> ValueType | None:
        """Return the type of the row of a key, even if that has expired; None without a row."""
        head = self._rows.head(row_key)
        return None if head is None else type_of(head[0][0])

    def encoding_of(self, row_key: bytes) -> bytes:
        """Return how Redis encodes the value of a key that exists."""
        row, size_bytes = self._known(row_key)
        value_at = codec.value_at(row[0])
        return type_of(row[0]).encoding(row[value_at:], size_bytes - value_at)

    def memory_bytes(self, row_key: bytes) -> int:
        """Return how much memory a key that exists takes."""
        row, size_bytes = self._known(row_key)
        value_type = type_of(row[0])
        if row[0] & layout.PAGED and isinstance(value_type, TreeType):
            found = self.open_root(row_key, value_type).tree
            # Estimate the size of all pages from the items of one leaf in the middle.
            sample = found.items(len(found) // 2, len(found) - len(found) // 2)
            sample_bytes = sum(_ITEM_BYTES + len(name) + len(value) for name, value in sample)
            size_bytes += sample_bytes * len(found) // len(sample)
        return value_type.memory_bytes(row_key, size_bytes)

    def _known(self, row_key: bytes) -> tuple[bytes, int]:
        """Return the head of the row of a key that exists: the row or its header, and its size."""
        head = self._rows.head(row_key)
        assert head is not None, "the caller has seen its head"
        return head

    def part(self, row_key: bytes, start: int, end: int) -> bytes:
        """Return `value[start:end]` of a string that exists; raises as `find`."""
        rows = self._rows
        row = rows.get(row_key)
        assert row is not None, "the caller has seen its head"
        value_at = codec.value_at(row[0])
        if row[0] == layout.PAGED_STRING:
            return self._from_pieces(row_key, row[value_at:], start, end)
        part = row[value_at + start : value_at + end]
        rows.add_work(len(part))
        return part

    def _from_pieces(self, row_key: bytes, root: bytes, start: int, end: int) -> bytes:
        of_bucket = tree.Pages(self._rows, row_key, self.work)
        pieces = tree.Tree(of_bucket, root)
        if min(end, string_pieces.length_in(pieces.state)) - start > limits.REPLY_SIZE_BYTES:
            raise CommandError(REPLY_TOO_LARGE)
        part = string_pieces.read(pieces, start, end)
        self._rows.add_work(of_bucket.work_bytes + len(part))
        return part

    def values(self, row_keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the values of the first few of these keys; None for a key that has no string.

        The list may be shorter than `row_keys`. The larger the values, the earlier it ends.
        """
        rows = self._rows
        values: list[bytes | None] = []
        for row_key, row in zip(row_keys, rows.get_many(row_keys), strict=False):
            found = None
            if row is not None:
                rows.add_work(len(row))
                if is_string(row[0]):
                    found = self._string(row_key, row)
            values.append(None if found is None else found[2])
            # Its row is small, but its value may be huge, so end the list here.
            if row is not None and row[0] == layout.PAGED_STRING:
                break
        return values

    def _string(self, row_key: bytes, row: bytes, max_bytes: float = _ANY) -> Found:
        """Decode the row of a string. A paged one of more than `max_bytes` gets an empty value."""
        version, expiry_ms, value = found = codec.decode_row(row)
        if not self.lives(expiry_ms):
            return None
        if not is_string(row[0]):
            raise CommandError(WRONG_TYPE)
        if row[0] != layout.PAGED_STRING:
            return found
        size_bytes = value_bytes((row, len(row)))
        end = size_bytes if size_bytes <= max_bytes else 0
        return version, expiry_ms, self._from_pieces(row_key, value, 0, end)

    def lives(self, expiry_ms: int) -> bool:
        """Return whether a key or a field with this expiry time exists; may raise ClockBehind."""
        if expiry_ms == 0 or expiry_ms > self.now_ms:
            return True
        if expiry_ms > self.clock_ms:
            raise ClockBehind(f"due at {expiry_ms}, the log's clock is {self.clock_ms}")
        return False


class Data(View):
    """A view that can also write, for the commands of an entry. It has only the log's clock."""

    __slots__ = ("expiries", "unmeasured", "version")

    def __init__(self, rows: ReplicaRows) -> None:
        super().__init__(rows, 0, 0)
        self.version = 0
        """Log index of the entry that is applied."""
        self.expiries = ExpiryIndex(rows)
        self.unmeasured = Unmeasured()
        rows.on_large_tree = self.unmeasured.on_written

    def begin(self, index: int, clock_ms: int) -> None:
        """Begin to apply the entry at `index`."""
        self.version = index
        self.clock_ms = self.now_ms = clock_ms
        self.budget.reset()

    def signal_note(self, row_key: bytes, field: bytes) -> None:
        """Called when a hash gets a new field whose value looks like a note of Celery.

        The tickets that await it are updated after the command: see `shardkv.tickets.notes`.
        """
        bucket = layout.bucket_in(row_key)
        if tickets := [it for it in self._rows.unnoted.get(field, ()) if it.bucket == bucket]:
            self._rows.noted.append(tickets)

    def emit(self, event: list[bytes]) -> None:
        """Add an event to those of the present entry."""
        self._rows.events[self.version].append(event)

    def notify(self, name: bytes, row_key: bytes) -> None:
        """Report a keyspace notification for a change that the command has written."""
        if name not in DECLARED:
            report_undeclared(name)
        if self._rows.notifier is not None:
            self._rows.notifier.notify(self.version, name, row_key)

    def put(self, row_key: bytes, value: bytes, expiry_ms: int = 0, old_expiry_ms: int = 0) -> None:
        """Set a key to a string; `old_expiry_ms` is its expiry time so far, if it is known."""
        row = codec.encode_row(self.version, expiry_ms, value)
        self._replace(row_key, row, expiry_ms, old_expiry_ms)

    def change(self, row_key: bytes, value: bytes, expiry_ms: int, old_expiry_ms: int) -> None:
        """Replace the value of a string that exists. The further fields of its row stay."""
        old = self._known(row_key)[0]
        if old[0] == layout.PAGED_STRING:
            self.put(row_key, value, expiry_ms, old_expiry_ms)
            return
        header = old[: codec.value_at(old[0])]
        row = codec.patch_row(header, self.version, expiry_ms, 0, value)
        self._put(row_key, row, expiry_ms, old_expiry_ms)

    def patch(
        self,
        row_key: bytes,
        offset: int,
        patch: bytes | bytearray,
        expiry_ms: int,
        old_expiry_ms: int,
    ) -> None:
        """Change a part of the value in the row of a key that exists; zeros fill a gap.

        Its type and its further fields stay.
        """
        rows = self._rows
        old = rows.get(row_key)
        assert old is not None, "the caller has seen its head"
        rows.add_work(len(old))
        row = codec.patch_row(old, self.version, expiry_ms, offset, patch)
        self._put(row_key, row, expiry_ms, old_expiry_ms)

    def restore(self, row_key: bytes, row: bytes) -> None:
        """Set a key to a row from elsewhere, which may have any type."""
        old = self.head(row_key)
        _, _, expiry_ms = codec.decode_header(row)
        row = codec.patch_row(row, self.version, expiry_ms, 0, b"")
        self._replace(row_key, row, expiry_ms, 0 if old is None else old[0])
        if (counter := self._rows.arrivals.get(row_key)) is not None:
            # The key is a monitored queue, so count its elements as arrivals. A sorted set has two
            # items for each member.
            items = extent_of((row, len(row))).length
            counter[0] += items // 2 if type_of(row[0]) is SORTED_SET else items
        if old is not None:  # Redis deletes the old key first, so it reports the key as new
            self.notify(b"new", row_key)

    def _replace(self, row_key: bytes, row: bytes, expiry_ms: int, old_expiry_ms: int) -> None:
        """Write a row in place of any old value, whose pages become garbage."""
        if self._rows.notifier is not None:
            self._rows.notifier.before_put(self.version, row_key, self.clock_ms)
        pages.release(self._rows, row_key)
        self._put(row_key, row, expiry_ms, old_expiry_ms)

    def replace_root(self, row_key: bytes, value_type: TreeType) -> Root:
        """Return a new root that replaces a key of any type when the present command ends."""
        roots = self._roots_of(row_key)
        head = self.head(row_key)
        made = tree.Tree(roots.pages, b"", value_type.unordered)
        made.changed = True
        root = roots.opened[row_key] = Root(
            row_key, value_type, made, b"", None if head is None else head[0]
        )
        return root

    def _save(self, roots: Roots) -> None:
        """Write the changed pages, and then the root of each changed collection."""
        self._write_pages(roots)
        if self._rows.notifier is not None:
            notify_changes(self._rows.notifier, roots.notifications, self.version, self.clock_ms)
        for row_key, root in roots.opened.items():
            if root.tree.changed:
                row = root.row(self.version)
                if row is None and root.old_expiry_ms is None:
                    continue
                # Without a header the tree is new, and replaces whatever the key had. Otherwise
                # drop the old expiry index entry for a hash's fields, as `_put` adds the new one.
                if not root.header:
                    pages.release(self._rows, row_key)
                elif root.header[0] & FIELD_EXPIRY.flag:
                    self.expiries.move_fields(row_key, field_expiry_ms(root.header), 0)
                if row is None:
                    self._remove(row_key, root.old_expiry_ms or 0)
                else:
                    self._put(row_key, row, root.expiry_ms, root.old_expiry_ms or 0)
                    if (counter := self._rows.arrivals.get(row_key)) is not None:
                        # The key is a monitored queue.
                        counter[0] += root.arrivals
                    # The large element may have gone, so the key is to be measured again later.
                    if root.tree.largest_bytes > limits.CACHED_ROW_BYTES and root.header:
                        self._rows.on_large_tree(row_key, len(root.tree))

    def _write_pages(self, roots: Roots) -> None:
        is_large = roots.gathered_bytes or roots.pages.count > limits.SMALL_CHANGE_PAGES
        charge = self.budget.charge if is_large else None
        pages.write(self._rows, roots.pages, self.yield_turn, charge)

    def rename(self, row_key: bytes, new_key: bytes, expiry_ms: int) -> None:
        """Give the row of a key with this expiry time, and its pages, to another key."""
        self._copy_row(row_key, new_key)
        self._remove(row_key, expiry_ms)

    def copy(self, row_key: bytes, new_key: bytes, on_row: Callable[[int], None]) -> None:
        """Set a key to the value of one that exists, with its type, expiry time and fields.

        `on_row` gets the size of each page that is copied.
        """
        row = self._known(row_key)[0]
        if not row[0] & layout.PAGED:
            self._copy_row(row_key, new_key)
            return
        roots = self._roots_of(row_key)
        value_at = codec.value_at(row[0])
        largest_bytes, state, page = tree.decode_root(row[value_at:])
        value = tree.encode_root(largest_bytes, state, pages.copy(roots.pages, page, on_row))
        self._write_pages(roots)
        self.restore(new_key, row[:value_at] + value)
        self.end_command(succeeded=False)  # nothing is left to write

    def measure(self, row_key: bytes) -> None:
        """Update the size of the largest element in a key's root: see `measuring.py`."""
        head = self._rows.head(row_key)
        if head is None or not head[0][0] & layout.PAGED:
            return
        rows = self._rows
        row, _ = head
        value_at = codec.value_at(row[0])
        old_bytes, state, page = tree.decode_root(root := row[value_at:])
        try:
            largest_bytes = tree.Tree(tree.Pages(rows, row_key, self.work), root).measure()
        except tree.DamagedTree:
            return
        if largest_bytes < old_bytes:
            row = row[:value_at] + tree.encode_root(largest_bytes, state, page)
            rows.put(row_key, row)
            rows.index_key(row_key, row, codec.decode_header(row)[2])

    def _copy_row(self, row_key: bytes, new_key: bytes) -> None:
        rows = self._rows
        row = rows.get(row_key)
        assert row is not None, "the caller has seen its head"
        rows.add_work(len(row))
        self.restore(new_key, row)

    def _put(self, row_key: bytes, row: bytes, expiry_ms: int, old_expiry_ms: int) -> None:
        rows = self._rows
        if row[0] & layout.PAGED:
            pages.use(rows)
        rows.put(row_key, row)
        rows.index_key(row_key, row, expiry_ms)
        note_change(rows, row_key)
        # Tickets wait for this key. They are served after the command.
        if row_key in rows.awaited:
            rows.signalled[row_key] = None
        if row[0] & FIELD_EXPIRY.flag:
            self.expiries.move_fields(row_key, 0, field_expiry_ms(row))
        self.expiries.move(row_key, old_expiry_ms, expiry_ms)

    def clear(self, bucket: int) -> None:
        """Delete all keys of a bucket. Their expiry index entries stay until they are due."""
        rows = self._rows
        rows.delete_range(*layout.bucket_range(rows.generation, layout.DATA, bucket, bucket))
        pages.drop(rows, bucket, bucket)
        note_change(rows, EVERYTHING)

    def remove(self, row_key: bytes, expiry_ms: int) -> None:
        """Delete a key that has this expiry time (0 for none)."""
        pages.release(self._rows, row_key)
        self._remove(row_key, expiry_ms)

    def _remove(self, row_key: bytes, expiry_ms: int) -> None:
        rows = self._rows
        rows.delete(row_key)
        rows.key_index.remove(row_key)
        note_change(rows, row_key)
        self.expiries.move(row_key, expiry_ms, 0)
