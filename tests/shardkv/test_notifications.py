"""Keyspace notifications of the state machine, compared with those of a real redis-server."""

import os
import random
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from io import BytesIO

import pytest

from eraft import limits
from eraft._impl import hashing, resp
from eraft.node.execution.transaction_calls import AdmittedCalls
from eraft.node.shards.script_calls import ScriptCalls
from eraft.shardkv import internal_errors, notifications
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS, Kind
from eraft.shardkv.errors import CommandError
from eraft.shardkv.notifications import Notifier
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.types import collection, keyspace
from eraft.shardkv.write_set import new_write_set
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import PROTOCOL
from tests.hot.parsing import command
from tests.shardkv import random_commands
from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import Group
from tests.shardkv.random_types import KEYS, TYPES, mixed, server_of, sets, streams
from tests.shardkv.redis_version import redis_has
from tests.sim.internal_errors import answered

COMMANDS = int(os.environ.get("ERAFT_NOTIFIED_COMMANDS", "1000"))
"""Of each type."""
RARE = """
    RPUSH k a b c d e | BLPOP {k}x k 1 | BRPOP k 1 | BLMOVE k {k}a LEFT RIGHT 1 | BRPOPLPUSH k k 1
    BLMPOP 1 1 k LEFT COUNT 9 | ZADD k 1 a 2 b 3 c | ZINCRBY k 0 a | BZPOPMIN k 1 | BZPOPMAX k 1
    BZMPOP 1 1 k MIN | SET k 1 | SET k 2 EX 99 | SET k 3 KEEPTTL | GETEX k PERSIST | GETEX k EX 99
    PERSIST k | PEXPIRE k 99999 | SETEX k 99 v | RPOPLPUSH {k}a {k}b | XADD s MAXLEN ~ 9 * f v
    XADD t MAXLEN 0 * f v | ZADD z 0 a 0 b | ZREMRANGEBYLEX z - + | SET k v PXAT 1 | SET k v PXAT 1
    PSETEX k 99999 v | SET k w PXAT 1 GET | SET k v | GETEX k EXAT 1 | XADD u 1 f v
    XGROUP CREATE u g 0 | XREADGROUP GROUP g a STREAMS u > | XCLAIM u g b 0 1 | XAUTOCLAIM u g c 0 0
    XGROUP DELCONSUMER u g c
"""
"""Commands that the generators lack, or seldom make with an effect."""


def notifying(flags: str = "EAn") -> Group:
    group = Group(wall_ms=2_000_000_000_000)
    group.rows.notifier = Notifier(group.rows, flags)
    return group


def taken(group: Group) -> list[bytes]:
    """Return the notifications since the last call, as `name key`."""
    events = [event for entry in group.rows.events.values() for event in entry]
    group.rows.events.clear()
    return [b"%b %b" % it for event in events for it in notifications.read_records(event[2])]


@pytest.fixture
def compare(
    request: pytest.FixtureRequest, servers
) -> Iterator[Callable[[list[bytes]], list[bytes]]]:
    """Return a function that executes a command here and there, and returns its notifications."""
    version, group = getattr(request, "param", "7.0"), notifying()
    redis = servers(version)
    group.configure()

    def execute(args: list[bytes]) -> list[bytes]:
        has_old_rules = version == "7.0" and args[0].upper().startswith(b"X")
        group.rows.protocol = streams.LAST_PROTOCOL if has_old_rules else PROTOCOL
        ours = Frame.read(BytesIO(resp.encode([group.execute(*args)], 0, 1, 2)))
        theirs = redis.frame(*args)
        name, expected = args[0].upper(), heard()
        if name == b"SPOP" and ours.mark != b"-":
            redis.pipeline(sets.repair([name, args[1]], ours, theirs))
            heard()
        found = taken(group)
        assert found == expected, args
        return expected

    def heard() -> list[bytes]:
        redis.pipeline([[b"EXISTS", key] for key in KEYS])  # expires those that are due
        found, message = [], subscriber.execute(b"PING")
        while message[0] != b"pong":
            found.append(b"%b %b" % (message[2].partition(b":")[2], message[3]))
            message = subscriber.read_reply()
        return found

    redis.pipeline([[b"FLUSHALL"], [b"CONFIG", b"SET", b"notify-keyspace-events", b"EAn"]])
    with closing(Connection(redis.port)) as subscriber:
        subscriber.execute(b"PSUBSCRIBE", b"*")
        yield execute
    redis.execute(b"CONFIG", b"SET", b"notify-keyspace-events", b"")


