"""A range of buckets moves from one group to another while it is written to."""

from collections.abc import Callable
from itertools import count
from pathlib import Path

import pytest

from eraft._impl import hashing, resp
from eraft._shared import pending_replies
from eraft.shardkv import transactions
from eraft.shardkv.moves.bucket_export import Page
from eraft.shardkv.moves.bucket_transfer import ACTIVATED
from eraft.shardkv.ownership import State
from eraft.shardkv.shard_state_machine import NotOwned, ShardStateMachine
from eraft.storage import rows as layout
from eraft.storage.rocks import RocksStore
from eraft.types import BUCKETS
from tests.hot.parsing import command
from tests.shardkv.group import START_MS, Group
from tests.shardkv.mover import FIRST, KEYS, LAST, OTHER, Mover, rows_of


@pytest.fixture
def mover() -> Mover:
    """The source has a value for each of KEYS, and the last ten have a TTL."""
    source, target = Group(), Group(own=None)
    for key in KEYS[:20]:
        source.execute("SET", key, "old")
    for key in KEYS[20:]:
        source.execute("SET", key, "old", "EX", 100)
    source.execute("SET", OTHER, "stays")
    return Mover(5, FIRST, LAST, source, target)


def test_a_move_under_writes(mover: Mover) -> None:
    source, target = mover.source, mover.target
    expected = dict.fromkeys(KEYS, b"old")

    def write(number: int) -> None:
        """Change a row that was copied, one that was not, and delete one."""
        for key in (KEYS[number], KEYS[-number]):
            source.execute("SET", key, f"new{number}")
            expected[key] = b"new%d" % number
        source.execute("DEL", KEYS[10 + number])
        expected.pop(KEYS[10 + number], None)

    mover.begin()
    number = 1
    while not mover.pull(limit_rows=4):
        write(number)
        number += 1
    assert (mover.record.copied, mover.record.passes) == (True, 1)
    write(8)
    mover.copy(limit_rows=2)
    write(9)
    assert source.execute("SET", KEYS[0], "last") == resp.OK
    expected[KEYS[0]] = b"last"
    assert mover.activate() != resp.OK
    assert mover.freeze() == mover.freeze() == resp.OK
    assert isinstance(source.execute("SET", KEYS[0], "late"), NotOwned)
    assert mover.activate() != resp.OK
    mover.copy(limit_rows=2)
    assert isinstance(target.execute("SET", KEYS[0], "early"), NotOwned)
    assert mover.activate() == mover.activate() == resp.OK
    assert mover.release() == mover.release() == resp.OK
    found = {key: target.execute("GET", key) for key in KEYS}
    assert {key: value for key, value in found.items() if value is not None} == expected
    assert target.state_machine.imports == {}
    assert rows_of(source, layout.DIRTY) == []
    assert [key[7:].decode() for key in rows_of(source, layout.DATA)] == [OTHER]
    assert source.state_machine.ownership.served_runs == [(0, FIRST - 1), (LAST + 1, BUCKETS - 1)]
    assert target.state_machine.ownership.served_runs == [(FIRST, LAST)]
    assert source.execute("DBSIZE") == 1
    assert target.execute("DBSIZE") == len(expected)


def test_times_to_live_move_too(mover: Mover) -> None:
    mover.begin()
    mover.copy()
    mover.freeze()
    mover.copy()
    mover.activate()
    assert mover.target.execute("TTL", KEYS[-1]) == 100
    mover.target.wall_ms += 100_000
    assert mover.target.execute("GET", KEYS[-1]) is None
    assert mover.target.expire_due() == 10
    assert mover.target.execute("DBSIZE") == 20


def test_a_key_that_is_due_while_its_bucket_moves_expires_afterwards(mover: Mover) -> None:
    source, target = mover.source, mover.target
    mover.begin()
    mover.copy()
    mover.freeze()
    source.wall_ms += 100_000
    assert source.expire_due() == 0
    expire = [b"_EXPIRE", b"0", *rows_of(source, layout.EXPIRY)[:1], b"%d" % (START_MS + 100_000)]
    expire[2] = expire[2][9:]
    assert source.entry(expire) == [0]  # proposed before the freeze, applied after it
    mover.copy()
    target.wall_ms = source.wall_ms
    assert target.expire_due() == 0
    mover.activate()
    assert target.expire_due() == 10


