"""Functions: with the replies of a real redis-server, and on every node."""

import pytest

from eraft import limits
from eraft.shardkv.rdb import dump_format
from tests.node.commands.conftest import RealRedis
from tests.sim import world as simulated
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened, reopened
from tests.sim.world import World


def library(name: str, *functions: str) -> str:
    """Return the source of a library, each of whose functions returns its own name."""
    lines = (f"redis.register_function('{it}', function() return '{it}' end)" for it in functions)
    return "\n".join((f"#!lua name={name}", *lines))


DESCRIBED = """#!lua name=described
redis.register_function{function_name='f', callback=function() end, description='\xe9\0',
  flags={'no-writes'}}
"""

SEVERAL = """#!lua name=several
redis.register_function{function_name='flagged', callback=function(keys, args)
  return redis.call('set', keys[1], args[1]) end, description='', flags={'no-writes'}}
redis.register_function{function_name='read', callback=function(keys)
  return redis.call('get', keys[1]) end, description='reads \xe9', flags={'no-writes'}}
redis.register_function('write', function(keys, args)
  return redis.call('set', keys[1], args[1]) end)
redis.register_function{function_name='alone', callback=function() end, flags={'no-cluster'}}
"""

SAME = [  # listed is only one library at a time, as their order is random in Redis
    ("FUNCTION", "FLUSH"),
    ("FUNCTION", "LIST"),
    ("FUNCTION", "LOAD", library("a", "f")),
    ("FUNCTION", "LOAD", library("a", "other")),
    ("FUNCTION", "LOAD", library("A", "F")),
    ("FUNCTION", "LOAD", "replace", library("A", "F")),
    ("FUNCTION", "LOAD", "x", library("A", "g")),
    ("FUNCTION", "LOAD", "x", "y", library("A", "g")),
    ("FUNCTION", "LOAD", "REPLACE"),
    ("FUNCTION", "LOAD", "REPLACE", "REPLACE", library("A", "g")),
    ("FUNCTION", "LOAD", library("empty")),
    ("FUNCTION", "LOAD", "#!lua name=x\nreturn +"),
    ("FUNCTION", "LOAD", "return 1"),
    ("FUNCTION", "LOAD"),
    ("FUNCTION", "STATS"),
    ("FUNCTION", "KILL"),
    ("FUNCTION", "LIST", "LIBRARYNAME"),
    ("FUNCTION", "LIST", "WITHCODE", "withcode"),
    ("FUNCTION", "LIST", "libraryname", "x*"),
    ("FUNCTION", "LIST", "libraryname", "a", "LIBRARYNAME", "b"),
    ("FUNCTION", "LIST", "x"),
    ("FUNCTION", "DELETE", "nosuch"),
    ("FUNCTION", "DELETE", "A"),
    ("FUNCTION", "DELETE"),
    ("FUNCTION", "LIST", "libraryname", "A", "withcode"),
    ("FUNCTION", "LIST", "WITHCODE"),
    ("FUNCTION", "RESTORE", "x"),
    ("FUNCTION", "RESTORE", "x", "y"),
    ("FUNCTION", "RESTORE", "x", "FLUSH", "y"),
    ("FUNCTION", "RESTORE", dump_format.dump(b"x").decode("latin-1")),
    ("FUNCTION", "RESTORE", dump_format.sealed(b"\xf5\x05ab").decode("latin-1")),
    ("FUNCTION", "RESTORE", dump_format.sealed(b"\xf5\x01a").decode("latin-1")),
    ("FUNCTION", "RESTORE", dump_format.sealed(b"").decode("latin-1"), "flush"),
    ("FUNCTION", "LIST"),
    ("FUNCTION", "LOAD", DESCRIBED),
    ("FUNCTION", "LIST", "WITHCODE"),
    ("FUNCTION", "DELETE", "described"),
    ("FUNCTION", "LOAD", SEVERAL),
    ("FUNCTION", "STATS"),
    *(
        (command, *call)
        for command in ("FCALL", "FCALL_RO")
        for call in (
            ("write", "1", "a", "5"),
            ("WRITE", "1", "a", "6"),
            ("read", "1", "a"),
            ("flagged", "1", "a", "7"),
            ("alone", "1", "a"),
            ("alone", "0"),
            ("nosuch", "x"),
            ("read", "x"),
            ("read", "-1"),
            ("read", "2", "a"),
            ("read",),
        )
    ),
    ("EVAL", "#!lua\nreturn redis.call('set', KEYS[1], 1)", "1", "a"),
    ("EVAL", "#!lua flags=no-writes\nreturn redis.call('set', KEYS[1], 1)", "1", "a"),
    ("EVAL", "#!lua flags=no-cluster\nreturn 1", "1", "a"),
    ("EVAL_RO", "#!lua\nreturn 1", "1", "a"),
    ("EVAL_RO", "#!lua flags=no-writes\nreturn 1", "1", "a"),
]


