"""The compiled handlers of compiled code do the same as the declared functions of the commands."""

import random
from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft._core.kv import apply as compiled
from eraft._core.kv import handler_table
from eraft._impl import apply, resp
from eraft._impl import row_codec as codec
from eraft._pure.kv import apply as pure
from eraft.errors import InvariantViolation
from eraft.shardkv.notifications import Notifier
from eraft.storage.replica_rows import RocksStore, StateStore
from tests.shardkv import random_commands
from tests.shardkv.group import START_MS, Group, encode
from tests.shardkv.random_writes import KEYS, draw

pytestmark = pytest.mark.slow


class Side:
    """A group whose commands are applied in one of the two ways."""

    def __init__(self, implementation: Any, store: StateStore | None, rng: random.Random) -> None:
        self.group = Group(store)
        self._implementation = implementation
        self._rng = rng

    def apply(self, monkeypatch: pytest.MonkeyPatch, payload: bytes) -> Any:
        """Apply an entry in slices; return what can be seen of it."""
        group, machine, rng = self.group, self.group.state_machine, self._rng
        replies: list[Any] = []
        with monkeypatch.context() as patch:
            patch.setattr(apply, "apply_fast_path", self._implementation.apply_fast_path)
            patch.setattr(pure, "OK", resp.OK)  # replies are kept, and each codec has its own
            group.index += 1
            machine.begin(group.index, payload)
            error = ""
            try:
                while not machine.execute(replies, rng.choice((1, 5000, limits.APPLY_WORK_BYTES))):
                    pass
            except InvariantViolation as found:
                error = str(found)
        rows = group.rows
        keys = [codec.data_key(rows.data_prefix, key) for key in KEYS]
        expiries = [rows.key_index.expiry_ms(key) for key in keys]
        count = rows.key_index.count(b"\1" * 16384, machine.clock_ms)
        due_ms = machine._data.expiries.next_ms
        return replies, error, rows.digest, expiries, count, due_ms, rows.large

    def settle(self) -> None:
        """Write the rows at some times, and read some."""
        rows, rng = self.group.rows, self._rng
        if rng.random() < 0.2:
            rows.write()
        if rng.random() < 0.3:
            rows.get(codec.data_key(rows.data_prefix, rng.choice(KEYS)))


@pytest.mark.system
@pytest.mark.parametrize("seed", range(3))
def test_compiled_handlers_do_what_the_declared_functions_do(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    rocks = RocksStore(str(tmp_path / "rocks"))
    fast, reference = Side(compiled, rocks, random.Random(1)), Side(pure, None, random.Random(2))
    for side in (fast, reference):
        side.group.rows.late_expiries = seed > 0
        side.group.rows.notifier = Notifier(side.group.rows, "EAn") if seed > 1 else None
    now_ms = START_MS
    for _ in range(1000):
        commands = [draw(rng) for _ in range(10)]
        if rng.random() < 0.1:
            commands += random_commands.entry(rng)
        now_ms += rng.choice([0, 1, 30, 1000, 3000])
        due, same = (side.group.state_machine.due(now_ms, 5) for side in (fast, reference))
        assert due == same
        payload = encode(now_ms, *commands, *due)
        if rng.random() < 0.02:
            payload = payload[: rng.randrange(8, len(payload))]
        found, expected = (side.apply(monkeypatch, payload) for side in (fast, reference))
        assert found == expected, commands
        fast.settle()
        reference.settle()
    assert fast.group.dump() == reference.group.dump()
    assert fast.group.rows.events == reference.group.rows.events
    rocks.close()


def test_there_are_handlers_for_many_commands_with_long_names() -> None:
    """Only the compiled table has these names, so Python would call them unknown."""
    group = Group()
    names = [b"_TEST.WITH.A.LONG.NAME.%d" % number for number in range(300)]
    for number, name in enumerate(names):
        handler_table.alias(name, b"INCR" if number % 2 else b"DECR")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
        assert group.entry(*([name, b"k"] for name in names)) == [-1, 0] * 150
        for name in (b"_TEST.WITH.A.LONG.NAME.", b"_TEST.WITH.A.LONG.NAME.300", b"INCR\0", b""):
            assert group.entry([name, b"k"]) == [b"ERR unknown command in the log"]
    with pytest.raises(ValueError, match="has a handler already"):
        handler_table.alias(b"SET", b"INCR")
