"""Commands on many keys and large transactions take several turns, and nobody sees a part."""

from typing import Any

import pytest

from eraft import IMPL, limits
from eraft.shardkv import transactions
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from eraft.shardkv.types.keyspace import View
from tests.sim.conversation import encoded
from tests.sim.opening import opened

KEYS = [b"{k}%d" % number for number in range(1024)]
"""Too many for a compiled handler."""
PAIRS = [word for key in KEYS for word in (key, b"1")]
SETS = [encoded(b"SETRANGE", key, b"0", b"1") for key in KEYS]
NONE, ALL = b":0\r\n", b":2\r\n"


@pytest.mark.parametrize(
    ("sent", "before", "after"),
    [
        ([encoded(b"MSET", *PAIRS)], NONE, ALL),
        ([encoded(b"MSETNX", *PAIRS)], NONE, ALL),
        ([encoded(b"DEL", *KEYS, KEYS[0])], ALL, NONE),
        ([b"MULTI\r\n", *SETS[:100], *SETS[-100:], b"EXEC\r\n"], NONE, ALL),
    ],
    ids=["MSET", "MSETNX", "DEL", "EXEC"],
)
def test_a_write_of_many_keys_is_atomic_over_several_turns(
    monkeypatch: pytest.MonkeyPatch, sent: list[bytes], before: bytes, after: bytes
) -> None:
    world = opened(nodes=1)
    writer, reader, rows = world.connect(1), world.connect(1), world.nodes[1].replicas[1].rows
    if before == ALL:
        writer.ask(encoded(b"MSET", *PAIRS))
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 64 * limits.COMMAND_WORK_BYTES)
    writer.send(*sent)
    torn = 0
    for _ in range(100):
        world.step()
        torn += rows.torn
        reader.send(encoded(b"EXISTS", KEYS[0], KEYS[-1]))
    world.settle()
    assert torn > 3 and reader.received.endswith(after)
    assert set(reader.received.splitlines(keepends=True)) <= {before, after}


@pytest.mark.skipif(IMPL == "python", reason="only compiled code has its own view")
def test_a_transaction_pauses_on_the_compiled_view_and_executes_each_command_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world, spec, keys = opened(nodes=1), ALL_COMMANDS[b"BITFIELD"], KEYS[:100]
    writer, rows, declared = world.connect(1), world.nodes[1].replicas[1].rows, spec.function
    pauses, calls = 0, []

    def function(view: View, *values: Any, **options: Any) -> Any:
        calls.append((pauses, isinstance(view, View)))
        return declared(view, *values, **options)

    monkeypatch.setattr(spec, "function", function)
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 64 * limits.COMMAND_WORK_BYTES)
    writer.send("MULTI", *(b"BITFIELD %b INCRBY u8 0 1\r\n" % key for key in keys), "EXEC")
    while b"*" not in writer.received:
        world.step()
        pauses += rows.torn
    turns, in_python = zip(*calls[-len(keys) :], strict=True)  # a dry run may come before these
    assert len(set(turns)) > 2 and not any(in_python)
    assert writer.received.endswith(b"*100\r\n" + b"*1\r\n:1\r\n" * 100)
    assert writer.ask(encoded(b"MGET", *keys)) == b"*100\r\n" + b"$1\r\n\1\r\n" * 100


@pytest.mark.parametrize(
    ("name", "reply"),
    [(b"MGET", b"*1024\r\n" + b"$1\r\n1\r\n" * 1024), (b"EXISTS", b":1024\r\n")],
    ids=["MGET", "EXISTS"],
)
def test_a_read_of_many_keys_takes_several_turns(
    monkeypatch: pytest.MonkeyPatch, name: bytes, reply: bytes
) -> None:
    world = opened(nodes=1)
    world.connect(1).ask(encoded(b"MSET", *PAIRS))
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 16 * limits.COMMAND_WORK_BYTES)
    reader, had_job = world.connect(1), False
    reader.send(encoded(name, *KEYS))
    while not reader.received:
        world.step()
        had_job |= bool(world.nodes[1].turn.jobs)
    assert had_job and reader.received == reply


def test_the_leader_notes_only_the_large_values_of_many() -> None:
    world = opened()
    leader = world.leader(1)
    expensive = world.nodes[leader].replicas[1].expensive
    large = bytes(limits.CHEAP_WRITE_BYTES)
    world.connect(leader).send(encoded(b"MSET", *PAIRS, b"{k}large", large))
    for _ in range(100):
        if not expensive.sizes:
            world.run_one()
    assert list(expensive.sizes.values()) == [len(large)]


def test_the_first_command_of_a_transaction_is_found_without_reading_the_others() -> None:
    """The slow log shows it. Here the others cannot be read."""
    request = transactions.command(transactions.EXEC, KEYS[0], SETS[0] + b"?", None)
    assert next(transactions.parts(request)) == [b"SETRANGE", KEYS[0], b"0", b"1"]
