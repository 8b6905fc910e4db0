"""Which buckets a group serves after it has lost the end of its log."""

import pytest

from eraft._impl import resp
from eraft.metaserver.parts import Move
from eraft.shardkv.moves.bucket_recovery import Part, Span, recovered, spans
from eraft.shardkv.ownership import Run, State
from eraft.types import BUCKETS
from tests.shardkv.group import Group as DataGroup
from tests.shardkv.mover import DST, FIRST, KEYS, LAST, OTHER, SRC, Mover, rows_of
from tests.shardkv.recovering import VERSION, recover, table


def test_the_table_says_what_a_group_has_to_do_with_each_bucket() -> None:
    moves = Move(41, 0, 9, 1, 2, True), Move(42, 150, 160, 2, 1, True), Move(43, 170, 180, 2, 3)
    found = spans(table({1: (0, 99), 2: (100, 199)}, *moves), 1)
    assert found == [
        Span(0, 9, Part.SOURCE, 41, 2),
        Span(10, 99, Part.OWNER),
        Span(100, 149, Part.NONE),
        Span(150, 160, Part.TARGET, 42, 2),
        Span(161, BUCKETS - 1, Part.NONE),
    ]


@pytest.mark.parametrize("state", State)
@pytest.mark.parametrize("epoch", [3, 41])
def test_a_recovered_group_serves_only_what_no_other_group_can_serve(
    state: State, epoch: int
) -> None:
    """The oldest rule of moves: a bucket has one server, whatever was lost."""
    run = Run(0, 9, state, epoch, 2)

    def becomes(part: Part) -> Run:
        moving = (41, 2) if part in (Part.SOURCE, Part.TARGET) else (0, 0)
        return recovered(run, Span(0, 9, part, *moving), VERSION)

    assert becomes(Part.OWNER) == Run(0, 9, State.OWNED, VERSION)
    assert becomes(Part.NONE) == Run(0, 9, State.GONE, VERSION)
    known = epoch == 41
    stays = known and state != State.EXPORTING
    assert becomes(Part.SOURCE) == (run if stays else Run(0, 9, State.FROZEN, 41, 2))
    stays = known and state == State.OWNED
    assert becomes(Part.TARGET) == (run if stays else Run(0, 9, State.GONE, 41, 2))


@pytest.fixture
def mover() -> Mover:
    source, target = DataGroup(), DataGroup(own=None)
    for key in (*KEYS, OTHER):
        source.execute("SET", key, "value")
    return Mover(41, FIRST, LAST, source, target)


def test_a_source_keeps_its_keys_frozen_until_the_target_gives_up(mover: Mover) -> None:
    source = mover.source
    move = Move(41, FIRST, LAST, SRC, DST, True)
    recover(source, table({SRC: (0, BUCKETS - 1)}, move), SRC)
    assert not source.state_machine.ownership.served[FIRST]
    assert source.execute("GET", OTHER) == b"value"
    assert mover.resume(cancelled=False) != resp.OK
    assert mover.cancel() == resp.OK
    assert mover.resume(cancelled=True) == resp.OK
    assert [source.execute("GET", key) for key in KEYS] == [b"value"] * len(KEYS)


def test_a_source_takes_back_buckets_that_the_target_had_and_has_lost(mover: Mover) -> None:
    source, target = mover.source, mover.target
    mover.begin()
    mover.freeze()
    mover.copy(limit_rows=1000)
    assert mover.activate() == mover.release() == resp.OK
    left = DataGroup(own=None)
    mover.target = left
    move = Move(41, FIRST, LAST, SRC, DST, True)
    recover(left, table({SRC: (0, BUCKETS - 1)}, move), DST)
    assert mover.cancel() == resp.OK
    assert mover.resume(cancelled=False) != resp.OK
    assert mover.resume(cancelled=True) == resp.OK
    assert source.execute("GET", KEYS[0]) is None
    assert source.execute("SET", KEYS[0], "new") == resp.OK
    assert target.state_machine.ownership.served[FIRST]  # those replicas are lost


def test_a_target_that_the_table_names_as_owner_keeps_what_it_has_copied(mover: Mover) -> None:
    mover.begin()
    mover.pull(limit_rows=len(KEYS) // 2)
    target = mover.target
    recover(target, table({DST: (FIRST, LAST)}), DST)
    found = [target.execute("GET", key) for key in KEYS]
    assert 0 < found.count(b"value") < len(KEYS)
    assert target.state_machine.ownership.served_runs == [(FIRST, LAST)]
    assert not target.state_machine.imports


def test_buckets_that_have_gone_leave_nothing_behind(mover: Mover) -> None:
    source = mover.source
    mover.begin()
    source.execute("SET", KEYS[0], "marked")
    source.rows.write()
    recover(source, table({DST: (0, BUCKETS - 1)}), SRC)
    assert source.state_machine.ownership.served_runs == []
    assert rows_of(source, 3, 5) == []


def test_malformed_arguments_change_nothing() -> None:
    group = DataGroup()
    for words in ([], [b"5"], [b"5", b"0", b"9"], [b"5", b"9", b"0", b"1", b"0", b"0"]):
        assert isinstance(group.entry([b"_RECOVER", *words])[0], resp.ReplyError)
    assert group.state_machine.ownership.served_runs == [(0, BUCKETS - 1)]
