"""A script or transaction that ends for a reason that only eraft has leaves all keys unchanged."""

from dataclasses import replace

import pytest

from eraft import limits
from tests.node.clients.entries import one_entry
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

NOTHING = b"; nothing was executed\r\n"
UNCHANGED = b"$3\r\nold\r\n"
WRITE = "redis.call('set', '{k}a', 'new') "


@pytest.fixture(scope="module")
def world() -> World:
    """One cluster for all tests, with a largest value of each kind."""
    world = opened(nodes=1)
    world.nodes[1].options = replace(world.nodes[1].options, script_time_s=0.5)
    world.connect(1).ask(encoded(b"SET", b"{k}large", bytes(limits.VALUE_SIZE_BYTES)))
    world.connect(1).ask(f"SETBIT {{k}}paged {8 * limits.PAGED_STRING_BYTES - 1} 1")
    return world


@pytest.fixture
def client(world: World, monkeypatch: pytest.MonkeyPatch) -> Conversation:
    for name in ("SCRIPT_TIME_S", "TRANSACTION_SCRIPTS_S"):  # other limits come first
        monkeypatch.setattr(limits, name, 60)
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 1_000_000)
    monkeypatch.setattr(limits, "WRITE_SET_BYTES", 32 * limits.MIB)
    client = world.connect(1)
    client.ask("SET {k}a old")
    return client


def script(body: str) -> bytes:
    return encoded(b"EVAL", (WRITE + body).encode(), b"1", b"k")


ENDS = {
    "while true do end": b"script_time_s",
    "string.rep('x', 1e9)": b"bytes of memory",
    "local v = ('x'):rep(9e3) while true do redis.call('set', 'k', v) end": b"much (33619968",
    "for i = 1, 9 do redis.call('copy', '{k}large', '{k}' .. i) end": b"too much (33554432",
    "local v = ('x'):rep(1e6) for i = 1, 99 do redis.call('set', 'k', v) end": b"much (33619968",
    "redis.call('get', '{k}paged')": b"the reply exceeds",
    "redis.call('bitfield', 'k', 'set', 'u8', 2^32 - 1, 1)": b"bit offset",
    "redis.call('lcs', 'k', '{k}large')": b"LCS takes",
    "local k = '{k}large' redis.call('mget', k, k, k, k, k)": b"the reply exceeds",
    "redis.call('get', '{k}' .. ('x'):rep(70000))": b"key exceeds",
}
REFUSALS = {
    "redis.call('set', 'other', 1)": b"non local key",
    "redis.call('del', 'k', 'other')": b"non local key",
    "redis.call('flushall')": b"not allowed from script: 'flushall'",
    "redis.call('MOVE', 'k', '1')": b"from script: 'move', which eraft does not have",
    "redis.call('memory', 'purge')": b"'memory|purge'",
    "return redis.pcall('swapdb', 0, 1)": b"'swapdb'",
    "error('oh: ' .. redis.pcall('flushdb').err)": b"'flushdb'",
}


@pytest.mark.slow
@pytest.mark.parametrize("body", ENDS)
def test_a_script_cannot_catch_a_limit(client: Conversation, body: str) -> None:
    reply = client.ask(script(f"pcall(function() {body} end)"))
    assert reply.startswith(b"-REFUSED ") and ENDS[body] in reply and reply.endswith(NOTHING)
    assert client.ask("GET {k}a") == UNCHANGED


@pytest.mark.slow
@pytest.mark.parametrize("body", REFUSALS)
def test_a_script_that_ends_at_a_refusal_has_no_effect(client: Conversation, body: str) -> None:
    for sent in ([script(body)], ["MULTI", script(body), "EXEC"]):
        reply = client.ask(*sent)
        assert REFUSALS[body] in reply and reply.endswith(NOTHING)
        assert client.ask("GET {k}a") == UNCHANGED


def test_a_script_may_go_on_without_a_command(client: Conversation) -> None:
    body = "redis.pcall('digest', 'k') return redis.acl_check_cmd('swapdb', '0', '1') and 1 or 2"
    assert client.ask(script(body), "GET {k}a") == b":2\r\n$3\r\nnew\r\n"


@pytest.mark.parametrize(
    ("body", "text"),
    [
        ("error('mine')", b"mine"),
        ("redis.pcall('move', 'k', '1') error('mine')", b"mine"),
        ("redis.call('incr', '{k}a')", b"not an integer"),
        ("redis.call('setbit', 'k', -1, 1)", b"bit offset"),
        ("redis.call('multi')", b"not allowed from script"),
        ("redis.call('NoSuch')", b"Unknown Redis command called from script: 'nosuch'"),
    ],
)
def test_an_error_that_redis_has_too_keeps_earlier_writes(
    client: Conversation, body: str, text: bytes
) -> None:
    reply = client.ask(script(body))
    assert text in reply and not reply.endswith(NOTHING)
    assert client.ask("GET {k}a") == b"$3\r\nnew\r\n"


def test_the_next_script_does_not_see_the_dropped_writes(
    world: World, client: Conversation
) -> None:
    other = world.connect(1)
    with world.acting(1):  # both for the same entry
        client.client.receive(script("redis.call('flushall')"))
        other.client.receive(encoded(b"EVAL", b"return redis.call('get', '{k}a')", b"1", b"k"))
    assert other.ask() == UNCHANGED