def ask(world: World, client: Conversation, *args: str) -> bytes:
    """Return the raw reply to a command."""
    before = len(client.received)
    client.send(encoded(*(arg.encode("latin-1") for arg in args)))
    world.until(lambda: len(client.received) > before, ticks=100)
    return client.received[before:]


@pytest.mark.ci
def test_replies_are_those_of_redis(redis: RealRedis) -> None:
    world = reopened(1, 2, seed=2, conditions=Conditions())
    client = world.connect(world.leader(1))
    differing = []
    for args in SAME:
        theirs = redis.ask([arg.encode("latin-1") for arg in args])
        ours = ask(world, client, *args)
        if ours != theirs:
            differing.append((args, theirs, ours))
    assert differing == []


def test_redis_takes_dumps_and_gives_them(redis: RealRedis) -> None:
    world = reopened(1, 2, seed=2, conditions=Conditions())
    client = world.connect(1)
    listing = ("FUNCTION", "LIST", "WITHCODE")
    redis.ask([b"FUNCTION", b"FLUSH"])
    for name in ("a", "b", "long" * 50):
        ask(world, client, "FUNCTION", "LOAD", library(name, f"f{name}"))
    expected = ask(world, client, *listing)
    assert expected.count(b"library_code") == 3
    payload = ask(world, client, "FUNCTION", "DUMP").split(b"\r\n", 1)[1][:-2]
    assert redis.ask([b"FUNCTION", b"RESTORE", payload]) == b"+OK\r\n"
    theirs = redis.ask([b"FUNCTION", b"DUMP"]).split(b"\r\n", 1)[1][:-2].decode("latin-1")
    assert len(theirs) < len(payload), "Redis compresses"
    ask(world, client, "FUNCTION", "LOAD", "REPLACE", library("a", "other"))
    refused = ask(world, client, "FUNCTION", "RESTORE", theirs)
    assert refused == b"-ERR Library a already exists\r\n"  # other than FUNCTION LOAD, as in Redis
    info = ask(world, client, "INFO", "memory")
    assert b"number_of_functions:3\r\nnumber_of_libraries:3\r\n" in info
    ask(world, client, "FUNCTION", "LOAD", library("c", "g"))
    for policy, others in (("REPLACE", 1), ("FLUSH", 0), ("APPEND", 0)):
        assert ask(world, client, "FUNCTION", "RESTORE", theirs, policy) == b"+OK\r\n"
        listed = ask(world, client, *listing)
        assert listed.count(b"library_code") == 3 + others
    assert listed == expected


@pytest.mark.parametrize(
    "footer",
    [b"\x0e\0y\x7fm\xae0a\x0e\x07", b"P\0\xc4\x0e|@\xfd\0}\x82"],
    ids=["Redis 8.8.0", "Valkey 9.1.0"],
)
def test_dumps_of_newer_servers_are_restored(footer: bytes) -> None:
    client = opened(nodes=1).connect(1)
    payload = b"\xf5@A#!lua name=m\nredis.register_function('f',function() return 1 end)" + footer
    damaged = payload.replace(b"return 1", b"return 2")
    assert b"checksum are wrong" in client.ask(encoded(b"FUNCTION", b"RESTORE", damaged))
    assert client.ask(encoded(b"FUNCTION", b"RESTORE", payload), "FCALL f 0") == b"+OK\r\n:1\r\n"


