"""Commands work in transactions and scripts wherever Redis allows them."""

import re
from contextlib import closing

import pytest

from eraft.shardkv.command_table.specs import ALL_COMMANDS
from tests.node.conversations import compare
from tests.node.relay.fronts import FRONT, OK, answer, leader_of, standalone
from tests.shardkv.commands.redis_server import Connection, ErrorReply
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


CALL = b"return redis.pcall(unpack(ARGV))"
NO = re.compile(b"not allowed|cluster support disabled")
SUBSCRIBING = {b"%b%bSUBSCRIBE" % (kind, un) for kind in (b"", b"P", b"S") for un in (b"", b"UN")}
REFUSED = {
    "standalone": ({b"CLIENT|REPLY", *SUBSCRIBING}, {b"FLUSHALL"}),
    "cluster": (
        {b"CLIENT|REPLY", *SUBSCRIBING, b"FLUSHALL", b"FLUSHDB"}
        | {b"CLUSTER|COUNTKEYSINSLOT", b"CLUSTER|GETKEYSINSLOT"},
        {b"FLUSHALL", b"FLUSHDB", b"CLUSTER|COUNTKEYSINSLOT", b"CLUSTER|GETKEYSINSLOT"},
    ),
}
"""By mode: the commands that only eraft refuses in a transaction, and in a script."""
CONVERSATIONS = {
    "order of replies": """
        a MULTI | a CLIENT SETNAME one | a SET k 1 | a CLIENT GETNAME | a INCR k | a SELECT 0
        a CLIENT SETNAME "a b" | a CLIENT GETNAME | a EXEC | a CLIENT GETNAME""",
    "no effect without EXEC": """
        a MULTI | a CLIENT SETNAME one | a DISCARD | a WATCH k | b SET k 1 | a MULTI
        a CLIENT SETNAME two | a EXEC | a MULTI | a CLIENT SETNAME three | a NOSUCH | a EXEC
        a CLIENT GETNAME""",
    "with scripts": """
        a MULTI | a SCRIPT LOAD "return {KEYS[1], {err='E x'}, {map={a=1}}}" | a HGETALL k
        a EVALSHA 9e56818953f66d8f6bcb0b21ec8a94783af85865 1 k
        a CONFIG SET timeout 0 | a CONFIG GET timeout | a MONITOR | a EXEC
        a EVAL "return redis.call('pubsub', 'numsub', 'c')" 0
        a EVAL "return redis.call('info', 'server'):find('redis_version') and 1" 1 k
        a EVAL "return redis.call('select', 0)" 1 k
        a EVAL "return redis.pcall('select', 'x')" 1 k
        a EVAL "return redis.call('command', 'getkeys', 'get', 'k')" 1 k""",
    "through the metaserver": """
        a MULTI | a ACL SETUSER u on nopass +@all ~* | a SET k 1 | a AUTH u x | a ACL WHOAMI
        a EXEC | a ACL WHOAMI | a AUTH default x | a ACL DELUSER u""",
}


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_server_commands_are_answered_as_by_redis(real, name: str, protocol: int) -> None:
    compare(real, CONVERSATIONS[name], protocol)


