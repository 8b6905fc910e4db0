"""The interface between a Raft group and its state machine.

A replica passes each committed entry to a `StateMachine`. The state machines of the data groups
(`eraft.shardkv`) and of the metaserver implement this protocol. A program's own state machine
follows `eraft.storage.hosted_rows.StateMachine`, whose rows have the program's keys.
"""

from collections.abc import Callable
from typing import Any, Protocol, TypeAlias

from eraft.storage.replica_rows import ReplicaRows


class StateMachine(Protocol):
    """The state machine of any group. `eraft.storage.hosted_rows.StateMachine` has the rules.

    The keys of eraft's own state machines are those of the store: they begin with the replica's
    generation, which changes with every installed snapshot.

    Reads are methods of the state machine: the host calls them with the same `ReplicaRows`, once a
    read index is confirmed and applied.
    """

    def apply(
        self,
        rows: ReplicaRows,
        index: int,
        term: int,
        payload: bytes,
        replies: list[Any] | None,
    ) -> None:
        """Apply one committed COMMANDS entry.

        Args:
            rows: The replica's rows; the only place to write to.
            index: Log index of the entry, greater than that of every earlier entry.
            term: Term of the entry.
            payload: The proposed command, byte for byte.
            replies: On the replica that answers clients, the list to which the state machine
                appends one reply for each command of the payload, in order; None elsewhere. For
                `eraft.host` a payload is one command.
        """


StateMachineFactory: TypeAlias = Callable[[int, ReplicaRows], StateMachine]
"""Makes the state machine of a group from the group's gid and the rows of a replica."""
