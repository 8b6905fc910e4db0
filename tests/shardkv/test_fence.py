"""The fence of a database that is being restored, as the log executes it."""

from eraft._impl import reply_codec, resp
from eraft.databases import BUCKET_OF
from eraft.shardkv import batches, fence, replay, transactions
from eraft.shardkv.shard_state_machine import ShardStateMachine
from tests.shardkv.group import Group

LOADING = fence.LOADING


def encoded(*commands: str) -> bytes:
    return b"".join(resp.encode_command(it.encode().split()) for it in commands)


def restore(expected: bytes, wanted: bytes, *commands: str) -> list[bytes]:
    return [replay.REPLAY, fence.KEYS[3], expected, wanted, encoded(*commands)]


def batch(number: int, *commands: str, replies: bytes = b"") -> list[bytes]:
    return [batches.BATCH, b"{db3}", batches.ID.pack(1, 1, number), replies, encoded(*commands)]


def fenced() -> Group:
    group = Group()
    group.configure()
    assert group.entry(restore(b"", b"one", "RPUSH {db3}q a")) == [[b"one", 1, None, b"3:1"]]
    return group


def test_commands_behind_the_fence_in_its_own_entry_have_no_effect() -> None:
    group = Group()
    first, _, late, direct, watched, other, everything = group.entry(
        batch(1, "SET {db3}k 1"),
        restore(b"", b"one", "RPUSH {db3}q a"),
        batch(2, "FLUSHDB", "RPOP {db3}q", "GET {db3}k", "_PUBLISH {db3} channel text 0"),
        [b"RPOP", b"{db3}q"],
        [transactions.EXEC, b"{db3}q", b"", encoded("RPOP {db3}q")],
        [b"SET", b"{db4}k", b"1"],
        [b"FLUSHALL"],
    )
    assert reply_codec.decode(first) == [other] == [resp.OK]
    assert reply_codec.decode(late) == [LOADING, LOADING, LOADING, 0]
    assert direct == watched == everything == LOADING
    assert group.state_machine.not_owned is None
    assert group.entry(restore(b"one", b"open 1")) == [[b"open 1", 2, None, b"2:3"]]
    assert group.execute("RPOP", "{db3}q") == b"a"


def test_a_repeated_batch_gets_the_replies_of_its_first_execution() -> None:
    group = Group()
    (executed,) = group.entry(batch(1, "INCR {db3}n"))
    group.entry(restore(b"", b"one"))
    assert group.entry(batch(1, "INCR {db3}n")) == [executed]
    (refused,) = group.entry(batch(2, "INCR {db3}n"))
    group.entry(restore(b"one", b"open 1"))
    assert group.entry(batch(2, "INCR {db3}n")) == [refused]
    assert group.execute("GET", "{db3}n") == b"1"


def test_a_script_whose_replies_are_made_is_not_answered_with_them() -> None:
    group = fenced()
    script = batch(1, "SET {db3}k 1", replies=reply_codec.encode([resp.OK]))
    assert group.entry(script) == [LOADING]
    assert batches.known_answer(group.rows, BUCKET_OF[3], script[2]) is None


def test_a_request_that_is_late_has_no_effect() -> None:
    group = fenced()
    group.entry(
        restore(b"one", b"two", "RPUSH {db3}q b"), restore(b"one", b"two", "RPUSH {db3}q b")
    )
    group.entry(restore(b"two", b"open 1"))
    assert group.entry(restore(b"", b"one", "FLUSHDB"))[0][0] == b"open 1"
    assert group.execute("LRANGE", "{db3}q", 0, -1) == [b"a", b"b"]


def test_the_fence_outlasts_a_flush_a_failure_and_a_restart() -> None:
    group = fenced()
    (reply,) = group.entry(restore(b"one", b"open 1", "FLUSHDB", "SET {db3}k x", "INCR {db3}k"))
    assert reply[0] == b"failed open 1" and b"not an integer" in reply[2]
    group.rows.write()
    group.state_machine = ShardStateMachine(group.rows)
    assert group.execute("SET", "{db3}k", 1) == LOADING


def test_the_digest_covers_the_checkpoint() -> None:
    groups = [fenced(), fenced()]
    for group, wanted in zip(groups, (b"two", b"open 1"), strict=True):
        group.entry(restore(b"one", wanted))
    assert groups[0].rows.digest != groups[1].rows.digest


def test_keys_expire_only_once_the_database_is_open() -> None:
    group = fenced()
    group.entry(restore(b"one", b"two", f"SET {{db3}}k 1 PXAT {group.wall_ms - 5000}"))
    assert group.expire_due() == 0
    group.entry(restore(b"two", b"open 1"))
    assert group.expire_due() == 1


def test_an_import_and_a_restore_exclude_each_other() -> None:
    importing = [replay.REPLAY, replay.CHECKPOINTS[3], b"", b"run", b""]
    assert fenced().entry(importing) == [LOADING]
    assert Group().entry(importing, restore(b"", b"one"))[1] == fence.IMPORTING
