"""The log commands that move buckets from a source group to a target group.

A move concerns one run of neighbouring buckets. It is named by its epoch, the version of the config
table that began it. `node/moves/` proposes the commands, and the state machine passes them to
`Moves`. A command that is refused changes nothing.

    source    _EXPORT              _FREEZE                         _RELEASE
    target    _IMPORT    _CHUNK...            _CHUNK...  _ACTIVATE

The target copies the rows in *passes*, and each `_CHUNK` entry holds a part of a pass. The first
pass has all rows. Each later one has the rows that have changed since the previous pass began. The
last pass begins when the source has frozen the buckets. To call a move off, the target logs
`_CANCEL` and the source logs `_RESUME`.

A `Run` is a range of buckets with their `State` in this group. At the source they go from OWNED
through EXPORTING (still served) and FROZEN (not served) to GONE. At the target they go through
IMPORTING to OWNED, or to GONE if the move is cancelled. While they are EXPORTING or FROZEN, the
`MARKED` states, each changed row gets a *dirty mark*, by which the next pass finds it.

A leader may propose a step twice. So a step that finds its own result already in place answers OK.
The progress of a move is kept in META rows, the rows of the group's own state.
"""

from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

import orjson

from eraft import limits
from eraft._impl import apply, resp
from eraft.errors import ProtocolError
from eraft.shardkv import batches, events
from eraft.shardkv.errors import parse_int
from eraft.shardkv.idempotency import Tokens
from eraft.shardkv.moves import bucket_recovery
from eraft.shardkv.ownership import MARKED, Ownership, Run, State
from eraft.shardkv.tickets.records import Records
from eraft.shardkv.types import pages
from eraft.shardkv.types.keyspace import Data, Reply
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

IMPORT_NAME: Final = b"import"
"""This and an epoch name the target's META row that has the move's `Import`, in JSON."""
EXPORT_NAME: Final = b"export"
"""This and an epoch name the source's META row that has the index of its last flush, in decimal."""
_GIDS = 2**32

_MALFORMED = resp.ReplyError(b"ERR malformed command of a move")
_REFUSED = resp.ReplyError(b"ERR some bucket is not in the state that this step of a move needs")
_NOT_NEXT = resp.ReplyError(b"ERR this is not the next chunk of the import")
_INCOMPLETE = resp.ReplyError(b"ERR no pass is complete that began with the buckets frozen")
FROZEN: Final = resp.ReplyError(b"TRYAGAIN Some slots are moving to another group")
"""The reply to FLUSHALL while buckets are frozen: no group could flush their keys."""
ACTIVATED: Final = resp.ReplyError(b"ERR activated")
"""The reply to a cancellation that came too late."""


@dataclass(frozen=True, slots=True)
class Import:
    """Progress of the copy of a run of buckets. The source is the group that has them so far."""

    chunks: int = 0
    """The number of chunks accepted so far."""
    copied: bool = False
    """Whether the first pass, over all rows, is complete."""
    upto: int = 0
    """All changes up to this index of the source are here."""
    pass_start: int = 0
    """The source's applied index when the present pass began, 0 between two passes."""
    cursor: bytes = b""
    """Position of the present pass."""
    index: int = 0
    """The source's applied index when it read the last chunk."""
    flushed: int = 0
    """The index of the source's last flush for which the rows copied so far were deleted."""
    frozen: bool = False
    """Whether the present pass, or else the last one, began while the buckets were frozen."""
    passes: int = 0
    """The number of complete passes."""
    pass_bytes: int = 0
    """The size of the present pass so far."""
    last_bytes: int = 0
    """The size of the last complete pass."""
    rows: int = 0
    """The number of rows in all chunks."""
    bytes: int = 0
    """The size of all chunks."""


