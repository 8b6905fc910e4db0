"""The reader of an archive: its objects, the entries of a group, and the search for a moment.

The replays, the reports and retention all read through `Archive`. `objects.py` describes the
format. Log objects are numbered by their *sequence*. Each header has the state of the whole
archive, so the searches bisect the headers.

A header has a *track* for each group, which says how far that group is archived. A *base* is a
snapshot of a group. A *history* is an unbroken series of its entries; the next one begins after a
recovery, or if entries were lost before they were archived. A *gap* is a period of a group that
cannot be restored.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from functools import cached_property, lru_cache
from itertools import chain, pairwise
from threading import Thread
from typing import Final, NamedTuple, TypeVar

from eraft import limits
from eraft._impl import apply, entry_log
from eraft.errors import EraftError
from eraft.metaserver.users import Accounts
from eraft.raft.kinds import COMMANDS
from eraft.tools import times
from eraft.tools.archive import objects
from eraft.tools.archive.objects import Base, Damaged, Expired, Gap, Header, LogObject, Track
from eraft.tools.archive.stores.listing import BLOCK, Listing
from eraft.tools.archive.stores.store import Store

_CACHED_HEADERS: Final = 256
_K = TypeVar("_K")
_V = TypeVar("_V")


class Unrestorable(EraftError):
    """The archive is sound, but does not have a moment."""


class Entry(NamedTuple):
    """An archived entry of a group's log."""

    entry_index: int
    term: int
    kind: int
    payload: bytes
    track: Track
    """The group's track in the log object that holds this entry."""

    @property
    def time_ms(self) -> int:
        """The wall-clock time at which the leader proposed the entry; 0 if it has no commands."""
        stamp_ms = apply.timestamp(self.payload) if self.kind == COMMANDS else 0
        # The stamp is by the group's clock, which is `offset_ms` ahead of the wall clocks.
        return stamp_ms and stamp_ms - self.track.offset_ms


class Stretch(NamedTuple):
    """The input of a replay: a group's base, and the log objects up to the sequence `last`."""

    gid: int
    base: Base
    last: int


def entries_of(track: Track, blob: bytes) -> Iterator[Entry]:
    """Yield the entries of a track in its object."""
    first = track.index - track.count + 1
    log = entry_log.EntryLog(first - 1)
    log.extend(first, blob)
    for index in range(first, track.index + 1):
        yield Entry(index, log.term(index), log.kind(index), log.payload(index), track)