@pytest.mark.parametrize("passes", [0, 1, 2])
@pytest.mark.parametrize("frozen", [False, True])
def test_cancelling(mover: Mover, passes: int, frozen: bool) -> None:
    source, target = mover.source, mover.target
    mover.begin()
    for _ in range(passes):
        mover.copy()
        source.execute("SET", KEYS[0], "new")
    if frozen:
        mover.freeze()
        mover.copy()
        assert mover.resume(cancelled=False) != resp.OK
        source.wall_ms += 100_000
        assert source.expire_due() == 0
    assert mover.cancel() == mover.cancel() == resp.OK
    assert mover.resume(cancelled=frozen) == mover.resume(cancelled=False) == resp.OK
    assert target.state_machine.imports == {}
    assert target.state_machine.ownership.served_runs == rows_of(target, layout.DATA) == []
    assert source.state_machine.ownership.served_runs == [(0, BUCKETS - 1)]
    assert rows_of(source, layout.DIRTY) == []
    assert source.rows.marked == []
    assert source.execute("GET", KEYS[0]) == (b"new" if passes else b"old")
    assert source.expire_due() == (10 if frozen else 0)
    assert mover.freeze() != resp.OK
    # The next move does not suffer from it.
    again = Mover(9, FIRST, LAST, source, target)
    again.begin()
    again.copy()
    again.freeze()
    again.copy()
    assert again.activate() == again.release() == resp.OK


def test_a_cancellation_after_the_activation_changes_nothing(mover: Mover) -> None:
    mover.begin()
    mover.copy()
    mover.freeze()
    mover.copy()
    mover.activate()
    assert mover.cancel() == ACTIVATED
    assert mover.target.execute("GET", KEYS[0]) == b"old"


def test_a_move_that_was_cancelled_before_it_began_does_not_begin(mover: Mover) -> None:
    assert mover.cancel() == mover.resume(cancelled=False) == resp.OK
    with pytest.raises(AssertionError):
        mover.begin()
    assert mover.source.entry(mover.command("_EXPORT", 2, FIRST, LAST)) != [resp.OK]
    assert mover.source.state_machine.ownership.served_runs == [(0, BUCKETS - 1)]


def test_a_newer_import_gives_the_older_one_up(mover: Mover) -> None:
    mover.begin()
    mover.copy()
    newer = mover.target.entry([b"_IMPORT", b"7", b"3", b"200", b"500"])
    assert newer == [resp.OK]
    assert rows_of(mover.target, layout.DATA) == []
    assert list(mover.target.state_machine.imports) == [7]
    states = [(run.start, run.end, run.state) for run in mover.target.state_machine.ownership.runs]
    assert states[1:3] == [(FIRST, 199, State.GONE), (200, 500, State.IMPORTING)]
    assert mover.target.entry(mover.command("_CANCEL", 1, FIRST, LAST)) != [resp.OK]


def test_a_chunk_counts_once_and_in_its_order(mover: Mover) -> None:
    target = mover.target
    mover.begin()
    first = mover.chunk(mover.read(limit_rows=5))
    assert target.entry(*first) == [resp.OK] * 6
    before = mover.record, rows_of(target, layout.DATA)
    for late in (first, [[*first[0][:2], b"3", *first[0][3:]], *first[1:]]):
        refused, *rejected = target.entry(*late)
        assert isinstance(refused, resp.ReplyError)
        assert all(isinstance(reply, NotOwned) for reply in rejected)
        assert target.state_machine.not_owned is None  # no client sent them
    assert (mover.record, rows_of(target, layout.DATA)) == before
    elsewhere = mover.chunk(mover.read(limit_rows=5))
    replies = target.entry(*elsewhere, [b"SET", OTHER.encode(), b"v"])
    assert replies == [resp.OK] * 6 + [NotOwned(hashing.bucket_of(OTHER.encode()), replies[6].args)]


def test_chunks_of_an_older_page_do_not_follow_those_of_a_newer_one(mover: Mover) -> None:
    """Two leaders of the target may each have asked for the same page."""
    mover.begin()
    found = mover.read(limit_rows=2)
    until = found.cursors[0]
    pages = (
        Page(found.rows[:1], found.cursors[:1], until, last=False),
        Page(found.rows[1:], found.cursors[1:], found.until, last=False),
    )
    _, (head, *rows) = map(mover.chunk, pages)
    mover.source.execute("SET", found.rows[1][0], "new")
    assert mover.target.entry(*mover.chunk(pages[0])) == [resp.OK] * 2
    older = [*head[:2], b"2", until, *head[4:]]
    assert isinstance(mover.target.entry(older, *rows)[0], resp.ReplyError)