@dataclass(frozen=True, slots=True)
class ChunkHead:
    """The arguments of `_CHUNK`, which describe the rows behind it in its entry; see `Import`."""

    number: int
    cursor: bytes
    """Position of the first row of the chunk."""
    until: bytes
    """Position of the first row after the chunk."""
    pass_start: int
    index: int
    flushed: int
    last: bool
    """Whether the pass ends with this chunk."""
    frozen: bool
    rows: int

    @classmethod
    def read(cls, args: list[bytes]) -> "ChunkHead | None":
        """Return the head in the arguments of a `_CHUNK`, None if they are malformed."""
        numbers = _parse([*args[1:3], *args[5:]])
        if numbers is None or len(numbers) != 8:
            return None
        _, number, start, index, flushed, last, frozen, rows = numbers
        return cls(number, args[3], args[4], start, index, flushed, bool(last), bool(frozen), rows)

    @classmethod
    def of_entry(cls, payload: bytes, epoch: int) -> "ChunkHead | None":
        """Return the head of an entry, if that is a chunk of this move."""
        args, _ = apply.read_command(payload, apply.COMMANDS_OFFSET)
        return cls.read(args) if args[:2] == [b"_CHUNK", b"%d" % epoch] else None

    def command(self, epoch: int) -> list[bytes]:
        """Return the command for the log."""
        numbers = (self.pass_start, self.index, self.flushed, self.last, self.frozen, self.rows)
        begin = [b"_CHUNK", b"%d" % epoch, b"%d" % self.number, self.cursor, self.until]
        return begin + [b"%d" % number for number in numbers]


def after_chunk(record: Import, head: ChunkHead, size_bytes: int) -> Import | None:
    """Return the record after one more chunk, None if this one may not follow.

    An old and a new leader may each have asked the source for rows. The older rows are refused.
    """
    if head.number != record.chunks + 1 or head.cursor != record.cursor:
        return None
    # The chunk must not be from an older state of the source, nor from another pass than the one
    # that is under way.
    if head.index < record.index or head.pass_start != (record.pass_start or head.pass_start):
        return None
    if not record.pass_start:
        record = replace(record, pass_start=head.pass_start, frozen=head.frozen)
    record = replace(
        record,
        chunks=head.number,
        cursor=head.until,
        index=head.index,
        flushed=max(record.flushed, head.flushed),
        pass_bytes=record.pass_bytes + size_bytes,
        rows=record.rows + head.rows,
        bytes=record.bytes + size_bytes,
    )
    if not head.last:
        return record
    return replace(
        record,
        copied=True,
        upto=record.pass_start,
        pass_start=0,
        cursor=b"",
        passes=record.passes + 1,
        pass_bytes=0,
        last_bytes=record.pass_bytes,
    )


