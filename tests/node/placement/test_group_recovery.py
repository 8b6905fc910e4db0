"""Disaster recovery: the state of a group that has lost its other replicas."""

from types import SimpleNamespace

from eraft import limits
from eraft._impl import entry_log, resp
from eraft.node.placement.group_recovery import Recovery
from eraft.raft.kinds import COMMANDS, NOOP
from eraft.shardkv.moves import bucket_transfer
from eraft.types import ConfState, GroupState, HardState


def test_only_moves_that_are_certainly_committed_count() -> None:
    batch = resp.WriteBatch(b"", limits.ENTRY_TARGET_BYTES, lambda: None)
    batch.add([min(bucket_transfer.COMMANDS), b"1"])
    payload = batch.take(1)
    found = entry_log.EntryLog(4, 1)
    for _ in range(3):
        found.append(1, COMMANDS, payload)
    journal = SimpleNamespace(log=SimpleNamespace(load=lambda *_: found))
    host = SimpleNamespace(journal=journal, state_machine=None)
    recovery = Recovery(host, SimpleNamespace(), lambda *_: None)
    old = GroupState(1, 1, 1, ConfState(()), hard_state=HardState(term=1, commit=6))
    entries = recovery._unapplied(old, SimpleNamespace(applied=lambda: (4, 1, 0)))
    assert [entries.kind(index) for index in (5, 6, 7)] == [COMMANDS, COMMANDS, NOOP]
