"""Ownership, runs of fast-path SETs, flushing, and commands that are not executed."""

from pathlib import Path

import pytest

from eraft import limits
from eraft._impl import hashing, resp
from eraft._impl import row_codec as codec
from eraft.errors import ProtocolError
from eraft.shardkv import replay
from eraft.shardkv.moves.bucket_transfer import FROZEN
from eraft.shardkv.ownership import SERVED, Run
from eraft.shardkv.row_checks import check_row
from eraft.shardkv.shard_state_machine import NotOwned, ShardStateMachine, State
from eraft.storage import rows as layout
from eraft.storage.replica_rows import RocksStore
from eraft.types import BUCKETS
from tests.shardkv.group import START_MS, Group, encode

FOO = hashing.bucket_of(b"foo")  # 12182
BAR = hashing.bucket_of(b"bar")  # 5061


def own(*bounds: int, epoch: int = 1) -> list[bytes]:
    return [b"_OWN", *(b"%d" % number for number in (epoch, *bounds))]


def without_position(group: Group) -> dict[bytes, bytes]:
    return {key: row for key, row in group.dump().items() if key != b"\x01applied"}


def test_buckets_are_owned_once() -> None:
    group = Group(own=None)
    state_machine = group.state_machine
    assert (state_machine.ownership.served_runs, state_machine.ownership.version) == ([], 0)
    assert group.entry(own(0, 0, 10, 12)) == [resp.OK]
    served = state_machine.ownership.served
    assert [bucket for bucket in range(BUCKETS) if served[bucket]] == [0, 10, 11, 12]
    assert state_machine.ownership.version > 0
    assert state_machine.ownership.served_runs == [(0, 0), (10, 12)]
    owned, never_owned = b"\x01" + (1).to_bytes(8, "big") + bytes(4), bytes(13)
    rows = {key: row for key, row in group.dump().items() if key[0] == layout.BUCKET}
    expected = {0: owned, 1: never_owned, 10: owned, 13: never_owned}
    assert rows == {layout.bucket_key(0, bucket)[4:]: row for bucket, row in expected.items()}


def test_buckets_are_as_their_rows_say() -> None:
    group = Group(own=own(0, 0, 10, 12))
    assert group.entry(own(1, 4, 13, 20, BUCKETS - 1, BUCKETS - 1)) == [resp.OK]
    expected = [(0, 4), (10, 20), (BUCKETS - 1, BUCKETS - 1)]
    assert group.state_machine.ownership.served_runs == expected
    assert group.entry(own(5, 9)) == [resp.OK]
    assert group.state_machine.ownership.served_runs == [(0, 20), expected[2]]
    assert ShardStateMachine(group.rows).ownership.runs == group.state_machine.ownership.runs


@pytest.mark.parametrize(
    "args",
    [
        own(0, 5),
        own(6, 7, 4, 5),
        own(6, 7, epoch=2),
        own(6, 7, epoch=0),
        own(7, 6),
        own(0),
        own(6, 7, 8),
        own(6, BUCKETS),
        own(-1, 0),
        [b"_OWN"],
        [b"_OWN", b"1", b"x", b"9"],
        [b"_OWN", b"x", b"6", b"7"],
    ],
)
def test_a_refused_own_records_nothing(args: list[bytes]) -> None:
    group = Group(own=own(5, 5))
    ownership = group.state_machine.ownership
    before = without_position(group), ownership.version
    assert isinstance(group.entry(args)[0], resp.ReplyError)
    assert (without_position(group), ownership.version) == before
    assert ownership.served_runs == [(5, 5)]


@pytest.mark.parametrize("state", [state for state in State if state is not State.NONE])
def test_own_only_what_was_never_anything_else(state: State) -> None:
    group = Group(own=None)
    key = layout.bucket_key(group.rows.generation, 9)
    group.rows.put(key, bytes((state,)) + (4).to_bytes(8, "big") + bytes(4))
    group.rows.put(layout.bucket_key(group.rows.generation, 10), bytes(13))
    group.state_machine = ShardStateMachine(group.rows)
    assert group.state_machine.ownership.states[9] == state
    assert isinstance(group.entry(own(8, 10))[0], resp.ReplyError)
    assert group.entry(own(8, 8, 10, 10)) == [resp.OK]


