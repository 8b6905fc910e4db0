"""Exceptions in the code that runs for a command beside its function: the node serves on."""

from collections.abc import Iterator
from typing import Any

import pytest

from eraft.databases import MODES
from eraft.node.admission import cost
from eraft.node.session.reply_queue import ReplyQueue
from eraft.shardkv import internal_errors, transactions, waits
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from tests.node.tickets.workers import let_tickets_be_logged
from tests.sim import conversation
from tests.sim import planted_exceptions as planted
from tests.sim.conversation import Conversation, encoded
from tests.sim.internal_errors import answered
from tests.sim.world import World

ERROR = b"-BUG internal error\r\n"


def fail(*_: Any, **__: Any) -> None:
    raise planted.Planted


@pytest.fixture(params=MODES)
def world(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.setattr(ReplyQueue, "close_on_error", conversation.close_on_error)
    world = planted.cluster(request.param)
    with answered():
        yield world
        assert internal_errors.counts
        assert connect(world).ask("SET next client") == b"+OK\r\n"
        planted.assert_equal_replicas(world)


def connect(world: World) -> Conversation:
    return world.connect(world.leader(1))


@pytest.mark.slow
def test_in_the_check_of_arguments_it_is_the_reply(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ALL_COMMANDS[b"LCS"], "check", fail)
    assert connect(world).ask("LCS k k", "INCR k") == ERROR + b":1\r\n"


def test_in_the_search_for_keys_it_is_the_reply(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ALL_COMMANDS[b"ZDIFF"].syntax, "keys", fail)
    assert connect(world).ask("ZDIFF 1 k", "INCR k") == ERROR + b":1\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["estimate", "sizes_of_all", "filled_keys"])
def test_in_an_estimate_the_write_is_executed(
    world: World, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setattr(cost, name, fail)
    assert connect(world).ask("SETRANGE k 999999 x") == b":1000000\r\n"


def test_elsewhere_in_admission_the_write_is_not_executed(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = connect(world)
    with monkeypatch.context() as patch:
        patch.setattr(cost, "has_short_reply", fail)
        assert client.ask("SETRANGE k 999999 x").startswith(b"-ERR") or client.closed
    assert connect(world).ask("EXISTS k") == b":0\r\n"


def test_in_a_keyless_command_the_rest_of_the_transaction_is_executed(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transactions, "wrong_arity", fail)
    reply = connect(world).ask("MULTI", "PING a b", "INCR k", "EXEC")
    assert reply.endswith(b"*2\r\n" + ERROR + b":1\r\n")


def test_in_a_scan_it_is_the_reply_and_ends_a_script(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ALL_COMMANDS[b"KEYS"], "function", fail)
    client = connect(world)
    assert client.ask("KEYS *") == ERROR
    reply = client.ask(planted.requests([b"KEYS", b"*"])["script"])
    assert reply == b"-REFUSED internal error; nothing was executed\r\n"
    assert client.ask(b"EXISTS %b\r\n" % planted.COUNTER) == b":0\r\n"


def test_in_the_condition_of_a_wait_the_command_is_executed(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = connect(world)
    assert client.ask("XREAD BLOCK 0 STREAMS jobs 0") == b""  # no compiled handler serves it
    let_tickets_be_logged(world)
    planted.assert_equal_replicas(world)  # the bug has to begin at the same entry for all
    monkeypatch.setattr(waits.Entries, "holds", fail)
    assert connect(world).ask("XADD jobs 1-1 f job") == b"$3\r\n1-1\r\n"
    world.until(lambda: client.received.endswith(b"job\r\n"))


def test_no_script_sees_half_a_command_of_the_one_before(world: World) -> None:
    failing, reading = connect(world), connect(world)
    script = b"return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"
    if world.standalone:  # a batch of its own
        reading = world.connect(world.others(failing.node_id)[0])
    with planted.after_change(ALL_COMMANDS[b"INCRBYFLOAT"], on_write_sets=True):
        connect(world).send("SET {k}busy 1")  # both wait for this entry, and share the next one
        failing.send(encoded(b"EVAL", script, b"1", b"{k}f", b"INCRBYFLOAT", b"1"))
        reading.send(encoded(b"EVAL", script, b"1", b"{k}torn", b"APPEND", b"x"))
        world.until(lambda: bool(reading.received))
    assert reading.received == b":1\r\n"