@pytest.mark.system
def test_each_write_notifies_as_in_redis(compare) -> None:
    rng, names, writes = random.Random(1), set(), set()
    commands = [it.encode().split() for it in RARE.strip().replace("\n", "|").split("|")]
    commands += (
        [b"DEL", *KEYS],
        *(random_commands.command(rng, keys=KEYS) for _ in range(COMMANDS)),
    )
    for type_name in (it for it in TYPES if server_of(it) == "7.0"):
        commands += ([b"DEL", *KEYS], *(mixed(rng, type_name) for _ in range(COMMANDS)))
    for args in commands:
        for notification in compare(args):
            names.add(notification.split()[0])
            writes |= {args[0].upper(), b"|".join(args[:2]).upper()}
    of_fields = {b"hexpire", b"hexpired", b"hpersist"}
    assert notifications.DECLARED - names <= {b"restore", b"evicted", *of_fields}
    known = {it.name for it in ALL_COMMANDS.values() if it.kind is Kind.WRITE and redis_has(it)}
    assert known - writes - {b"RESTORE"} == {b"XACK"}


def changes_a_write_set(group: Group, args: list[bytes]) -> bool:
    data = new_write_set(group.rows, group.index + 1, group.wall_ms)
    calls = ScriptCalls(data, hashing.bucket_of(KEYS[0]), lambda _: 1)
    AdmittedCalls(None, calls)(args)
    return data.fast.count_changes() > 0