@pytest.mark.parametrize("state", [state for state in State if state not in SERVED])
def test_commands_on_other_buckets_are_not_executed(group: Group, state: State) -> None:
    group.state_machine.ownership.set(Run(FOO, FOO, state))
    before = without_position(group)
    for args in (
        [b"SET", b"foo", b"v"],
        [b"SET", b"foo", b"v", b"NX"],
        [b"INCR", b"foo"],
        [b"MSET", b"foo", b"1", b"{foo}2", b"2"],
        [b"DEL", b"foo"],
    ):
        assert group.entry(args) == [NotOwned(FOO, args)]
        assert group.state_machine.not_owned == NotOwned(FOO, args)
    assert without_position(group) == before
    assert group.entry([b"SET", b"bar", b"v"]) == [resp.OK]
    assert group.state_machine.not_owned is None


def test_a_replay_on_another_bucket_is_rejected_whole_and_leaves_no_checkpoint() -> None:
    group = Group(own=own(BAR, BAR))
    before, key = without_position(group), replay.CHECKPOINTS[0]
    args = [replay.REPLAY, key, b"", b"1", resp.encode_command([b"SET", b"{db0}k", b"v"])]
    assert group.entry(args) == [NotOwned(hashing.bucket_of(key), args)]
    assert without_position(group) == before


def test_ownership_is_validated_command_by_command() -> None:
    group = Group(own=own(BAR, BAR))
    rejected = NotOwned(FOO, [b"SET", b"foo", b"1"])
    replies = group.entry(
        [b"SET", b"bar", b"1"],
        [b"SET", b"foo", b"1"],
        [b"INCR", b"bar"],
        own(FOO, FOO),
        [b"SET", b"foo", b"2"],
        [b"SET", b"bar", b"3"],
        [b"GETSET", b"foo", b"4"],
    )
    assert replies == [resp.OK, rejected, 2, resp.OK, resp.OK, resp.OK, b"2"]
    assert group.state_machine.not_owned == rejected
    assert group.execute("GET", "bar") == b"3"


def test_commands_see_the_effects_of_earlier_ones_in_their_entry(group: Group) -> None:
    assert group.entry(
        [b"SET", b"k", b"1"],
        [b"SET", b"k", b"2"],
        [b"INCR", b"k"],
        [b"SET", b"k", b"9"],
        [b"APPEND", b"k", b"9"],
        [b"DEL", b"k"],
        [b"SETNX", b"k", b"a"],
        [b"FLUSHALL"],
        [b"SETNX", b"k", b"b"],
    ) == [resp.OK, resp.OK, 3, resp.OK, 2, 1, 1, resp.OK, 1]
    assert group.execute("GET", "k") == b"b"


def test_the_version_of_a_row_is_the_index_of_its_last_write(group: Group) -> None:
    row_key = codec.data_key(group.rows.data_prefix, b"k")

    def version() -> int:
        row = group.rows.get(row_key)
        assert row is not None
        return codec.decode_row(row)[0]

    for args in (["SET", "k", "1"], ["INCR", "k"], ["EXPIRE", "k", "9"], ["MSET", "k", "1"]):
        group.execute(*args)
        assert version() == group.index
    group.execute("SETNX", "k", "2")
    assert version() == group.index - 1


def test_flushing_spares_buckets_in_transit(group: Group) -> None:
    group.entry([b"SET", b"foo", b"v", b"EX", b"10"], [b"SET", b"bar", b"v", b"EX", b"10"])
    group.state_machine.ownership.set(Run(FOO, FOO, State.FROZEN))
    assert group.entry([b"FLUSHALL"]) == [FROZEN]
    group.state_machine.ownership.set(Run(FOO, FOO, State.IMPORTING))
    assert group.entry([b"FLUSHALL"]) == [resp.OK]
    kinds = [key[0] for key in group.dump()]
    assert (kinds.count(layout.DATA), kinds.count(layout.EXPIRY)) == (1, 2)
    group.state_machine.ownership.set(Run(FOO, FOO, State.OWNED))
    assert group.execute("GET", "foo") == b"v"
    assert group.entry([b"FLUSHALL"]) == [resp.OK]
    kinds = [key[0] for key in group.dump()]
    assert (kinds.count(layout.DATA), kinds.count(layout.EXPIRY)) == (0, 0)
    assert group.state_machine.ownership.served_runs == [(0, BUCKETS - 1)]