@pytest.mark.ci
def test_each_command_is_allowed_where_redis_allows_it(real) -> None:
    mode, port = real
    world = opened(nodes=1, mode=mode)
    client, refused = world.connect(1), (set(), set())
    with closing(Connection(port)) as redis:
        for name in {it.upper() for it in redis.execute(b"COMMAND", b"LIST")} & {*ALL_COMMANDS}:
            words = name.split(b"|")
            args = [*words, *[b"0"] * (abs(ALL_COMMANDS[name].arity) - len(words))]
            if name in (b"DISCARD", b"EXEC", b"QUIT", b"RESET"):
                continue
            places = ([[b"MULTI"], args, [b"DISCARD"]], [[b"EVAL", CALL, b"1", b"0", *args]])
            for commands, found in zip(places, refused, strict=True):
                theirs = redis.pipeline(commands)[len(commands) // 2]
                ours = answer(world, client, *(encoded(*it) for it in commands))
                is_refused = isinstance(theirs, ErrorReply) and NO.search(theirs)
                if not is_refused and b"not allowed" in ours:
                    found.add(name)
    assert refused == REFUSED[mode]


def test_no_later_command_overtakes_the_server_commands_of_a_transaction() -> None:
    world = standalone()
    commands = "MULTI", "SET k 1", "CLIENT SETNAME new", "EXEC", "CLIENT GETNAME", "GET k"
    assert answer(world, world.connect(FRONT), *commands).endswith(b"$3\r\nnew\r\n$1\r\n1\r\n")


def test_a_server_command_needs_its_permission_when_it_is_executed() -> None:
    world = standalone()
    client = world.connect(FRONT)
    assert answer(world, client, "ACL SETUSER u on nopass +@all ~* -client|setname") == OK
    found = answer(world, client, "MULTI", "AUTH u x", "CLIENT SETNAME new", "EXEC")
    assert b"*2\r\n+OK\r\n-NOPERM" in found
    assert answer(world, client, "CLIENT GETNAME") == b"$-1\r\n"


def test_flushall_in_a_transaction_empties_all_databases_and_keeps_later_writes() -> None:
    world = standalone()
    client = world.connect(FRONT)
    assert leader_of(world, 0) != leader_of(world, 1) or leader_of(world, 0) != leader_of(world, 2)
    answer(world, client, "SELECT 1", "SET k 1", "SELECT 2", "SET k 2", "SELECT 0", "SET k 0")
    found = answer(world, client, "MULTI", "FLUSHALL", "SET new 1", "FLUSHALL NO", "EXEC")
    assert found.endswith(b"*3\r\n+OK\r\n+OK\r\n-ERR syntax error\r\n")
    found = answer(world, client, "KEYS *", "SELECT 1", "DBSIZE", "SELECT 2", "DBSIZE")
    assert found == encoded(b"new") + 2 * (OK + b":0\r\n")


@pytest.mark.parametrize(
    ("commands", "complaint"),
    [
        (["SELECT 1"], b"two databases"),
        (["CLIENT REPLY OFF"], b"not allowed in transactions"),
        (["FUNCTION FLUSH", "FCALL f 1 k"], b"call them after EXEC"),
    ],
)
def test_what_would_go_wrong_is_refused_before_any_effect(commands, complaint) -> None:
    world = standalone()
    found = answer(world, world.connect(FRONT), "MULTI", "SET k 1", *commands, "EXEC", "EXISTS k")
    assert complaint in found
    assert found.endswith(b"previous errors.\r\n:0\r\n")


def test_a_large_reply_of_a_group_stays_whole(monkeypatch) -> None:
    for name in ("READ_WORK_BYTES", "REPLY_SLICE_BYTES", "ENCODED_AT_ONCE_BYTES"):
        monkeypatch.setattr(f"eraft.limits.{name}", 1000)
    monkeypatch.setattr("eraft.node.clients.exec_replies.SPLIT_LINES", 7)
    for mode in ("cluster", "standalone"):
        world, elements = opened(nodes=1, mode=mode), [b"%0100d" % it for it in range(200)]
        client = world.connect(1)
        answer(world, client, encoded(b"RPUSH", b"l", *elements))
        found = answer(world, client, "MULTI", "LRANGE l 0 -1", "CLIENT SETNAME x", "EXEC")
        assert found.endswith(b"+QUEUED\r\n*2\r\n" + encoded(*elements) + OK)


def test_a_repeated_transaction_does_not_flush_again() -> None:
    world = standalone()
    found = answer(world, world.connect(FRONT), "MULTI", "ERAFT.ONCE k token", "FLUSHALL", "EXEC")
    assert b"not allowed behind ERAFT.ONCE" in found
    assert found.endswith(b"previous errors.\r\n")


def test_a_script_that_lists_many_channels_gets_an_error() -> None:
    world = opened(nodes=1)
    channels = [b"channel:%d" % it for it in range(5000)]
    world.connect(1).ask(encoded(b"SUBSCRIBE", *channels))
    world.tick(10)
    call = encoded(b"EVAL", CALL, b"1", b"k", b"PUBSUB", b"CHANNELS", b"*x*")
    assert b"takes too long for a script" in answer(world, world.connect(1), call)


def test_a_script_cannot_change_the_session_of_its_client() -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    assert answer(world, client, "EVAL \"return redis.call('readonly')\" 1 k") == OK
    assert not client.client.session.readonly