class Moves:
    """Executes the commands that move buckets, and keeps the records of moves that are open."""

    def __init__(self, rows: ReplicaRows, ownership: Ownership, tokens: Tokens) -> None:
        self._rows = rows
        self._ownership = ownership
        self._tokens = tokens
        self._tickets = Records(rows)
        self._index = self._clock_ms = 0
        self.imports = {
            run.epoch: decode_import(rows.meta(IMPORT_NAME + b"%d" % run.epoch))
            for run in ownership.runs
            if run.state == State.IMPORTING
        }
        """Progress of each import, by the epoch of its move."""

    def execute(self, args: list[bytes], index: int, clock_ms: int) -> bytes:
        """Execute a command of `COMMANDS` at this index and time of the log."""
        self._index = index
        self._clock_ms = clock_ms
        handler, count = COMMANDS[args[0]]
        numbers = _parse(args[1:])
        if numbers is None or (count is not None and len(numbers) != count):
            return _MALFORMED
        return handler(self, *numbers)

    def flushed(self, epoch: int) -> int:
        """Return the index of the last flush during an export, 0 if there was none."""
        return int(self._rows.meta(EXPORT_NAME + b"%d" % epoch) or 0)

    def on_flushed(self, index: int, first: int = 0, last: int = BUCKETS - 1) -> None:
        """Record a flush of exported buckets, so that their targets delete their copies too."""
        for run in self._ownership.runs:
            if run.state == State.EXPORTING and run.start <= last and first <= run.end:
                self._delete_marks(run)
                self._rows.set_meta(EXPORT_NAME + b"%d" % run.epoch, b"%d" % index)

    def chunk(self, args: list[bytes], size_bytes: int) -> Run | resp.ReplyError:
        """`_CHUNK epoch number cursor until pass_start index flushed last frozen rows`.

        The other commands of the entry are the rows: SET, `_PUT`, `_DROP`, ERAFT.RESTORE, `_ROW`,
        `_TOKEN`, `_BATCH_ROW`, `_TICKET_ROW`. The last entry of a move ends with `_ACTIVATE`.
        Return the buckets to which the rows belong.
        """
        head = ChunkHead.read(args)
        if head is None:
            return _MALFORMED
        epoch = int(args[1])
        record = self.imports.get(epoch)
        run = self._ownership.find(epoch)
        if record is None or run is None:
            return _REFUSED
        following = after_chunk(record, head, size_bytes)
        if following is None:
            return _NOT_NEXT
        # The source was flushed since the earlier chunks, so the keys that they brought are gone.
        if head.flushed > record.flushed:
            self._delete_keys(run)
        self._record(epoch, following)
        return run

    def _import(self, epoch: int, src: int, start: int, end: int) -> bytes:
        """`_IMPORT epoch src start end`: begin to copy buckets from another group."""
        run = Run(start, end, State.IMPORTING, epoch, src)
        if not _valid(run):
            return _MALFORMED
        if self._ownership.within(start, end) == [run]:
            return resp.OK
        if not self._give_up_older(run):
            return _REFUSED
        self._ownership.set(run)
        self._record(epoch, Import())
        return resp.OK

    def _activate(self, epoch: int) -> bytes:
        """`_ACTIVATE epoch`: begin to serve the buckets, if the last pass is complete."""
        record = self.imports.get(epoch)
        run = self._ownership.find(epoch)
        if run is None or run.state not in (State.IMPORTING, State.OWNED):
            return _REFUSED
        if run.state == State.IMPORTING:
            # No pass may be under way, and the last one must have begun with the buckets frozen.
            # Only then can no change be missing.
            if record is None or record.pass_start or not (record.copied and record.frozen):
                return _INCOMPLETE
            self._forget_import(epoch)
            self._ownership.set(run._replace(state=State.OWNED))
            self._emit(events.ACTIVATED, epoch, run.peer, record.index, self._index)
        return resp.OK

    def _cancel(self, epoch: int, src: int, start: int, end: int) -> bytes:
        """`_CANCEL epoch src start end`: give up an import, or refuse one that never began."""
        run = Run(start, end, State.GONE, epoch, src)
        if not _valid(run):
            return _MALFORMED
        known = self._ownership.within(start, end)
        if known == [run]:
            return resp.OK
        if known == [run._replace(state=State.OWNED)]:
            return ACTIVATED
        if known == [run._replace(state=State.IMPORTING)]:
            self._give_up(known[0])
        elif self._give_up_older(run):
            # The import has not begun. With this epoch on record, a late `_IMPORT` is refused.
            self._ownership.set(run)
        else:
            return _REFUSED
        return resp.OK

    def _export(self, epoch: int, dst: int, start: int, end: int) -> bytes:
        """`_EXPORT epoch dst start end`: mark from now on what changes in the buckets."""
        run = Run(start, end, State.EXPORTING, epoch, dst)
        if not _valid(run):
            return _MALFORMED
        known = self._ownership.within(start, end)
        if known == [run]:
            return resp.OK
        if not _all_older(known, epoch, State.OWNED):
            return _REFUSED
        self._ownership.export(run)
        return resp.OK

    def _freeze(self, epoch: int) -> bytes:
        """`_FREEZE epoch`: serve the exported buckets no longer."""
        run = self._ownership.find(epoch)
        if run is None or run.state not in MARKED:
            return _REFUSED
        if run.state == State.EXPORTING:
            self._ownership.set(run._replace(state=State.FROZEN))
            self._emit(events.FROZEN, epoch, run.start, run.end)
        return resp.OK

    def _release(self, epoch: int) -> bytes:
        """`_RELEASE epoch`: forget frozen buckets, which the other group serves."""
        run = self._ownership.find(epoch)
        if run is None or run.state not in (State.FROZEN, State.GONE):
            return _REFUSED
        if run.state == State.FROZEN:
            self._delete_all(run)
            self._forget_export(run)
            self._ownership.set(run._replace(state=State.GONE))
        return resp.OK

    def _resume(self, epoch: int, dst: int, start: int, end: int, cancelled: int) -> bytes:
        """`_RESUME epoch dst start end cancelled`: keep buckets that were to be exported.

        Frozen buckets are kept only if `cancelled` says that the target has given up its import.
        The target may even have served them, and then have lost them in a recovery. In that case
        they come back empty.
        """
        run = Run(start, end, State.OWNED, epoch, dst)
        if not _valid(run):
            return _MALFORMED
        known = self._ownership.within(start, end)
        if known == [run]:
            return resp.OK
        # There are two cases. Either this move's export has begun, and may end. Or it has not
        # begun, and recording the epoch makes sure that a late `_EXPORT` is refused.
        state = known[0].state
        ends = state == State.EXPORTING or (cancelled and state in (State.FROZEN, State.GONE))
        if known == [run._replace(state=state)] and ends:
            self._forget_export(run)
        elif not _all_older(known, epoch, State.OWNED):
            return _REFUSED
        self._ownership.set(run)
        return resp.OK

    def _recover(self, version: int = 0, *numbers: int) -> bytes:
        """`_RECOVER version [start end part epoch peer ...]`: see `bucket_recovery.py`.

        If the table gives the group buckets that it was still importing, it keeps the keys that
        have arrived so far.
        """
        spans = bucket_recovery.read(numbers)
        if spans is None:
            return _MALFORMED
        found = []
        for span in spans:
            for run in self._ownership.within(span.start, span.end):
                recovered = bucket_recovery.recovered(run, span, version)
                found.append(recovered)
                if recovered != run and run.epoch in self.imports:
                    self._forget_import(run.epoch)
                if run.state in MARKED and recovered.state not in MARKED:
                    self._forget_export(run)
                if recovered.state == State.GONE and run.state not in (State.NONE, State.GONE):
                    self._delete_all(run)
                elif run.state == State.IMPORTING:
                    # The copy is incomplete, so its pages and tickets may not fit its keys.
                    pages.abandon(self._rows, run.start, run.end, self._clock_ms)
                    self._tickets.drop(run.start, run.end)
        self._ownership.replace(found)
        return resp.OK

    def _emit(self, kind: bytes, *numbers: int) -> None:
        self._rows.events[self._index].append([kind, *(b"%d" % number for number in numbers)])

    def _give_up_older(self, run: Run) -> bool:
        """Give up older imports of these buckets; False if this group may not import them now.

        A move begins only after the earlier move of its buckets is closed. So an older import that
        is still open here was cancelled.
        """
        known = self._ownership.within(run.start, run.end)
        if not _all_older(known, run.epoch, State.NONE, State.GONE, State.IMPORTING):
            return False
        for older in known:
            if older.state == State.IMPORTING:
                whole = self._ownership.find(older.epoch)
                assert whole is not None, "it is one of the runs"
                self._give_up(whole)
        return True

    def _give_up(self, run: Run) -> None:
        self._delete_all(run)
        self._forget_import(run.epoch)
        self._ownership.set(run._replace(state=State.GONE))

    def _delete_all(self, run: Run) -> None:
        """Delete what this group has of buckets that another one serves."""
        self._delete_keys(run)
        self._tokens.drop(run)
        batches.drop(self._rows, run)
        self._tickets.drop(run.start, run.end)

    def _delete_keys(self, run: Run) -> None:
        self._delete(layout.DATA, run)
        pages.drop(self._rows, run.start, run.end)

    def _delete_marks(self, run: Run) -> None:
        """Delete the dirty marks of what `_delete_keys` deletes."""
        self._delete(layout.DIRTY, run)
        pages.drop(self._rows, run.start, run.end, marks=True)

    def _delete(self, kind: int, run: Run) -> None:
        rows = self._rows
        rows.delete_range(*layout.bucket_range(rows.generation, kind, run.start, run.end))

    def _record(self, epoch: int, record: Import) -> None:
        self.imports[epoch] = record
        self._rows.set_meta(IMPORT_NAME + b"%d" % epoch, _encode_import(record))

    def _forget_import(self, epoch: int) -> None:
        del self.imports[epoch]
        self._rows.delete_meta(IMPORT_NAME + b"%d" % epoch)

    def _forget_export(self, run: Run) -> None:
        self._delete_marks(run)
        self._tokens.drop_marks(run)
        batches.drop(self._rows, run, marks=True)
        self._tickets.drop(run.start, run.end, marks=True)
        self._rows.delete_meta(EXPORT_NAME + b"%d" % run.epoch)