def test_no_dump_is_too_large() -> None:
    world = reopened(1, 2, seed=2, conditions=Conditions())
    half = dump_format.encode(b"x" * (limits.LIBRARIES_SIZE_BYTES // 2 + 1))
    payload = dump_format.sealed(2 * (b"\xf5" + half)).decode("latin-1")
    reply = ask(world, world.connect(1), "FUNCTION", "RESTORE", payload)
    assert reply == b"-REFUSED all libraries have 1048576 bytes at most\r\n"


@pytest.mark.slow
def test_all_nodes_have_a_library_whatever_happens() -> None:
    world = opened(nodes=5, replicas=3, members=0)
    away, asked = 5, 4
    world.crash(away)
    assert ask(world, world.connect(asked), "FUNCTION", "LOAD", library("a", "f")) == b"$1\r\na\r\n"
    old = world.leader(0)
    world.crash(old)
    world.until(lambda: world.leader(0) not in (0, old))
    for node_id in (away, old):
        world.start(node_id)

    def is_on(node_id: int) -> bool:
        return [it.name for it in world.nodes[node_id].authenticator.copy.libraries] == ["a"]

    world.until(lambda: all(map(is_on, world.ids)))
    world.tick(40)
    for node_id in world.ids:
        world.crash(node_id)
    world.start(away)
    assert is_on(away), "it has it without the others"
    for node_id in world.others(away):
        world.start(node_id)
    world.until(lambda: world.ready(1))
    leader = world.connect(world.leader(1))
    assert ask(world, leader, "FCALL", "F", "1", "key") == b"$1\r\nf\r\n"


@pytest.mark.slow
def test_a_library_that_cannot_fit_is_refused_before_it_is_compiled(monkeypatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_COMPILE_S", 1e-6)
    world = opened()
    source = library("a", "f") + "\n--" + "x" * limits.LIBRARIES_SIZE_BYTES
    reply = ask(world, world.connect(world.leader(0)), "FUNCTION", "LOAD", source)
    assert (
        reply == b"-REFUSED all libraries have %d bytes at most\r\n" % limits.LIBRARIES_SIZE_BYTES
    )


@pytest.mark.slow
def test_libraries_are_refused_that_are_too_large(monkeypatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_COMPILE_S", 60)  # it reads a real clock
    world = opened()
    large = "\n--" + "x" * (limits.LIBRARIES_SIZE_BYTES - 1000)
    client = world.connect(world.others(world.leader(0))[0])
    assert ask(world, client, "FUNCTION", "LOAD", library("a", "f") + large) == b"$1\r\na\r\n"
    reply = ask(world, client, "FUNCTION", "LOAD", library("b", "g") + large)
    assert reply.startswith(b"-REFUSED ") and b" bytes at most" in reply
    escaped = "\n--" + '"' * (limits.LIBRARIES_SIZE_BYTES - 1000)  # too large only as a request
    reply = ask(world, client, "FUNCTION", "LOAD", library("b", "g") + escaped)
    assert b"at most %d" % (limits.LIBRARIES_SIZE_BYTES + limits.META_REQUEST_BYTES) in reply
    world.until(
        lambda: all(len(it.authenticator.copy.libraries) == 1 for it in world.nodes.values())
    )
    rules = ["~" + "x" * 1000 + str(number) for number in range(100)]
    assert b" bytes, at most 65536" in ask(world, client, "ACL", "SETUSER", "ann", *rules)


@pytest.mark.slow
def test_clients_send_changes_to_every_node() -> None:
    world = opened()
    for node_id in world.ids:
        client = world.connect(node_id)
        assert ask(world, client, "FUNCTION", "LOAD", library("a", "f")) == b"$1\r\na\r\n"
        assert b"library_name" in ask(world, client, "FUNCTION", "LIST")
    for node_id in world.ids:
        assert ask(world, world.connect(node_id), "FUNCTION", "DELETE", "a") == b"+OK\r\n"


def test_a_function_can_be_missing_in_a_transaction() -> None:
    world = reopened(1, 2, seed=2, conditions=Conditions())
    client = world.connect(world.leader(1))
    ask(world, client, "FUNCTION", "LOAD", SEVERAL)
    ask(world, client, "MULTI")
    for args in (
        ("FCALL", "write", "1", "a", "5"),
        ("FCALL", "nosuch", "1", "a"),
        ("EVALSHA", "0" * 40, "1", "a"),
        ("FCALL_RO", "write", "1", "a", "6"),
        ("FCALL", "read", "1", "a"),
    ):
        assert ask(world, client, *args) == b"+QUEUED\r\n"
    assert ask(world, client, "EXEC").split(b"\r\n") == [
        b"*5",
        b"+OK",
        b"-ERR Function not found",
        b"-NOSCRIPT No matching script. Please use EVAL.",
        b"-ERR Can not execute a script with write flag using *_ro command.",
        *(b"$1", b"5", b""),
    ]


@pytest.mark.ci
def test_functions_are_refused_until_an_upgrade_is_finished(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(simulated, "PROTOCOL", 1)
    client = (world := opened()).connect(1)
    for command in (
        "FUNCTION LOAD x",
        *("FUNCTION LIST", "FUNCTION DELETE a", "FUNCTION FLUSH", "FUNCTION DUMP"),
        *("FUNCTION RESTORE x", "FUNCTION STATS", "FUNCTION KILL", "FCALL f 0", "FCALL_RO f 0"),
    ):
        assert ask(world, client, *command.split()).endswith(b"`eraft upgrade finish`\r\n"), command