@pytest.mark.ci
def test_a_write_set_sees_the_effect_of_each_write_that_has_one() -> None:
    """It leaves other writes out of the log, which must not cost a change or a notification."""
    rng, group, idle = random.Random(1), notifying(), set()
    group.configure()
    commands = [it.encode().split() for it in RARE.strip().replace("\n", "|").split("|")] * 2
    commands += (random_commands.command(rng, keys=KEYS) for _ in range(3 * COMMANDS))
    for type_name in TYPES:
        commands += ([b"DEL", *KEYS], *(mixed(rng, type_name) for _ in range(COMMANDS // 2)))
    for sent in commands:
        with suppress(CommandError):
            args = validation.admit(validation.lookup(sent), sent)
            if ALL_COMMANDS[args[0]].kind is Kind.WRITE:
                digest, is_seen = group.rows.digest, changes_a_write_set(group, args)
                group.entry(args)
                assert is_seen == bool(taken(group) or group.rows.digest != digest), args
                idle |= set() if is_seen else {args[0]}
    assert idle >= {b"LPOP", b"SET", b"EXPIRE", b"ZADD", b"XTRIM", b"PFADD"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("compare", "type_name"),
    [(server_of(it), it) for it in TYPES if server_of(it) != "7.0"],
    indirect=["compare"],
)
def test_each_newer_write_notifies_as_in_redis(compare, type_name: str) -> None:
    rng = random.Random(1)
    names = {it.split()[0] for _ in range(COMMANDS) for it in compare(mixed(rng, type_name))}
    expected = {"newer": {b"hexpire"}, "streams_7_4": {b"xgroup-createconsumer"}}
    assert names >= expected.get(type_name, {b"hexpire", b"hpersist"})


@pytest.mark.parametrize("make", ["SET k v", "RPUSH k a", "XGROUP CREATE k g $ MKSTREAM"])
def test_restore_notifies_as_in_redis(compare, redis: Connection, make: str) -> None:
    for line in (make, "XGROUP CREATECONSUMER k g c"):
        compare(line.encode().split())
    payload = redis.execute(b"DUMP", b"k")
    for line in ("0", "99999 REPLACE", "1 REPLACE ABSTTL", "1 ABSTTL", "0"):
        ttl, *options = line.encode().split()
        compare([b"RESTORE", b"k", ttl, payload, *options])


@pytest.mark.slow
def test_notifications_change_neither_replies_nor_rows_nor_the_digest() -> None:
    rng, on = random.Random(2), notifying()
    off = Group(wall_ms=on.wall_ms)
    for _ in range(150):
        entry, step_ms = random_commands.entry(rng), rng.choice((0, 30, 3000))
        others = [mixed(rng, type_name) for type_name in TYPES]
        found = []
        for group in (on, off):
            group.wall_ms += step_ms
            replies = group.entry(*entry, *group.state_machine.due(group.wall_ms, 1))
            for args in others:
                group.execute(*args)
            found.append((replies, group.rows.digest))
        assert found[0] == found[1]
    assert on.dump() == off.dump()
    assert len(taken(on)) > 300
    assert not off.rows.events


@pytest.mark.slow
@pytest.mark.parametrize("flags", ["EAn", "Ex"])
@pytest.mark.parametrize("index", ["filled", "empty"])
@pytest.mark.parametrize(
    ("line", "names"),
    [
        ("GET k", ""),
        ("DEL k", ""),
        ("LPOP k", ""),
        ("SET k w", "new set"),
        ("INCR k", "new incrby"),
        ("HSET k f v", "new hset"),
        ("XADD k MAXLEN 0 * f v", "new xadd xtrim"),
        ("COPY {k}other k", "new copy_to"),
    ],
)
def test_a_key_expires_once_whichever_command_finds_it(
    monkeypatch: pytest.MonkeyPatch, line: str, names: str, index: str, flags: str
) -> None:
    group = Group()
    group.entry(b"SET k v PX 5".split(), b"SET {k}other v".split())
    if index == "empty":  # as after a restart
        group.rows.write()
        monkeypatch.setattr(ReplicaRows, "load_keys", lambda *_: None)
        group.rows = ReplicaRows(group.rows.store, 1)
        group.state_machine = ShardStateMachine(group.rows)
    group.rows.notifier = Notifier(group.rows, flags)
    group.wall_ms += 5000
    group.execute(*line.split())
    group.expire_due()
    expected = ["expired", *names.split() * (flags != "Ex")]
    assert taken(group) == [f"{name} k".encode() for name in expected]


@pytest.mark.parametrize(
    ("line", "name"), [("RENAME k {k}2", b"rename_from"), ("HINCRBYFLOAT h f 1e1", b"hincrbyfloat")]
)
def test_an_undeclared_notification_fails_a_test_but_no_command_of_a_node(
    monkeypatch: pytest.MonkeyPatch, line: str, name: bytes
) -> None:
    def execute() -> object:
        group = Group()  # notifications are off
        group.execute("SET", "k", "v")
        return group.execute(*line.split()), group.dump()

    expected = execute()
    for module in (collection, keyspace):
        monkeypatch.setattr(module, "DECLARED", notifications.DECLARED - {name})
    with pytest.raises(LookupError, match=f"CLASSES lacks {name!r}"):
        execute()
    with answered():
        assert execute() == expected
        assert internal_errors.counts.total() == 1


def test_a_command_that_begins_anew_in_a_fiber_notifies_once(monkeypatch) -> None:
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 10_000)
    group, keys = notifying("EA"), [b"{k}%d" % number for number in range(300)]
    group.execute("SADD", "k", *keys)
    group.execute("MSET", *(it for key in keys for it in (key, b"v")))
    group.execute("DEL", *keys)
    assert taken(group) == [b"sadd k", *(name + key for name in (b"set ", b"del ") for key in keys)]


def test_the_notifications_of_an_entry_take_bounded_memory(monkeypatch) -> None:
    monkeypatch.setattr(limits, "ENTRY_NOTIFICATION_BYTES", 20_000)
    group = notifying()
    group.entry([b"_EXEC", b"k", b"", command(b"INCR", b"k") * 3000])
    *events, last = group.rows.events.pop(group.index)
    assert len(events) <= 20
    assert 19_000 < sum(len(event[2]) for event in events) <= 20_000
    assert last == [notifications.KEYS_LOST]
    group.execute("DEL", "k")
    assert taken(group) == [b"del k"]


@pytest.mark.parametrize("size", range(1, 9))
def test_a_record_that_is_cut_off_is_refused(size: int) -> None:
    with pytest.raises(ValueError, match="cut off"):
        next(notifications.read_records(b"\3\0\0\0\1delk"[:size]))


def test_a_key_that_is_set_in_the_millisecond_of_its_expiry_has_expired() -> None:
    group = notifying("Ex")
    group.execute("SET", "k", "v", "PX", "5")
    group.wall_ms += 5
    group.execute("SET", "k", "w")
    assert taken(group) == [b"expired k"]