COMMANDS: Final[dict[bytes, tuple[Callable[..., bytes], int | None]]] = {
    b"_IMPORT": (Moves._import, 4),
    b"_ACTIVATE": (Moves._activate, 1),
    b"_CANCEL": (Moves._cancel, 4),
    b"_EXPORT": (Moves._export, 4),
    b"_FREEZE": (Moves._freeze, 1),
    b"_RELEASE": (Moves._release, 1),
    b"_RESUME": (Moves._resume, 5),
    bucket_recovery.RECOVER: (Moves._recover, None),
}
"""The method of each command, and the number of its arguments, None for any. All arguments are
decimal numbers."""


def decode_import(row: bytes | None) -> Import:
    """Return what a META row says of an import; ProtocolError if it is malformed."""
    if row is None:
        return Import()
    try:
        fields: dict[str, Any] = orjson.loads(row)
        fields["cursor"] = bytes.fromhex(fields["cursor"])
        record = Import(**fields)
    except (TypeError, ValueError, KeyError) as error:
        raise ProtocolError(f"malformed record of an import: {error}") from None
    for name, value in asdict(record).items():
        if type(value) is not type(_EMPTY[name]) or (
            type(value) is int and not 0 <= value < limits.COUNT_LIMIT
        ):
            raise ProtocolError(f"malformed record of an import: its field {name}")
    return record


