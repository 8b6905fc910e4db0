"""Isolation of a replica from its group: quarantine, suspension, and setting it aside.

In all three cases, the replica no longer votes, serves or applies. They differ in how that ends:

- A replica is quarantined if its state is wrong. The log records that, so it lasts until the
  replica is replaced.
- A replica is suspended if it cannot apply an entry. That lasts until the node starts again.
- A replica is set aside so that an operator can recover its group from the data.
"""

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


class CannotApply(Exception):
    """This process cannot apply an entry, but another process or a later release may be able to.

    The replica is suspended, even if it leads. The text gives the reason.
    """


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
        self._replica = replica
        self._retire = retire
        self._host = replica.host
        self._raft = replica.raft
        self._installer = replica.installer

    def quarantine(self, why: str, index: int, term: int) -> None:
        """Take the replica out until it is replaced: the entry at `index` shows a wrong state."""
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
        """Take the replica out until the node starts again."""
        # This is for faults that a peer can cause, and for errors in `apply` that a new release can
        # correct. Neither may stop the node, or take the replica out for good.
        self._take_out(Fault(f"{why} (until this node starts again)", Code.SUSPENDED))

    def set_aside(self, why: str) -> None:
        """Take the replica out, but keep all that it has for a recovery of the group."""
        self._replica.process_ready()
        self._take_out(why)

    def _take_out(self, why: str) -> GroupState:
        """Retire the replica; return the state that it had, up to the end of its log.

        Changes that were applied since the rows were last written are dropped.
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