class Archive:
    """The objects that a store had when it was opened. Any method may raise Damaged."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self.listing = Listing(store)
        self.first = self.listing.first
        """The sequence of the oldest log object."""
        if not self.first:
            raise Unrestorable(f"{store.url} has no archive: `eraft archive run` makes one")
        self.on_read: Callable[[int, float], None] = lambda size_bytes, share: None
        """Called with each object's size, and the fraction of its base or range that is read."""
        self.header = lru_cache(_CACHED_HEADERS)(lambda sequence: self.read(sequence).header)
        self.newest = self._read(self.listing.last()).header

    # Objects

    def read(self, sequence: int) -> LogObject:
        """Return a log object."""
        found = self._read(sequence)
        if found.header.archive != self.newest.archive:
            raise Damaged(f"{self._where(sequence)} belongs to another archive than the last one")
        return found

    def _read(self, sequence: int) -> LogObject:
        return objects.decode_log(self._fetch(objects.log_name(sequence)), sequence, self.store.url)

    def _fetch(self, name: str) -> bytes:
        if (data := self.store.read(name)) is not None:
            return data
        # Retention deletes the oldest log objects first, and then their bases.
        sequence = objects.sequence_in(name.partition("/")[2]) or 0
        if self.first <= sequence < Listing(self.store).first:
            raise Expired(
                f"{self.store.url}/{name} has expired while it was needed: give the archiver a"
                " longer --keep"
            )
        raise objects.Missing(f"{self.store.url}/{name} is missing")

    def _where(self, sequence: int) -> str:
        return f"{self.store.url}/{objects.log_name(sequence)}"

    def read_all(self, first: int, last: int) -> Iterator[LogObject]:
        """Yield consecutive log objects."""
        previous = ""
        for found in _ahead(self.read, range(first, last + 1), lambda it: len(it.packed)):
            if previous and found.header.previous != previous:
                where = self._where(found.header.sequence)
                raise Damaged(f"{where} does not follow the object before it")
            previous = found.sha256
            self.on_read(
                len(found.packed), (found.header.sequence + 1 - first) / (last + 1 - first)
            )
            yield found

    def chunks(self, gid: int, base: Base) -> Iterator[bytes]:
        """Yield the chunks of a base."""
        names = objects.piece_names(gid, base)
        for number, data in enumerate(_ahead(self._fetch, names, len)):
            self.on_read(len(data), (number + 1) / len(names))
            yield from objects.decode_piece(data, names[number], self.store.url)

    def entries(self, stretch: Stretch) -> Iterator[Entry]:
        """Yield the entries that follow the base of a stretch."""
        gid = stretch.gid
        index = stretch.base.index
        for found in self.read_all(stretch.base.sequence, stretch.last):
            track = found.header.track(gid)
            if track.count and track.index > index:
                if track.index - track.count > index:
                    where = self._where(found.header.sequence)
                    raise Damaged(f"{where}: entry {index + 1} of group {gid} is missing")
                entries = entries_of(track, found.sections()[0][gid])
                yield from (it for it in entries if it.entry_index > index)
                index = track.index

    def bases(self, gid: int, since: int) -> Iterator[Base]:
        """Yield the bases of a group that the objects from a sequence on need, the newest first."""
        header: Header | None = self.newest
        while header and header.sequence >= since:
            track = header.track(gid)
            if track.base and track.base.sequence >= self.first:
                yield track.base
            header = self.header_before(track.base.sequence if track.base else track.start)

    def holes(self, since: int) -> list[range]:
        """Return the runs of missing log objects from a sequence on."""
        end = self.newest.sequence
        pages = _ahead(self.listing.block, range(since, end, BLOCK), len)
        found = chain([since - 1], (it for page in pages for it in page if it < end), [end])
        return [range(it + 1, after) for it, after in pairwise(found) if after > it + 1]

    def accounts(self, time_ms: int) -> Accounts | None:
        """Return the users, functions and settings as of about a second after a moment."""
        sequence = self._users_at(time_ms)
        return Accounts.from_json(self.read(sequence).sections()[1]) if sequence else None

    def writer_of_accounts(self, time_ms: int) -> str:
        """Return the version of the archiver that has stored `accounts`, which must exist."""
        return objects.writer_of(self._fetch(objects.log_name(self._users_at(time_ms))))

    def _users_at(self, time_ms: int) -> int:
        """Return the sequence of the log object with the users of a moment, 0 if none has them."""
        return (self.first_with(lambda it: it.archived_ms >= time_ms) or self.newest).users

    # Searches

    def first_with(self, holds: Callable[[Header], bool]) -> Header | None:
        """Return the first header for which `holds` is true. It must be true for all later ones."""
        at = self._find(holds)
        return self._from(at) if at <= self.newest.sequence else None

    def last_without(self, holds: Callable[[Header], bool]) -> Header | None:
        """Return the header before that of `first_with`."""
        at = self._find(holds)
        return self.header(at - 1) if at > self.first else None

    def _find(self, holds: Callable[[Header], bool]) -> int:
        """Return the sequence after the last object for which `holds` is false."""
        # Most searches end after the newest bases, and then need to read no older object.
        low, high = max(first_needed(self.newest), self.first), self.newest.sequence + 1
        if holds(self._from(low)):
            low, high = self.first, low
        return bisect_left(range(high), True, low, key=lambda it: holds(self._from(it)))

    def _from(self, sequence: int) -> Header:
        """Return the header of an object, or of the next one if it is missing."""
        try:
            return self.header(self.listing.seek(sequence) if self.listing.is_cached else sequence)
        except objects.Missing:
            return self.header(self.listing.seek(sequence + 1) or sequence)

    def header_before(self, sequence: int) -> Header | None:
        """Return the header of the last object before a sequence."""
        try:
            return self.header(sequence - 1) if sequence > self.first else None
        except objects.Missing:
            return self.last_without(lambda it: it.sequence >= sequence)

    @cached_property
    def gaps(self) -> list[Gap]:
        """All gaps, sorted by their ends. A header lists only the last ones, so older are read."""
        found = {*self.newest.gaps}
        # If older headers have expired, the moments around their gaps have expired too.
        with suppress(Expired):
            while len(found) >= objects.KEPT_GAPS:
                # Find the first header whose newest gap is known. It and the one before it list the
                # gaps that came just before the known ones.
                at = self._find(lambda it: bool(it.gaps) and it.gaps[-1] in found)
                around = map(self._from, (max(at - 1, self.first), at))
                if not (older := [gap for it in around for gap in it.gaps if gap not in found]):
                    break
                found.update(older)
        return sorted(found, key=lambda it: it.after_ms)

    def gaps_within(self, from_ms: int, to_ms: int) -> list[Gap]:
        """Return the gaps that overlap a period."""
        return [it for it in self.gaps if it.before_ms < to_ms and from_ms < it.after_ms]

    def earliest_ms(self) -> int | None:
        """Return the moment from which all groups have their bases, None before the first ones."""
        header = self.first_with(lambda it: it.archived_ms > 0 and first_needed(it) >= self.first)
        if header is None:
            return None
        return max(it.base.time_ms for it in header.tracks if it.base and not it.is_removed)

    def stretch_at(self, gid: int, time_ms: int) -> Stretch:
        """Return what has to be replayed for a moment; raises Unrestorable."""
        for gap in self.gaps_within(time_ms, time_ms):
            if gap.gid == gid:
                raise _in_gap(gap, time_ms)
        header = self.first_with(lambda it: it.track(gid).covered_ms >= time_ms)
        if header is None:
            covered_ms = self.newest.track(gid).covered_ms
            if not covered_ms:
                raise Unrestorable(f"the archive has no base of group {gid} yet")
            raise Unrestorable(
                f"the archive has group {gid} only up to {times.shown(covered_ms)}: give an"
                " earlier moment, or --latest. An idle group's time advances once a minute"
            )
        track = header.track(gid)
        # The moment lies between the end of the earlier histories and the first base of this one.
        if track.since_ms > time_ms and track.earlier_ms:
            raise _in_gap(Gap(gid, track.earlier_ms, track.since_ms), time_ms)
        return self.stretch_before(header, gid, lambda base: base.time_ms > time_ms)

    def stretch_before(
        self, last: Header, gid: int, is_too_late: Callable[[Base], bool]
    ) -> Stretch:
        """Return the stretch up to the object `last`, from the newest base that is early enough."""
        history = last.track(gid).history

        def is_past(header: Header) -> bool:
            track = header.track(gid)
            if track.history != history:
                return track.history > history
            return track.base is not None and is_too_late(track.base)

        header = self.last_without(is_past)
        track = header.track(gid) if header else Track(gid)
        if track.history == history and track.base and track.base.sequence >= self.first:
            return Stretch(gid, track.base, last.sequence)
        earliest_ms = self.earliest_ms()
        raise Unrestorable(
            f"the archive has no base of group {gid} before that moment"
            + (f": it begins at {times.shown(earliest_ms)}" if earliest_ms else "")
        )

    def find_entry(self, gid: int, index: int) -> tuple[Header, Entry]:
        """Return an entry with its object, from the newest history that has it."""
        for found in self.entries_at(gid, index):
            return found
        raise Unrestorable(
            f"the archive has no entry {index} of group {gid}: it has expired, or is not archived"
        )

    def entries_at(
        self, gid: int, index: int, wanted: int | None = None
    ) -> Iterator[tuple[Header, Entry]]:
        """Yield each history's entry of an index with its object, the newest first.

        If a history is `wanted`, it is no error that another history has lost that object.
        """
        last: Header | None = self.newest
        while last is not None and (history := last.track(gid).history):

            def is_reached(header: Header, goal: tuple[int, int] = (history, index)) -> bool:
                track = header.track(gid)
                return (track.history, track.index) >= goal

            if (header := self.first_with(is_reached)) is not None:
                track = header.track(gid)
                if track.history == history and track.index - track.count < index:
                    entries = entries_of(track, self.read(header.sequence).sections()[0][gid])
                    yield header, next(it for it in entries if it.entry_index == index)
                elif wanted in (None, history) and header.sequence > self.first:
                    # This raises Missing if the object before is lost, which may have had the
                    # entry.
                    self.header(header.sequence - 1)
            last = self.header_before(last.track(gid).start)