_EMPTY = asdict(Import())


def moves_buckets(payload: bytes) -> bool:
    """Whether an entry is a step of a move. Such an entry begins with the command of that step."""
    args, _ = apply.read_command(payload, apply.COMMANDS_OFFSET)
    return args[0] == b"_CHUNK" or args[0] in COMMANDS


def readable(name: bytes, row: bytes) -> bool:
    """Whether a META row of this name can have this value; ProtocolError for a bad `Import`."""
    if name.startswith(IMPORT_NAME):
        decode_import(row)
    return not name.startswith(EXPORT_NAME) or parse_int(row) is not None


def put(data: Data, args: list[bytes], row_key: bytes) -> Reply:
    """`_PUT key expiry_ms value`: copy a key that expires; an old index entry may stay.

    That is an entry of the expiry index for the key's earlier expiry time. It does no harm, as it
    is only a reminder to look at the key.
    """
    expiry_ms = parse_int(args[2]) if len(args) == 4 else None
    if expiry_ms is None or expiry_ms <= 0:
        return _MALFORMED
    data.put(row_key, args[3], expiry_ms)
    return resp.OK


def drop(data: Data, args: list[bytes], row_key: bytes) -> Reply:
    """`_DROP key`: delete a key that the other group has no longer."""
    data.remove(row_key, 0)
    return resp.OK


def _encode_import(record: Import) -> bytes:
    shape = {name: getattr(record, name) for name in _EMPTY}  # much faster than asdict()
    return orjson.dumps({**shape, "cursor": record.cursor.hex()})


def _parse(args: list[bytes]) -> list[int] | None:
    """Return the numbers, None if any is not one, or negative."""
    numbers = [parse_int(arg) for arg in args]
    known = [number for number in numbers if number is not None and number >= 0]
    return known if len(known) == len(numbers) else None


def _valid(run: Run) -> bool:
    return run.start <= run.end < BUCKETS and run.peer < _GIDS


def _all_older(runs: list[Run], epoch: int, *states: State) -> bool:
    return all(run.epoch < epoch and run.state in states for run in runs)
