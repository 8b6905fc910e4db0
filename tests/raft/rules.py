"""What holds in every scenario, whatever output is recorded for it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from eraft.raft import RaftReplica, Role, RoleChange
from eraft.types import Message, MessageKind
from tests.raft.replica_disk import Entry

if TYPE_CHECKING:
    from tests.raft.script import Replica


class Rules:
    """Checks a group of replicas. A scenario that breaks a rule fails, and cannot be recorded."""

    def __init__(self, replicas: Callable[[], Iterable[Replica]]) -> None:
        self._replicas = replicas
        self._leaders: dict[int, int] = {}
        """By term."""
        self._applied: dict[int, Entry] = {}
        """By index: the entry that the first replica has applied."""
        self._asked: dict[tuple[int, int], tuple[int, set[int]]] = {}
        """By replica and read id of a read: the last entry that any replica had applied before, and
        the replicas that have answered the reader since."""

    def role_changed(self, replica: Replica, change: RoleChange) -> None:
        if change.role is Role.LEADER:
            known = self._leaders.setdefault(change.term, replica.replica_id)
            assert known == replica.replica_id, f"two leaders in term {change.term}"

    def applies(self, replica: Replica, index: int, entry: Entry) -> None:
        """Check that all replicas apply the same, and only what a majority has on disk."""
        known = self._applied.setdefault(index, entry)
        assert known == entry, f"another entry was applied at {index}"
        holders = {it.replica_id for it in self._replicas() if it.disk.has(index, entry)}
        assert replica.replica_id in holders, f"{index} is applied before it is durable here"
        for half in filter(None, (replica.disk.conf.voters, replica.disk.conf.outgoing)):
            assert 2 * len(holders & {*half}) > len(half), f"{index} is applied without a majority"

    def sends(self, replica: Replica, message: Message) -> None:
        """Check that a promise is on the sender's disk."""
        state, last = replica.disk.hard_state, replica.disk.last_index
        if message.reject or state.term > message.term:
            return
        if message.kind == MessageKind.VOTE_REPLY:
            assert (state.term, state.vote) == (message.term, message.to), "a vote is not durable"
        if message.kind == MessageKind.APPEND_REPLY:
            assert state.term == message.term, "the term of an acknowledgement is not durable"
            assert last >= message.index, "an acknowledged entry is not durable"

    def hears(self, message: Message) -> None:
        """Note which replica has answered the readers."""
        if message.kind in (MessageKind.APPEND_REPLY, MessageKind.HEARTBEAT_REPLY):
            for (reader, _), (_, answered) in self._asked.items():
                if reader == message.to:
                    answered.add(message.sender)

    def asks(self, replica: Replica, read_id: int) -> None:
        """Note what a read has to see."""
        self._asked[replica.replica_id, read_id] = max(self._applied, default=0), set()

    def may_read(self, replica: Replica, raft: RaftReplica, read_id: int, index: int) -> None:
        """Check that a read sees all that was applied, and that a leader still led."""
        applied, answered = self._asked.pop((replica.replica_id, read_id))
        assert index >= applied, f"a read as of {index}, although {applied} was applied before it"
        if raft.role is Role.LEADER:
            assert raft.log.term(index) == raft.term, "a leader reads before its first commit"
            answered.add(replica.replica_id)
            for half in filter(None, (raft.conf.voters, raft.conf.outgoing)):
                assert 2 * len(answered & {*half}) > len(half), "a read without a quorum"
