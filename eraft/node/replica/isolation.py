"""Isolation of a replica from its group: quarantine, suspension, and setting it aside."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Protocol

from eraft._impl import entry_log
from eraft.diagnosis.faults import Code, Fault
from eraft.node.replica.install import Installer
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.turn import LocalReplica
from eraft.storage.items import group_state_item
from eraft.types import GroupState, HardState, Message


class Isolated(LocalReplica, Protocol):
    """The replica to isolate; see `Replica` for the methods."""

    host: ReplicaHost
    entries: entry_log.EntryLog
    installer: Installer

    @property
    def state(self) -> GroupState: ...
    def process_ready(self) -> None: ...
    def send(self, message: Message) -> None: ...


class Isolation:
    """Retires a replica that is still a member of its group. Its data stays on the disk."""

    def __init__(self, replica: Isolated, retire: Callable[[], None]) -> None:
        self._replica, self._retire = replica, retire
        self._host, self._raft, self._installer = replica.host, replica.raft, replica.installer

    def quarantine(self, why: str, index: int, term: int) -> None:
        """Take part in nothing until replaced: the entry at `index` shows a wrong state."""
        # The quarantine is durable as soon as the node's next record is. Should a crash
        # come first, the next check finds the same.
        self._raft.broadcast_commit()  # the verdict is committed, and the others may not know yet
        for message in self._raft.ready().messages:
            self._replica.send(message)
        state = self._take_out(f"{why} (until this replica is replaced)")
        state = replace(state, base_index=index, base_term=term)
        self._host.journal.persist(group_state_item(state))
        self._host.journal.call_durable(
            partial(self._host.listener.on_quarantine_logged, state.gid)
        )

    def suspend(self, why: str) -> None:
        """Take part in nothing until the node starts again."""
        # For faults that a peer can cause, and errors in `apply` that a new version can
        # correct: neither may stop the node, or take out the replica for good.
        self._take_out(Fault(f"{why} (until this node starts again)", Code.SUSPENDED))

    def set_aside(self, why: str) -> None:
        """Take part in nothing, but keep all that this replica has, for a recovery of the group."""
        self._replica.process_ready()
        self._take_out(why)

    def _take_out(self, why: str) -> GroupState:
        """Take part in nothing; return the state that this replica had, to the end of its log.

        Nothing that is applied since the last rows were written is kept.
        """
        raft = self._raft
        raft.step_down("it is quarantined")
        hard_state = HardState(raft.term, raft.vote, raft.commit)
        state = replace(
            self._replica.state,
            hard_state=hard_state,
            base_index=self._replica.entries.last_index,
            base_term=self._replica.entries.last_term,
            quarantined=why,
        )
        if self._installer.under_way:
            # The replica keeps the snapshot's rows. Later entries were not persisted.
            self._installer.persist(replace(hard_state, commit=0))
        self._retire()
        self._host.listener.on_quarantined(state)
        return state
