"""Each page is referred to exactly once, whatever happens to its key, its bucket or its replica."""

import random
from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft._impl import apply, hashing, resp, tree
from eraft._pure.kv import apply as pure
from eraft._shared import pending_replies
from eraft.errors import ProtocolError
from eraft.node.moves.move_target import check_rows
from eraft.shardkv.row_checks import check_row
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.types import pages
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows, RocksStore
from tests.hot.parsing import command
from tests.shardkv.group import WHOLE_SPACE, Group, encode, finish
from tests.shardkv.mover import FIRST, KEYS, LAST, Mover, rows_of
from tests.shardkv.recovering import recover, table
from tests.shardkv.replicated import Replicated
from tests.shardkv.types.trees import check_trees, make_tiny

KEY, OTHER = KEYS[0], f"{{{KEYS[0]}}}other"
ELEMENTS = [b"%d" % number * (1 + number % 3 * 20) for number in range(60)]
"""Some are long values."""


@pytest.fixture(autouse=True)
def tiny(monkeypatch: pytest.MonkeyPatch) -> None:
    make_tiny(monkeypatch)


@pytest.fixture(params=["chosen", "pure"])
def filled(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Group:
    """A group with a list of several levels, for compiled handlers and for declared functions."""
    if request.param == "pure":
        monkeypatch.setattr(apply, "apply_fast_path", pure.apply_fast_path)
    group = Group()
    group.execute("RPUSH", KEY, *ELEMENTS)
    return group


def only_counter_is_left(group: Group) -> bool:
    check_trees(group.dump())
    group.sweep()
    check_trees(group.dump())
    return len(rows_of(group, *pages.KINDS)) == 1


def restart(group: Group, *, load: bool = True) -> None:
    group.rows.write()
    group.rows = ReplicaRows(group.rows.store, group.rows.generation)
    with pytest.MonkeyPatch.context() as patch:
        if not load:
            patch.setattr(ReplicaRows, "load_keys", lambda *_: None)
        group.state_machine = ShardStateMachine(group.rows)


REPLACING = [
    ("DEL", KEY),
    ("UNLINK", OTHER, KEY),
    ("SET", KEY, "v"),
    ("SET", KEY, "v", "PX", 5000),
    ("SET", KEY, "v", "PXAT", 5),
    ("MSET", OTHER, "v", KEY, "v"),
    ("PEXPIRE", KEY, 0),
    ("LTRIM", KEY, 1, 0),
    ("LPOP", KEY, 100),
    ("SINTERSTORE", KEY, OTHER),
    ("BITOP", "NOT", KEY, OTHER),
]


@pytest.mark.slow
@pytest.mark.parametrize("args", REPLACING, ids=lambda args: args[0])
@pytest.mark.parametrize("index", ["filled", "loaded", "empty"])
def test_the_pages_of_a_key_go_with_it(filled: Group, args: tuple[Any, ...], index: str) -> None:
    if index != "filled":
        restart(filled, load=index == "loaded")
    assert not isinstance(filled.execute(*args), resp.ReplyError)
    assert only_counter_is_left(filled)


@pytest.mark.parametrize("then", [(), ("SET", KEY, "v", "NX"), ("SADD", KEY, "new")])
def test_so_do_those_of_an_expired_key(filled: Group, then: tuple[Any, ...]) -> None:
    filled.execute("PEXPIRE", KEY, 5)
    assert filled.execute("LRANGE", KEY, 0, -1) == ELEMENTS
    filled.wall_ms += 2000
    if then:
        assert filled.execute(*then) in (resp.OK, 1)
        assert filled.execute("PTTL", KEY) == -1
    filled.expire_due()
    assert only_counter_is_left(filled)


def test_a_deletion_changes_three_rows_whatever_the_size(filled: Group) -> None:
    filled.rows.write()
    filled.execute("DEL", KEY)
    kinds = sorted(key[4] for key in filled.rows.rows)
    assert kinds == [layout.META, layout.DATA, layout.PAGE, layout.GARBAGE]


def test_a_renamed_key_keeps_its_pages_and_a_copy_gets_its_own(filled: Group) -> None:
    filled.execute("SADD", OTHER, *ELEMENTS)
    assert filled.execute("RENAME", KEY, OTHER) == resp.OK
    assert filled.execute("COPY", OTHER, KEY) == filled.execute("COPY", OTHER, KEY, "REPLACE") == 1
    filled.execute("DEL", OTHER)
    assert not only_counter_is_left(filled)
    assert filled.execute("LRANGE", KEY, 0, -1) == ELEMENTS


def test_flushall_deletes_pages_and_garbage(filled: Group) -> None:
    filled.execute("LTRIM", KEY, 0, 20)
    assert rows_of(filled, layout.GARBAGE)
    filled.execute("FLUSHALL")
    assert not rows_of(filled, *pages.KINDS)


def test_a_sweep_deletes_few_rows_and_may_come_twice(filled: Group) -> None:
    filled.execute("DEL", KEY)
    while due := filled.state_machine.garbage.due(1):
        before = len(filled.dump())
        filled.entry(*due, *due)
        check_trees(filled.dump())
        assert before - len(filled.dump()) < 20
    assert only_counter_is_left(filled)


def test_sweeps_keep_up_with_new_pages(filled: Group) -> None:
    garbage = filled.state_machine.garbage
    garbage.tick()
    assert not garbage.allowance
    filled.execute("DEL", KEY)
    garbage.tick()
    assert garbage.take()
    garbage.tick()
    assert garbage.allowance == limits.SWEPT_ROWS
    before = len(rows_of(filled, layout.PAGE))
    filled.execute("RPUSH", KEY, *ELEMENTS * 10)
    garbage.tick()
    assert garbage.allowance == limits.SWEPT_ROWS + 2 * (len(rows_of(filled, layout.PAGE)) - before)
    assert garbage.pending
    filled.sweep()
    assert not garbage.pending


def test_a_command_that_fails_has_changed_nothing(
    filled: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    filled.execute("SADD", OTHER, *ELEMENTS)
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 500)
    filled.configure(500)
    digest = filled.rows.digest
    for args, text in (
        (("LPOP", KEY, 50), b"the reply exceeds"),
        (("SUNIONSTORE", KEY, OTHER), b"command_memory_bytes"),
        (("COPY", KEY, OTHER, "REPLACE"), b"command_memory_bytes"),
        (("RPOPLPUSH", KEY, OTHER), b"WRONGTYPE"),
    ):
        assert text in filled.execute(*args)
    assert filled.rows.digest == digest


# Moves


@pytest.mark.slow
def test_a_move_takes_pages_and_garbage_along_while_they_change(filled: Group) -> None:
    source, target, rng = filled, Group(own=None), random.Random(1)
    mover = Mover(5, FIRST, LAST, source, target)
    mover.begin()
    writes = [
        ("RPUSH", KEY, *ELEMENTS),
        ("LTRIM", KEY, 30, -1),
        ("LPOP", KEY),
        ("COPY", KEY, OTHER, "REPLACE"),
        ("SET", OTHER, "v"),
        ("RENAME", OTHER, KEYS[0] + "{"),
        ("DEL", OTHER),
    ]
    for step in range(60):
        mover.pull(limit_rows=20)
        source.execute(*(["FLUSHALL"] if step == 20 else rng.choice(writes)))
        source.entry(*source.state_machine.garbage.due(1))
    source.execute("LTRIM", KEY, 9, -1)
    mover.copy()
    mover.freeze()
    assert source.sweep() == 0, "the garbage of frozen buckets stays as it is"
    mover.copy()
    assert mover.activate() == resp.OK
    kinds = (layout.PAGE, layout.GARBAGE)
    moved = {key: row for key, row in source.dump().items() if key[0] in kinds}
    assert moved == {key: row for key, row in target.dump().items() if key[0] in kinds}
    assert target.sweep()
    target.execute("RPUSH", KEY, *ELEMENTS)
    check_trees(target.dump())
    assert mover.release() == resp.OK
    assert not rows_of(source, *kinds, *(layout.DIRTY_MARKS[kind] for kind in kinds))


def test_compiled_code_copies_pages_as_python_does(
    filled: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    found, targets = [], [Group(own=None), Group(own=None)]
    movers = [Mover(5, FIRST, LAST, filled, target) for target in targets]
    for mover in movers:
        mover.begin()
    implementations = (apply.apply_fast_path, pure.apply_fast_path)
    for target, mover, implementation in zip(targets, movers, implementations, strict=True):
        monkeypatch.setattr(apply, "apply_fast_path", implementation)
        mover.copy()
        foreign = pages.copy_command(layout.PAGE, FIRST.to_bytes(2, "big") + b"\1" * 8, b"x")
        target.entry([b"_CHUNK", b"refused"], foreign)
        found.append((target.rows.digest, target.dump()))
    assert found[0] == found[1]


def test_a_group_that_is_recovered_with_half_a_bucket_loses_only_those_keys(filled: Group) -> None:
    filled.execute("RPUSH", OTHER, "small")
    target = Group(own=None)
    mover = Mover(5, FIRST, LAST, filled, target)
    mover.begin()
    mover.pull(limit_rows=2)
    recover(target, table({2: (FIRST, LAST)}), 2)
    third = f"{{{KEY}}}third"
    target.execute("RPUSH", third, *ELEMENTS[::-1])
    for args in (("LRANGE", KEY, 0, -1), ("LPOP", KEY), ("RPUSH", KEY, "v")):
        assert b"has lost elements" in target.execute(*args)
    assert target.execute("DEL", KEY) == 1
    target.sweep()
    check_trees(target.dump())
    assert target.execute("LRANGE", OTHER, 0, -1) == [b"small"]
    assert target.execute("LRANGE", third, 0, -1) == ELEMENTS[::-1]


NAME = hashing.bucket_of(KEY.encode()).to_bytes(2, "big") + (7).to_bytes(8, "big")
CHILD = tree.CHILD.pack(1, 1)


@pytest.mark.parametrize(
    ("row", "why"),
    [
        (b"\0\0", "cut off"),
        (b"\0\0\1\0\1\0\1a", "does not have 1 items"),
        (tree.encode_page(0, []) + b"more", "does not have 0 items"),
        (tree.encode_page(0, [tree.Item(b"b", b""), tree.Item(b"a", b"")]), "out of order"),
        (tree.encode_page(0, [tree.Item(b"a", b"short", True)]), "wrong size"),
        (tree.encode_page(1, [tree.Item(b"a", CHILD)]), "no first child"),
        (tree.encode_page(1, []), "no first child"),
    ],
)
def test_a_malformed_page_of_another_node_is_refused(row: bytes, why: str) -> None:
    with pytest.raises(ProtocolError, match=why):
        check_row(bytes((layout.PAGE,)) + NAME, row)
    with pytest.raises(ProtocolError, match=why):
        check_rows(command(*pages.copy_command(layout.GARBAGE, NAME, row)), FIRST, LAST)


def test_no_client_can_bring_a_root(filled: Group) -> None:
    (root,) = (row for key, row in filled.dump().items() if key[0] == layout.DATA)
    assert b"takes no collections" in filled.execute("ERAFT.RESTORE", OTHER, root)


# Commands of several turns


def test_a_long_command_makes_the_same_rows_also_after_a_crash_in_any_turn(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    group = Replicated(WHOLE_SPACE)
    group.entry([b"SADD", b"{k}a", *ELEMENTS])
    group.entry([b"SUNIONSTORE", b"{k}b", b"{k}a"], [b"COPY", b"{k}b", b"{k}c"])
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 40 * limits.ELEMENT_WORK_BYTES)
    other = group.replicas[1]
    for turns in range(1, 200, 7):
        other.catch_up(2)
        other.rows.write()
        other.store.flush()
        other.state_machine.begin(3, group.log[2])
        if any(other.state_machine.execute(None, 1) for _ in range(turns)):
            break
        other.crash(turns)
    assert other.rows.digest == group.led.rows.digest
    everything = layout.kind_range(1, layout.DATA)[0], layout.generation_range(1)[1]
    assert dict(other.rows.scan(*everything)) == dict(group.led.rows.scan(*everything))


def test_a_transaction_with_a_long_command_is_torn_until_its_end(
    filled: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 10 * limits.ELEMENT_WORK_BYTES)
    key, other = KEY.encode(), OTHER.encode()
    inner = [(b"INCR", other), (b"LPOP", key, b"50"), (b"INCR", other), (b"LLEN", key)]
    transaction = [b"_EXEC", key, b"", b"".join(command(*args) for args in inner)]
    machine, replies, torn = filled.state_machine, list[Any](), []
    machine.begin(9, encode(filled.wall_ms, transaction, [b"INCR", other]))
    while not machine.execute(replies, limits.APPLY_WORK_BYTES):
        torn.append(filled.rows.torn or bool(replies))
    assert len(torn) > 3
    assert all(torn)
    assert not filled.rows.torn
    assert replies == [[1, ELEMENTS[:50], 2, 10], 3]


@pytest.mark.parametrize("on_disk", [False, True])
def test_a_long_read_shows_one_moment(
    on_disk: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = Group(RocksStore(str(tmp_path / "rocks")) if on_disk else None)
    group.execute("RPUSH", KEY, *ELEMENTS)
    group.rows.write()
    group.execute("LSET", KEY, 40, "unwritten")
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 1)
    inner = command(b"LRANGE", KEY.encode(), b"0", b"-1") + command(b"EXISTS", OTHER.encode())
    args = [b"_EXEC_RO", KEY.encode(), b"", inner]
    slices = group.state_machine.read_in_slices(args, 0, pending_replies.Counts())
    for args in (("LSET", KEY, 50, "later"), ("SET", OTHER, "v"), ("LPOP", KEY, 99), ("FLUSHALL",)):
        next(slices)
        group.execute(*args)
        group.rows.write()
    assert finish(slices) == [[*ELEMENTS[:40], b"unwritten", *ELEMENTS[41:]], 0]
    group.rows.store.close()


@pytest.mark.slow
def test_a_transaction_of_many_small_changes_takes_several_turns(filled: Group) -> None:
    pushes = command(b"RPUSH", KEY.encode(), bytes(10_000)) + command(b"LPOP", KEY.encode())
    count = 2 * limits.APPLY_WORK_BYTES // 10_000
    machine, replies = filled.state_machine, list[Any]()
    machine.begin(9, encode(filled.wall_ms, [b"_EXEC", KEY.encode(), b"", pushes * count]))
    assert not machine.execute(replies, limits.APPLY_WORK_BYTES)
    while not machine.execute(replies, limits.APPLY_WORK_BYTES):
        pass
    assert replies[0][::2] == [len(ELEMENTS) + 1] * count


@pytest.mark.slow
def test_the_elements_in_the_replies_to_an_entry_have_a_limit() -> None:
    group = Group()
    group.execute("RPUSH", OTHER, bytes(limits.MIB))
    count = limits.ENTRY_REPLY_BYTES // limits.MIB
    key = OTHER.encode()
    inner = command(b"LRANGE", key, b"0", b"-1") + command(b"LINDEX", key, b"1")
    replies = group.entry(*[[b"_EXEC", key, b"", inner]] * count)
    assert replies[0] == [[bytes(limits.MIB)], None]
    assert replies[-1][0][:8] == b"EXECUTED"
    assert replies[-1][1] is None