def test_each_pass_deletes_the_marks_that_are_of_no_use_any_longer(mover: Mover) -> None:
    mover.begin()
    mover.copy()
    for key in KEYS[:5]:
        mover.source.execute("SET", key, "new")
    mover.copy()
    assert len(rows_of(mover.source, layout.DIRTY)) == 5
    mover.copy()
    assert rows_of(mover.source, layout.DIRTY) == []
    assert mover.record.passes == 3


def test_the_size_of_a_pass_is_that_of_all_its_chunks(mover: Mover) -> None:
    mover.begin()
    mover.copy(limit_rows=4)
    assert mover.record.chunks > 1
    assert mover.record.last_bytes == mover.record.bytes


def test_keys_whose_buckets_begin_to_move_during_a_sweep_still_expire(
    mover: Mover, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.shardkv.moves.sweeping.SWEEP_EXPIRY_ENTRIES", 1)
    source = mover.source
    source.execute("SET", OTHER, "stays", "EX", 100)
    mover.begin()
    mover.freeze()
    mover.release()
    source.state_machine.sweeper.advance()
    later = Mover(9, LAST + 1, BUCKETS - 1, source, mover.target)
    later.begin()
    later.freeze()
    for _ in KEYS:
        source.state_machine.sweeper.advance()
    later.cancel()
    later.resume(cancelled=True)
    source.wall_ms += 100_000
    assert source.expire_due() == 1


@pytest.mark.parametrize("between", ["pages", "passes"])
def test_flushing_during_a_move(mover: Mover, between: str) -> None:
    mover.begin()
    if between == "pages":
        mover.pull(limit_rows=10)
    else:
        mover.copy()
    mover.source.execute("SET", KEYS[1], "doomed")
    mover.source.rows.write()
    mover.source.execute("FLUSHALL")
    mover.source.execute("SET", KEYS[0], "new")
    mover.copy()
    mover.copy()
    mover.freeze()
    mover.copy()
    mover.activate()
    assert mover.target.execute("KEYS", "*") == [KEYS[0].encode()]


def restart(group: Group) -> None:
    group.state_machine = ShardStateMachine(group.rows)


@pytest.mark.parametrize("steps", range(8))
def test_state_machines_made_from_the_rows_go_on(mover: Mover, steps: int) -> None:
    """Both groups' state machines are new after some step."""
    moves: list[Callable[[], object]] = [
        mover.begin,
        lambda: mover.pull(5),
        mover.copy,
        mover.copy,
        mover.freeze,
        mover.copy,
        mover.activate,
        mover.release,
    ]
    for step, move in enumerate(moves):
        move()
        if step == steps:
            for group in (mover.source, mover.target):
                known = group.state_machine
                group.rows.marked = []
                restart(group)
                assert group.state_machine.ownership.runs == known.ownership.runs
                assert group.state_machine.imports == known.imports
        if step < 4:
            mover.source.execute("SET", KEYS[step], "new")
    assert mover.target.execute("MGET", KEYS[2]) == [b"new"]
    assert mover.target.execute("DBSIZE") == len(KEYS)


@pytest.mark.parametrize("during_the_move", [False, True])
def test_a_watched_key_does_not_move(mover: Mover, during_the_move: bool) -> None:
    """The other group's log may have another change at the same index, or none of a new key."""
    key = b"{%b}new" % KEYS[0].encode()
    if during_the_move:
        mover.begin()
    watched = mover.source.state_machine.read([b"WATCH", key], 0, 0, pending_replies.Counts())
    transaction = transactions.command(b"_EXEC", key, command(b"SET", key, b"v"), watched)
    assert mover.source.entry(transaction) == [[resp.OK]]
    assert mover.source.execute("DEL", key) == 1
    if not during_the_move:
        mover.begin()
    mover.copy()
    mover.freeze()
    mover.copy()
    assert mover.activate() == resp.OK
    assert mover.target.entry(transaction) == [resp.NO_ARRAY]


def test_a_page_that_ends_at_a_pause_loses_no_row(tmp_path: Path) -> None:
    store = RocksStore(str(tmp_path))
    store.read_times.clock = count().__next__  # a scan pauses before each row
    mover = Mover(5, FIRST, LAST, Group(store), Group(own=None))
    for key in KEYS:
        mover.source.execute("SET", key, "old")
    mover.begin()
    assert not mover.pull()
    mover.copy()
    assert rows_of(mover.target, layout.DATA) == rows_of(mover.source, layout.DATA)
    store.close()
