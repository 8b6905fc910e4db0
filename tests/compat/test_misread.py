"""040397c misread entries of the first format: which state is right, and why a replica differs."""

import pytest

from eraft._impl import entry_log
from eraft.metaserver import formats
from eraft.metaserver.meta_state_machine import MetaStateMachine
from eraft.metaserver.replay import Digest, rebuild
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import EntryKind
from tests.metaserver.conftest import BOOTSTRAP_TABLE, content, new_rows

from .entries import RELEASES, Entry, read

ENTRIES = read(RELEASES / "b6acc8a.jsonl")["metaserver"][:26]
LAST = len(ENTRIES)
RIGHT = ENTRIES[-1].digest
MISREAD = {1: 1892218756, 4: 3371269842, 14: 1304092816, 17: 3592132938, 24: 3806278169}
"""What 040397c itself made of all entries, if it applied them from this one on."""


def logged(entries: list[Entry]) -> entry_log.EntryLog:
    found = entry_log.EntryLog()
    for entry in entries:
        found.append(1, EntryKind.COMMANDS, entry.commands[0][0])
    return found


def rebuilt(own: int | None, agreed: int | None, entries: list[Entry] = ENTRIES) -> ReplicaRows:
    """The rows of a replica with a digest of its own, if a majority had another one."""
    rows = new_rows()
    of_majority = {} if agreed is None else {LAST: agreed}
    why = None if own is None else Digest(LAST, own)
    assert rebuild(rows, BOOTSTRAP_TABLE, logged(entries), LAST, why, of_majority) == bool(
        rows.rows
    )
    return rows


@pytest.mark.slow
@pytest.mark.parametrize("own", MISREAD.values())
def test_a_replica_that_misread_the_log_gets_the_right_state(own: int) -> None:
    assert rebuilt(own, RIGHT).digest == RIGHT
    assert rebuilt(own, None).digest == RIGHT  # as no digest had a majority


@pytest.mark.slow
def test_a_replica_that_misread_some_entries_in_between_gets_the_right_state() -> None:
    """040397c was killed before the store had the rows of the others."""
    entries, machine, rows = logged(ENTRIES), MetaStateMachine(BOOTSTRAP_TABLE), new_rows()
    for index in range(1, LAST + 1):
        machine.format_of = (lambda _: formats.CURRENT) if 20 <= index < 24 else formats.of
        machine.apply(rows, index, 1, entries.payload(index), None)
    assert rows.digest not in (RIGHT, *MISREAD.values())
    assert rebuilt(rows.digest, RIGHT).digest == RIGHT


@pytest.mark.slow
@pytest.mark.parametrize("agreed", MISREAD.values())
def test_a_right_replica_follows_a_majority_that_misread_the_log(agreed: int) -> None:
    rows = rebuilt(RIGHT, agreed)
    assert rows.digest == agreed
    assert rows.applied() == (LAST, 1, 0)


def test_a_replica_that_was_not_compared_gets_the_state_of_the_others() -> None:
    assert rebuilt(None, MISREAD[24]).digest == MISREAD[24]


@pytest.mark.slow
@pytest.mark.parametrize(("own", "agreed"), [(1, RIGHT), (1, None), (RIGHT, 1), (MISREAD[4], 1)])
def test_a_digest_that_no_reading_explains_is_a_real_divergence(
    own: int, agreed: int | None
) -> None:
    assert content(rebuilt(own, agreed)) == []


def test_without_entries_of_the_first_format_nothing_was_misread() -> None:
    later = read(RELEASES / "040397c.jsonl")["metaserver"][:LAST]
    assert content(rebuilt(later[-1].digest, None, later)) == []


@pytest.mark.slow
@pytest.mark.parametrize("misread", [False, True])
def test_without_the_first_entries_the_rows_have_to_be_right(misread: bool) -> None:
    entries, machine, rows = logged(ENTRIES), MetaStateMachine(BOOTSTRAP_TABLE), new_rows()
    if misread:
        machine.format_of = lambda _: formats.CURRENT
    for index in range(1, 10):
        machine.apply(rows, index, 1, entries.payload(index), None)
    rows.set_applied(9, 1, 0)
    entries.compact(9)
    found = rebuild(rows, BOOTSTRAP_TABLE, entries, LAST, Digest(LAST, MISREAD[14]), {LAST: RIGHT})
    assert found is not misread
    assert rows.applied()[0] == (9 if misread else LAST)