def test_flushing_reaches_what_is_written_already(group: Group) -> None:
    group.execute("SET", "old", "v")
    group.rows.write()
    group.execute("SET", "new", "v")
    group.execute("FLUSHALL")
    assert group.execute("DBSIZE") == 0
    group.rows.write()
    assert group.execute("DBSIZE") == 0


@pytest.mark.slow
def test_the_largest_value(group: Group) -> None:
    limit = limits.VALUE_SIZE_BYTES
    too_large = resp.ReplyError(b"REFUSED string exceeds maximum allowed size (proto-max-bulk-len)")
    largest = bytes(limits.LARGEST_VALUE_BYTES)
    assert group.execute("SET", "k", largest) == resp.OK
    assert group.execute("SET", "k", bytes(limit)) == resp.OK
    for args in (
        ["SET", "k", largest + b"x"],
        ["APPEND", "k", "x"],
        ["SETRANGE", "k", limit, "x"],
        ["SETRANGE", "none", limit, "x"],
        ["SETRANGE", "k", 2**63 - 1, "x"],
        ["SET", "k", "v", "IFEQ", largest + b"x"],
    ):
        assert group.execute(*args) == too_large
        assert isinstance(group.execute(*args), resp.ReplyError)
    assert group.execute("SETRANGE", "k", limit - 1, "x") == limit
    assert group.execute("STRLEN", "none") == 0


def test_the_reply_to_mget_is_bounded(group: Group) -> None:
    count = limits.REPLY_SIZE_BYTES // limits.VALUE_SIZE_BYTES
    group.execute("SET", "k", bytes(limits.VALUE_SIZE_BYTES))
    assert len(group.execute("MGET", *["k"] * count)) == count
    assert isinstance(group.execute("MGET", *["k"] * (count + 1)), resp.ReplyError)


@pytest.mark.slow
def test_the_replies_to_the_writes_of_an_entry_are_bounded(group: Group) -> None:
    group.configure()
    count = limits.ENTRY_REPLY_BYTES // limits.VALUE_SIZE_BYTES
    group.execute("SET", "k", bytes(limits.VALUE_SIZE_BYTES))
    replies = group.entry(*[[b"GETEX", b"k"]] * (count + 1))
    assert [isinstance(reply, resp.ReplyError) for reply in replies] == [False] * count + [True]


@pytest.mark.slow
def test_of_values_that_do_not_fit_into_a_reply_mget_reads_few(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "REPLY_SIZE_BYTES", 4 * limits.MIB)
    store = RocksStore(str(tmp_path / "state"))
    group = Group(store)
    keys = [f"{{k}}{number}" for number in range(20)]
    for key in keys:
        group.execute("SET", key, bytes(limits.MIB + 1))
    group.rows.write()
    before_bytes = group.rows.work_bytes
    assert isinstance(group.execute("MGET", *keys), resp.ReplyError)
    assert group.rows.work_bytes - before_bytes < 2 * limits.REPLY_SIZE_BYTES
    store.close()