def _in_gap(gap: Gap, time_ms: int) -> Unrestorable:
    return Unrestorable(
        f"group {gap.gid} has a gap at {times.shown(time_ms)}: the nearest moments are"
        f" {times.shown(gap.before_ms)} and {times.shown(gap.after_ms)}"
    )


def first_needed(header: Header) -> int:
    """Return the sequence of the oldest object that the moments from this header on need."""
    tracks = (it for it in header.tracks if it.history and not it.is_removed)
    needed = [it.base.sequence if it.base else it.start for it in tracks]
    return min(header.users or header.sequence, header.sequence, *needed)


def _ahead(
    read: Callable[[_K], _V], keys: Iterable[_K], size_of: Callable[[_V], int]
) -> Iterator[_V]:
    """Yield the results in order, and read ahead: many small objects, or a few large ones."""

    def start(key: _K, result: Future[_V]) -> None:
        try:
            result.set_result(read(key))
        except Exception as error:
            result.set_exception(error)

    waiting = deque[Future[_V]]()
    window = 1
    for key in keys:
        waiting.append(Future())
        # An executor would keep an interrupted command alive while a read is being retried.
        Thread(target=start, args=(key, waiting[-1]), daemon=True).start()
        while len(waiting) >= window:
            yield (found := waiting.popleft().result())
            fitting = limits.ARCHIVE_OBJECT_BYTES // (size_of(found) + 1)
            window = min(2 + fitting, limits.ARCHIVE_READS_AHEAD)
    yield from (it.result() for it in waiting)
