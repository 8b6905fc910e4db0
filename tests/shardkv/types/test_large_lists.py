"""A large list between the turns of a write, during a move, and after a restart."""

import pytest

from eraft import limits
from eraft._impl import entry_log, resp
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import EntryKind
from tests.hot.parsing import command
from tests.shardkv.group import Group, encode
from tests.shardkv.mover import FIRST, KEYS, LAST, Mover
from tests.shardkv.types.trees import make_tiny

KEY = KEYS[0].encode()
OTHER = b"{%b}other" % KEY
ELEMENTS = [b"%d" % number for number in range(400)]


@pytest.fixture
def group(monkeypatch: pytest.MonkeyPatch) -> Group:
    """A group with a list, on which a turn has time for few elements."""
    make_tiny(monkeypatch)
    group = Group()
    group.execute("RPUSH", KEY, *ELEMENTS)
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 10 * limits.ELEMENT_WORK_BYTES)
    return group


def test_a_transaction_that_compiled_code_has_begun_is_torn(group: Group) -> None:
    inner = command(b"INCR", OTHER) + command(b"COPY", KEY, OTHER, b"REPLACE")
    payload = encode(group.wall_ms, [b"_EXEC", KEY, b"", inner])
    entry, digest = entry_log.encode_entry(1, EntryKind.COMMANDS, payload), group.rows.digest
    index = group.index + 1
    assert group.state_machine.execute_fast_path(index, entry, [], limits.MIB)[0] == index
    assert group.rows.torn or group.rows.digest == digest, "the pure twin begins none"


def test_a_move_takes_along_the_pages_of_a_long_write_after_its_first_pass(group: Group) -> None:
    mover = Mover(5, FIRST, LAST, group, Group(own=None))
    mover.begin()
    mover.copy()
    assert group.execute("COPY", KEY, OTHER) == 1
    mover.freeze()
    mover.copy()
    assert mover.activate() == resp.OK
    assert mover.target.execute("LRANGE", OTHER, 0, -1) == ELEMENTS


def test_a_key_with_a_large_element_is_still_large_after_a_restart(group: Group) -> None:
    """Otherwise its pops would be admitted without room for their replies."""
    group.execute("RPUSH", KEY, bytes(limits.CACHED_ROW_BYTES + 1))
    group.rows.write()
    restarted = ShardStateMachine(ReplicaRows(group.rows.store, group.rows.generation))
    assert restarted.rows.large_rows == group.rows.large != set()
