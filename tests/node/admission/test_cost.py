"""Writes cost what they are weighed at, and commands that need no value do not read it."""

from typing import Any

import pytest

from eraft import limits
from eraft._shared import pending_replies
from eraft.node.admission import cost
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from eraft.shardkv.handlers import READS, WRITES
from eraft.shardkv.rdb import dump_format
from eraft.shardkv.shard_state_machine import ShardStateMachine, TurnOver
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from tests.shardkv.group import START_MS, Group, encode

LARGE = bytes(1 * limits.MIB)
SMALL_BYTES = 64 * limits.KIB

SPECIAL = {
    b"BITFIELD": ["k", "SET", "u8", 0, 1],
    b"BITOP": ["NOT", "k", "k"],
    b"DELEX": ["k", "IFEQ", 1],
    b"MSETEX": [1, "k", 1, "KEEPTTL"],
    b"ERAFT.RESTORE": ["k", bytes(17)],
    b"RESTORE": ["k", 0, dump_format.dump(b"x"), "REPLACE"],
}
"""Arguments that do not follow from the syntax line."""
ON_STRINGS = [name for name in WRITES if not ALL_COMMANDS[name].on_collections]


def on_a_value(name: bytes) -> list[Any]:
    """Return the arguments of a write on the key `k`."""
    if name in SPECIAL:
        return SPECIAL[name]
    keys, args = iter(("k", "{k}other")), list[Any]()
    for argument in ALL_COMMANDS[name].syntax.arguments:
        if argument.name == "time" and argument.read is not None:
            args.append(100_000 if argument.read(b"1").relative else 4_000_000_000_000)
        else:
            args.append(next(keys) if argument.is_key else 1)
    return args


def work(group: Group, *args: Any) -> int:
    """Return what a command costs."""
    before_bytes = group.rows.work_bytes
    group.execute(*args)
    return group.rows.work_bytes - before_bytes


@pytest.mark.slow
@pytest.mark.parametrize(
    "args",
    [
        *([name.decode(), *on_a_value(name)] for name in ON_STRINGS),
        ["SET", "k", "x", "GET"],
        ["SET", "k", "x", "NX", "GET"],
        ["SET", "k", "x", "NX"],
        ["SET", "k", "x", "KEEPTTL"],
        ["SET", "k", "x", "EX", "10"],
        ["SET", "k", "x", "IFEQ", "y"],
        ["BITFIELD", "k", "GET", "u8", 0],
        ["BITOP", "OR", "{k}none", "k"],
    ],
    ids=lambda args: " ".join(map(str, args)),
)
def test_a_write_that_copies_the_old_value_is_weighed_so(group: Group, args: list[Any]) -> None:
    group.execute("SET", "k", LARGE, "PX", 1_000_000)
    sent = [arg if isinstance(arg, bytes) else str(arg).encode() for arg in args]
    admitted = validation.admit(validation.lookup(sent), sent)
    copies = work(group, *args) > SMALL_BYTES
    assert copies == ALL_COMMANDS[admitted[0]].copies_value(admitted)


def test_adding_long_numbers_is_weighed_by_their_digits(group: Group) -> None:
    """The few bytes of 1e4900 do not show it, nor do those of a number that is added to it."""
    for key, amount, is_expensive in (
        ("k", "1e4900", True),
        ("k", "1", True),
        ("other", "1.5", False),
    ):
        size_bytes = group.execute("STRLEN", key)
        sent = [b"INCRBYFLOAT", key.encode(), amount.encode()]
        weight_bytes = cost.estimate(sent, lambda _, size_bytes=size_bytes: size_bytes)
        assert (weight_bytes > limits.CHEAP_WRITE_BYTES) == is_expensive
        assert (work(group, *sent) > limits.CHEAP_WRITE_BYTES) == is_expensive


@pytest.mark.parametrize(
    "args",
    [
        ["APPEND", "k", "x" * 50],
        ["SETRANGE", "k", 200, "x"],
        ["SETRANGE", "k", 0, "x"],
        ["SETBIT", "k", 2000, 1],
        ["SETBIT", "k", 0, 1],
        ["BITFIELD", "k", "GET", "u8", 9000, "SET", "u9", 2000, 1],
        ["BITOP", "XOR", "k", "k", "k"],
        ["GETEX", "k"],
        ["INCRBYFLOAT", "k", "1e4900"],
    ],
)
def test_the_size_that_a_write_leaves_is_not_underestimated(group: Group, args: list[Any]) -> None:
    group.execute("SET", "k", "1" * 100)
    sent = [str(arg).encode() for arg in args]
    ((key, size_bytes),) = cost.sizes_after(sent, lambda _: 100)
    group.execute(*args)
    assert key == b"k"
    assert size_bytes >= group.execute("STRLEN", "k")


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(name.decode() for name in READS))
def test_a_read_that_needs_no_value_does_not_copy_it(group: Group, name: str) -> None:
    group.execute("SET", "k", LARGE)
    others = {"GETRANGE": [0, 0], "SUBSTR": [0, 0], "GETBIT": [0], "LCS": ["k"]}
    args = [name, "k", *others.get(name, [])]
    copies = work(group, *args) > SMALL_BYTES
    assert copies == (name in ("GET", "MGET", "BITCOUNT", "DUMP", "PFCOUNT"))


def test_an_entry_that_is_much_work_is_executed_in_parts() -> None:
    """However it is cut, rows and replies are those of the whole."""
    whole = Group()
    parts = Group()
    commands = [[b"SET", b"k", LARGE], *([b"APPEND", b"k", b"%d" % n] for n in range(40))]
    expected = whole.entry(*commands)
    replies: list[Any] = []
    parts.state_machine.begin(2, encode(START_MS, *commands))
    calls = 1
    while not parts.state_machine.execute(replies, 4 * len(LARGE)):
        calls += 1
    parts.rows.set_applied(2, 1, START_MS)
    assert 10 <= calls <= 41
    assert replies == expected
    assert parts.dump() == whole.dump()


def test_exists_of_keys_that_have_to_be_read_is_too_much_for_a_turn(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 3 * len(LARGE))
    state_machine = ShardStateMachine(ReplicaRows(_ForgetfulStore(), 1))
    args = [b"EXISTS", *(b"%d" % n for n in range(10))]
    with pytest.raises(TurnOver):
        state_machine.read(args, 0, 0, pending_replies.Counts())


class _ForgetfulStore(MemoryStore):
    """Every key has a large value, which has to be read the first time."""

    def __init__(self) -> None:
        super().__init__()
        self.known: set[bytes] = set()

    def head(self, key: bytes) -> tuple[bytes, int]:
        if key not in self.known:
            self.known.add(key)
            self.copied_bytes += len(LARGE)
        return bytes(17), len(LARGE)


def test_a_move_makes_no_element_larger() -> None:
    """Otherwise it would need more room on a full disk than the manual says."""
    sizes = {b"from": 5000, b"to": 4000}
    assert dict(cost.sizes_after([b"RPOPLPUSH", b"from", b"to"], sizes.get)) == {b"to": 5000}
