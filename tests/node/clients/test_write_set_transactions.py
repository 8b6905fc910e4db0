"""A transaction on a write set uses compiled handlers, as the calls of a script do."""

from typing import Any

import pytest

import eraft
from eraft import limits
from eraft._impl import hashing
from eraft.node.execution import transaction_calls
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.opening import opened

compiled = pytest.mark.skipif(eraft.IMPL != "cython", reason="only compiled code has handlers")


@pytest.fixture
def declared(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The names of the commands that were left to their declared functions."""
    names = list[bytes]()

    class Watched(dict):
        """`call_declared` is compiled, but it looks for each of its commands here."""

        def __contains__(self, name: Any) -> bool:
            names.append(name)
            return super().__contains__(name)

    monkeypatch.setattr(transaction_calls, "KEYLESS", Watched(transaction_calls.KEYLESS))
    return names


@compiled
def test_only_commands_without_a_compiled_handler_are_left_to_their_functions(
    client: Conversation, declared: list[bytes]
) -> None:
    commands = "RPUSH k a", "EVAL_RO 'return 7' 1 k", "RPUSH k b", "RPOPLPUSH k {k}2", "BLPOP k 0"
    assert client.ask("MULTI", *commands, "EXEC").endswith(
        b"*5\r\n:1\r\n:7\r\n:2\r\n$1\r\nb\r\n*2\r\n$1\r\nk\r\n$1\r\na\r\n"
    )
    assert declared == [b"EVAL_RO", b"BLPOP"]


def test_its_writes_are_logged_for_the_bucket_of_their_keys() -> None:
    world = opened(groups=2, nodes=1)
    owners, client = world.table.owners(), world.connect(1)
    key = next(it for it in "abcd" if owners[hashing.bucket_of(it.encode())] != owners[0])
    client.ask(f"WATCH {key}", "MULTI", f"INCR {key}", f"INCR {key}", "EXEC")
    assert client.ask(f"GET {key}") == b"$1\r\n2\r\n"


@compiled
def test_many_cheap_commands_are_too_much_for_a_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    world = opened(nodes=1, conditions=Conditions(turn_us=(20_000, 20_000)))
    client = world.connect(1)
    monkeypatch.setattr(limits, "TRANSACTION_WORK_BYTES", limits.MIB)
    monkeypatch.setattr(limits, "LONG_SLICE_S", 2e-6)
    client.send("WATCH k", "MULTI", *["INCR k"] * 3000, "EXEC")
    world.until(lambda: world.nodes[1].replicas[1].reserved)
    world.until(lambda: client.received.endswith(b":3000\r\n"))
