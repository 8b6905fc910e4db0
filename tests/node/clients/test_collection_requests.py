"""Commands on collections in transactions and scripts, with tokens, and under a user's rules."""

import random
from functools import cache
from itertools import product

import pytest

from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import COMMANDS
from tests.node.clients.pipelines import pipeline, redis_says
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.random_commands import is_in_random_types
from tests.shardkv.random_types import TYPES, module_of, server_of
from tests.shardkv.redis_version import redis_has
from tests.sim import world as simulated
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


EACH_KIND_OF_REPLY = """
HSET {k}h f 1 | HGETALL {k}h | HRANDFIELD {k}h -2 WITHVALUES | HGET {k}h no | HINCRBYFLOAT {k}h f .5
RPUSH {k}l a b c | LMOVE {k}l {k}m LEFT RIGHT | LMPOP 2 {k}no {k}l LEFT COUNT 5 | LPOP {k}l 1
SADD {k}s 2 1 | SMEMBERS {k}s | SPOP {k}s 2 | SPOP {k}s 2 | SADD {k}h a | SMISMEMBER {k}s 1 2
ZADD {k}z 1.5 a inf b 0 c | ZINCRBY {k}z 1 a | ZRANGE {k}z 0 -1 WITHSCORES | ZPOPMIN {k}z
ZUNIONSTORE {k}u 1 {k}z | ZPOPMAX {k}z 2 | SORT {k}u ALPHA STORE {k}l
XADD {k}x 1-1 f v | XGROUP CREATE {k}x g 0 | XREADGROUP GROUP g c STREAMS {k}x >
XREAD STREAMS {k}x 0 | XREAD STREAMS {k}x 1-1 | XPENDING {k}x g | XINFO GROUPS {k}x
"""
LINES = EACH_KIND_OF_REPLY.strip().replace(" | ", "\n").splitlines()
FIRST, SECOND = b"{k}1", b"{k}2"
CALL = b"""
redis.setresp(tonumber(table.remove(ARGV, 1)))
return redis.pcall(unpack(ARGV))
"""


def ours_and_theirs(
    client: Conversation, redis: Connection, protocol: int, ours: bytes, theirs: bytes
) -> tuple[bytes, bytes]:
    """Send commands to both in a protocol, and return the replies."""
    redis.execute(b"FLUSHALL")
    client.ask(f"HELLO {protocol}")
    start, end = pipeline(f"HELLO {protocol}", "PING"), pipeline("ECHO end")
    said = redis_says(redis.port, start + theirs + end).partition(b"+PONG\r\n")[2]
    return client.ask(ours + end), said


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_transaction_has_the_replies_of_redis(
    client: Conversation, redis: Connection, protocol: int
) -> None:
    sent = pipeline("MULTI", *LINES, "EXEC")
    ours, theirs = ours_and_theirs(client, redis, protocol, sent, sent)
    assert ours == theirs


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("in_script", [b"2", b"3"])
def test_a_script_gets_the_replies_of_redis(
    client: Conversation, redis: Connection, protocol: int, in_script: bytes
) -> None:
    call = (b"EVAL", CALL, b"1", b"k", in_script)
    sent = b"".join(encoded(*call, *line.encode().split()) for line in LINES)
    ours, theirs = ours_and_theirs(client, redis, protocol, sent, sent)
    assert ours == theirs


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_cached_reply_has_the_form_of_the_first_one(
    client: Conversation, redis: Connection, protocol: int
) -> None:
    sent = pipeline(*(f"ERAFT.ONCE k t{number} {line}" for number, line in enumerate(LINES)))
    ours, theirs = ours_and_theirs(client, redis, protocol, sent, pipeline(*LINES))
    assert ours == theirs
    assert client.ask(sent + pipeline("ECHO end")) == theirs


@cache
def examples() -> list[list[bytes]]:
    """Return a short form of each command, with two different keys if it can have them."""
    rng, found = random.Random(1), {}
    for type_name in [it for it in TYPES if server_of(it) == "7.0"] * 1500:
        args = module_of(type_name).command(rng, [FIRST, SECOND])
        try:
            spec = validation.lookup(args)
            validation.admit(spec, args)
        except validation.CommandError:
            continue
        if redis_has(spec):
            found.setdefault(spec.name, []).append(args)
    return [
        min(forms, key=lambda args: (-len({FIRST, SECOND} & {*args}), sum(map(len, args))))
        for forms in found.values()
    ]


def on_all_keys(keys: list[bytes]) -> list[tuple[bytes, ...]]:
    """Return the examples with each choice of these keys."""
    choices = [{FIRST: first, SECOND: second} for first, second in product(keys, keys)]
    return sorted(
        {tuple(it.get(arg, arg) for arg in args) for args in examples() for it in choices}
    )


@pytest.mark.ci
@pytest.mark.parametrize(
    "rules",
    [
        "+@all %R~{k}r* %W~{k}w* ~{k}b*",
        "~* +@hash +@set +@stream -@write",
        "~* +@list +@sortedset -@slow",
    ],
)
def test_a_user_may_do_what_redis_allows(
    client: Conversation, redis: Connection, rules: str
) -> None:
    """The parser decides about fast-path commands by itself. ACL DRYRUN asks the slow path."""
    user = f"ACL SETUSER typed reset on >p {rules} +acl +ping"
    assert client.ask(user, "AUTH typed p") == b"+OK\r\n+OK\r\n"
    redis.execute(*user.encode().split())
    fast = set()
    for args in on_all_keys([b"{k}r", b"{k}w", b"{k}b"] if "%" in rules else [b"k"]):
        ask = [b"ACL", b"DRYRUN", b"typed", *args]
        allowed = redis.execute(*ask) == b"OK"
        assert (client.ask(encoded(*ask)) == b"+OK\r\n") == allowed, args
        assert client.ask(encoded(*args)).startswith(b"-NOPERM") != allowed, args
        fast.add(client.client.parser.last_fast_command)
    redis.execute(b"ACL", b"DELUSER", b"typed")
    assert len(fast) > 5


def test_a_cluster_of_version_2_knows_none_of_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(simulated, "PROTOCOL", 2)
    world = opened(nodes=1)
    client = world.connect(world.leader(1))
    specs = [it for spec in COMMANDS.values() for it in spec.subcommands or [spec]]
    for spec in (it for it in specs if is_in_random_types(it) and it.syntax.has_keys):
        args = spec.name.split(b"|")
        args += [b"1"] * (abs(spec.arity) - len(args))
        assert b"`eraft upgrade finish`" in client.ask(encoded(*args)), args
        once = encoded(b"ERAFT.ONCE", b"1", b"t", *args)
        assert b"`eraft upgrade finish`" in client.ask(once), args
        assert b"-EXECABORT" in client.ask("MULTI", encoded(*args), "EXEC"), args
        script = encoded(b"EVAL", b"return redis.call(unpack(ARGV))", b"1", b"1", *args)
        assert b"`eraft upgrade finish`" in client.ask(script), args
