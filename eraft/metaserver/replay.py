"""Log replay that rebuilds the state of a quarantined metaserver replica.

040397c did not know entries of the first format (see `formats`): it ignored registrations, and gave
the others the rows of its own ones. Its replicas applied such entries after a crash, or if they had
been behind, each from another entry on, so their digests differed and they were quarantined.

The log proves that this was the reason: if some of these entries are misread, applying it gives
exactly the digest that the replica had. The right state is the one with the digests of a majority.
Rows that were damaged, or applied wrongly in another way, have a digest that no such reading
gives.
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

REPLAYS = 64  # of the metaserver's log, to find out why a replica was quarantined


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
        if all(agreed.get(*it) == it.digest for it in digests(last_index, misread)):
            for _ in _apply(rows, initial, entries, last_index, misread):
                pass
            return True
    return False


def _readings(old: Sequence[int], last_index: int) -> Iterator[range]:
    """Yield the entries that may have been misread, the likeliest first: none, or some at the end.

    A replica had applied nearly all before it was stopped. If 040397c was stopped too, before the
    state store had all rows, this version has applied the rest.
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
    """Apply entries and yield the digest after each; old ones in `misread` are misread."""
    state_machine = MetaStateMachine(initial)
    for index in range(rows.applied()[0] + 1, last_index + 1):
        if entries.kind(index) == EntryKind.COMMANDS:
            payload = entries.payload(index)
            wrong = index in misread and _is_first(entries, index)
            state_machine.format_of = (lambda _: formats.CURRENT) if wrong else formats.of
            if not (wrong and isinstance(operations.decode(payload).operation, Register)):
                state_machine.apply(rows, index, entries.term(index), payload, None)
        yield Digest(index, rows.digest)
    rows.set_applied(last_index, entries.term(last_index), 0)