@pytest.mark.slow
@pytest.mark.parametrize(
    "commands",
    [
        [script("while true do end")],
        ["BITFIELD k SET u8 4294967295 1"],
        ["LCS k {k}large"],
        ["BITOP OR k" + " {k}large" * 5],
        ["GET {k}large"] * 5,
        ["MGET k" + " {k}large" * 5],
        ["ERAFT.ONCE k t", "BITFIELD k SET u8 4294967295 1"],
        ["ERAFT.ONCE k u", *["GET {k}large"] * 3],
    ],
    ids=lambda it: str(it[-1])[:24],
)
@pytest.mark.usefixtures("estimates")
def test_a_transaction_at_a_limit_has_no_effect(client: Conversation, commands: list) -> None:
    first = commands[:1] if len(commands) > 1 else []
    reply = client.ask("MULTI", *first, "SET {k}a new", *commands[len(first) :], "EXEC")
    assert b"+QUEUED\r\n-REFUSED " in reply and reply.endswith(NOTHING)
    assert client.ask("GET {k}a") == UNCHANGED


@pytest.mark.parametrize(
    "command",
    [
        "APPEND {k}paged x",
        f"SETRANGE {{k}}b {limits.PAGED_STRING_BYTES} x",
        "EVAL \"return redis.pcall('APPEND', KEYS[1], 'x')\" 1 {k}paged",
    ],
)
def test_a_string_beyond_the_limit_of_redis_fails_alone_as_there(
    client: Conversation, command: str
) -> None:
    reply = client.ask("MULTI", "SET {k}a new", command, "EXEC", "GET {k}a")
    refusal = b"-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n"
    assert reply.endswith(b"*2\r\n+OK\r\n" + refusal + b"$3\r\nnew\r\n")


def test_a_transaction_has_no_effect_if_compiling_its_script_meets_a_limit(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SCRIPT_VARARG_EDITS", 0)
    body = f"return function({'a, ' * 30}...) return ... end"
    assert client.ask("MULTI", "SET {k}a new", script(body), "EXEC").endswith(NOTHING)
    assert client.ask("GET {k}a") == UNCHANGED


@pytest.mark.usefixtures("estimates")
def test_a_transaction_is_not_validated_by_values_that_are_about_to_grow(
    world: World, client: Conversation
) -> None:
    with one_entry(world):
        client.send(encoded(b"SET", b"{k}grows", bytes(limits.LCS_BYTES + 1)))
        client.send("MULTI", "SET {k}a new", "LCS {k}grows {k}none", "EXEC")
    assert client.received.endswith(NOTHING)
    assert client.ask("GET {k}a") == UNCHANGED


def test_a_repeated_request_is_not_refused_for_what_it_has_done(client: Conversation) -> None:
    reads = ["GETRANGE {k}r 0 0"] * 10
    sent = ("MULTI", "ERAFT.ONCE k again", *reads, "SETRANGE {k}r 8000000 x", "EXEC")
    first = client.ask(*sent)
    assert first.endswith(b":8000001\r\n")
    assert client.ask(*sent) == first


def test_a_limit_on_arguments_discards_the_transaction(client: Conversation) -> None:
    many = "BITFIELD k" + " GET u1 0" * (limits.BITFIELD_OPERATIONS + 1)
    assert b"-EXECABORT" in client.ask("MULTI", "SET {k}a new", many, "EXEC")
    assert client.ask("GET {k}a") == UNCHANGED


@pytest.mark.slow
def test_writes_and_a_cached_reply_have_to_fit_into_one_entry(client: Conversation) -> None:
    sets = [encoded(b"SET", key, bytes(7 * limits.MIB)) for key in (b"{k}a", b"{k}b")]
    reads = ["GETRANGE {k}large 0 8000000"] * 3
    sent = ("MULTI", "ERAFT.ONCE k fits", *sets, *reads, "EVAL return(1) 0", "EXEC")
    assert client.ask(*sent).endswith(b"exceed 37748736 bytes together" + NOTHING)
    assert client.ask("GET {k}a") == UNCHANGED


def test_a_limit_of_a_command_costs_no_new_runtime(world: World, client: Conversation) -> None:
    lua = world.nodes[1].service.context.scripts.lua
    client.ask(script("return 1"))
    runtime = lua._runtime
    assert client.ask(script("redis.call('lcs', 'k', '{k}large')")).endswith(NOTHING)
    assert lua._runtime is runtime


def test_a_late_copy_of_a_request_that_had_no_effect_has_none_either(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = encoded(b"ERAFT.ONCE", b"k", b"late", b"EVAL", (WRITE * 2).encode(), b"1", b"k")
    with monkeypatch.context() as patch:  # as if the machine were slow the first time
        patch.setattr(limits, "FAST_CALLS_BYTES", 0)
        patch.setattr(limits, "TRANSACTION_BYTES", 1)
        first = client.ask(sent)
    assert first.endswith(NOTHING)
    assert client.ask(sent, "GET {k}a") == first + UNCHANGED
