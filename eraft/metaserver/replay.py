"""Log replay that rebuilds the state of a quarantined metaserver replica.

This repairs the effect of one bug. The second release (040397c) *misread* the entries that the
first release had logged (see `formats.py`): it ignored their registrations, and wrote the rows of
the other entries in its own format. A replica applied such entries after a crash, or if it had been
behind. Each replica began at another entry, so their digests differed, and they were quarantined.

`rebuild` first proves that this bug was the cause. It replays the log with different ranges of
entries misread, until one replay gives exactly the digest that the replica had. No replay explains
rows that were damaged, or applied wrongly in another way. It then looks for the replay that gives
the digests of the majority, and makes that the replica's state.

`node/placement/reinstate.py` is the caller.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import NamedTuple

from eraft._impl import entry_log
from eraft.errors import ProtocolError
from eraft.metaserver import formats, operations
from eraft.metaserver.meta_state_machine import MetaStateMachine
from eraft.metaserver.operations import Register
from eraft.metaserver.table import ConfigTable
from eraft.storage import rows as layout
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from eraft.types import EntryKind

REPLAYS = 64
"""The maximum number of replays of the log in each search. Further ranges are not tried."""


class Digest(NamedTuple):
    """The digest of a state once an entry was applied."""

    entry: int
    digest: int


def rebuild(
    rows: ReplicaRows,
    initial: ConfigTable,
    entries: entry_log.EntryLog,
    last_index: int,
    own: Digest | None,
    agreed: Mapping[int, int],
) -> bool:
    """Apply entries up to `last_index` to `rows`, as the majority did.

    Return False if the quarantine has another reason than the first format.

    Args:
        rows: The starting state: empty, or as of some log entry. It stays unchanged if the
            answer is False.
        initial: Version 0 of the table.
        entries: The log with all entries since then.
        last_index: The last entry to be applied; it is committed.
        own: The digest that caused the quarantine, None if only the others differed.
        agreed: The digests that a majority had, by index.
    """
    first_index = rows.applied()[0] + 1
    old = [it for it in range(first_index, last_index + 1) if _is_first(entries, it)]
    if not old:
        return False
    before: dict[bytes, bytes | None] = dict(rows.scan(*layout.generation_range(rows.generation)))

    def digests(up_to: int, misread: range) -> Iterator[Digest]:
        store = MemoryStore()
        store.write(before)
        attempt = ReplicaRows(store, rows.generation)
        return _apply(attempt, initial, entries, up_to, misread)

    if own is not None and not any(
        own in digests(own.entry, misread) for misread in _readings(old, own.entry)
    ):
        return False
    for misread in _readings(old, last_index):
        found = digests(last_index, misread)
        # An entry for which the majority has no digest counts as equal.
        if all(agreed.get(entry, digest) == digest for entry, digest in found):
            # The trials ran on copies. Run the one that fits on the real rows.
            for _ in _apply(rows, initial, entries, last_index, misread):
                pass
            return True
    return False


def _readings(old: Sequence[int], last_index: int) -> Iterator[range]:
    """Yield the ranges of entries that may have been misread, the likeliest first.

    The empty range comes first. Then come ranges that reach to the end of the log, the shortest
    first, because a replica had usually applied nearly all entries before its upgrade. The last
    ranges end earlier. They are for a replica that was stopped again before its state store had all
    rows, so that a later release has applied the rest correctly.
    """
    known = [it for it in reversed(old) if it <= last_index]
    tails = [range(start, last_index + 1) for start in known]
    parts = (range(start, end) for start in known for end in known if start < end)
    yield from islice(chain([range(0)], tails[: REPLAYS // 2], parts), REPLAYS)


def _is_first(entries: entry_log.EntryLog, index: int) -> bool:
    """Whether an entry is a request of the first format."""
    if entries.kind(index) != EntryKind.COMMANDS:
        return False
    try:
        return formats.of(operations.decode(entries.payload(index))) is formats.FIRST
    except ProtocolError:
        return False


def _apply(
    rows: ReplicaRows,
    initial: ConfigTable,
    entries: entry_log.EntryLog,
    last_index: int,
    misread: range,
) -> Iterator[Digest]:
    """Apply entries, and yield the digest after each. Misread first-format entries in `misread`."""
    state_machine = MetaStateMachine(initial)
    for index in range(rows.applied()[0] + 1, last_index + 1):
        if entries.kind(index) == EntryKind.COMMANDS:
            payload = entries.payload(index)
            wrong = index in misread and _is_first(entries, index)
            state_machine.format_of = (lambda _: formats.CURRENT) if wrong else formats.of
            # A misread registration was ignored.
            if not (wrong and isinstance(operations.decode(payload).operation, Register)):
                state_machine.apply(rows, index, entries.term(index), payload, None)
        yield Digest(index, rows.digest)
    rows.set_applied(last_index, entries.term(last_index), 0)