@pytest.mark.slow
def test_a_command_on_many_large_values_is_done_in_several_turns(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Even if it only needs to know that the keys exist."""
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 2 * limits.MIB)
    path = str(tmp_path / "state")
    keys = [b"{k}%d" % number for number in range(20)]
    store = RocksStore(path)
    group = Group(store)
    group.entry(*([b"SET", key, bytes(limits.MIB)] for key in keys))
    group.rows.write()
    store.close()
    store = RocksStore(path)  # which knows no sizes yet
    group = Group(store, own=None)
    commands = [b"SET", b"{k}", b"v"], [b"DEL", *keys[:9]], [b"DEL", *keys[9:], b"{k}"]
    group.state_machine.begin(2, encode(START_MS, *commands))
    replies: list[object] = []
    done = False
    while not done:
        before_bytes = group.rows.work_bytes
        done = group.state_machine.execute(replies, 4 * limits.MIB)
        assert group.rows.work_bytes - before_bytes < 6 * limits.MIB
    assert replies == [resp.OK, 9, 12]
    store.close()


def test_a_command_on_a_large_row_gets_its_turn_although_others_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "eraft.storage.replica_rows.LARGE_ROWS", 0
    )  # so compiled code does not know which are large
    store = RocksStore(str(tmp_path / "state"))
    group = Group(store)
    for key in ("k", "other"):
        group.execute("SET", key, bytes(limits.CACHED_ROW_BYTES))
    group.rows.write()
    group.state_machine.begin(9, encode(START_MS, [b"APPEND", b"k", b"x"]))
    for _ in range(2):
        store.get(codec.data_key(group.rows.data_prefix, b"other"))
        done = group.state_machine.execute(None, 1)
    assert done
    store.close()


def test_unknown_commands_in_the_log_are_replies(group: Group) -> None:
    reply, tick = group.entry([b"RENAME", b"a", b"b"], [b"_TICK"])
    assert isinstance(reply, resp.ReplyError)
    assert tick == resp.OK


def test_fast_path_sets_count_in_the_size_of_what_waits() -> None:
    group = Group(own=None)
    before = group.rows.size_hint
    group.state_machine.ownership.set(Run(0, BUCKETS - 1, State.OWNED))
    payload = encode(START_MS, *([b"SET", b"k%d" % n, bytes(100)] for n in range(50)))
    group.state_machine.apply(group.rows, 1, 1, payload, None)
    assert group.rows.size_hint - before >= 50 * 100


@pytest.mark.parametrize(
    ("key", "row", "why"),
    [
        (b"\x02\x40\x00", b"\x01" + bytes(12), "no data group has a row"),
        (b"\x02\x00", b"\x01" + bytes(12), "no data group has a row"),
        (b"\x02\x00\x00", b"\x01", "no data group has a row"),
        (b"\x02\x00\x00", b"\x09" + bytes(12), "no data group has a row"),
        (b"\x03\x00\x00\x01\x02\x03", bytes(17), "no data group has a row"),
        (b"\x03\xff\x00\x01\x02\x03\x04k", bytes(17), "no data group has a row"),
        (b"\x03\x00\x00\x01\x02\x03\x04k", bytes(16), "a row has at least"),
        (b"\x03\x00\x00\x01\x02\x03\x04k", b"\x07" + bytes(16), "does not know values of type 7"),
        (b"\x03\x00\x00\x01\x02\x03\x04k", b"\x08" + bytes(16), "this is no string"),
        (b"\x03\x00\x00\x01\x02\x03\x04k", b"\x01" + bytes(16), "this is no hash"),
        (b"\x03\x00\x00\x01\x02\x03\x04k", b"\x0a" + bytes(24), "this is no list"),
        (b"\x04" + bytes(10), bytes(7), "no counter of pages"),
        (b"\x04" + bytes(9), b"\xffvalue", "no page is named"),
        (b"\x06" + bytes(8), b"", "no data group has a row"),
        (b"\x05\x40\x00\x01\x02\x03\x04k", bytes(8), "no data group has a row"),
        (b"\x05\x00\x00\x01\x02\x03\x04k", bytes(7), "no data group has a row"),
        (b"\x01import7", b"{}", "malformed record"),
        (b"\x01import7", b"[", "malformed record"),
        (b"\x01import7", b'{"cursor":"","rows":-1}', "its field rows"),
        (b"\x01import7", b'{"cursor":"","frozen":1}', "its field frozen"),
        (b"\x01export7", b"x", "no data group has a row"),
    ],
)
def test_rows_of_a_snapshot_that_no_state_machine_can_read(
    key: bytes, row: bytes, why: str
) -> None:
    with pytest.raises(ProtocolError, match=why):
        check_row(key, row)


def test_rows_that_a_state_machine_makes_are_readable(group: Group) -> None:
    group.execute("SET", "a", 1)
    group.execute("SET", "b", 2, "EX", 100)
    found = group.dump()
    assert {key[0] for key in found} >= {layout.BUCKET, layout.DATA, layout.EXPIRY}
    for key, row in found.items():
        check_row(key, row)
