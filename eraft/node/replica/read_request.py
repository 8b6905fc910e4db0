"""The interface of a read to the replica that serves it.

`Replica.read` takes any `Read`, and later calls `serve`, `reroute` or `expire` on it. The reads of
client connections are in `clients/shard_reads.py`. The two classes at the end of this file are for
reads that have no connection.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from eraft.errors import stops_node
from eraft.node.turn import Turn


class ReadClient(Protocol):
    """The origin of a read: a client connection, or a single read of a program or operator."""

    reads_large: bool
    """Whether its last read was large."""

    @property
    def gone(self) -> bool:
        """Whether the client can no longer be answered."""


class Read(Protocol):
    """A request that waits until its read index is confirmed and applied.

    It may read keys, the config table, or a program's own state machine. With `after_writes`, all
    writes that this replica has taken so far have to be applied first. The replica then sets
    `barrier` to the index of the last of these writes.
    """

    after_writes: bool
    barrier: int
    deadline_s: float

    @property
    def client(self) -> ReadClient:
        """The client that waits for the read."""

    def serve(self, replica: Any) -> bool:
        """Answer from applied state; return False if the log's clock has to advance first."""

    def reroute(self) -> None:
        """Have another replica serve the read: this one cannot, and nothing was executed."""

    def expire(self) -> None:
        """Answer that the read was not executed, as its deadline has passed.

        The read must not ask for a new read index instead. It could then overtake the writes that
        it has waited for.
        """

    def close_on_error(self, error: Exception) -> None:
        """End the client because of an error in a method above. Raise a fatal error again."""


class LoneRead:
    """The fields of a read without a connection: it is its own client."""

    __slots__ = ("after_writes", "barrier", "deadline_s", "reads_large")

    gone = False

    def __init__(self, turn: Turn) -> None:
        self.after_writes = False
        self.barrier = 0
        self.deadline_s = turn.now_s + turn.answer_s
        self.reads_large = False

    @property
    def client(self) -> ReadClient:
        """The read itself."""
        return self


class AnsweredRead(LoneRead):
    """A read of an operator or a node, which ends in one JSON answer whatever happens to it."""

    __slots__ = ("_expired", "_on_answer", "_read", "_rerouted")

    def __init__(
        self,
        turn: Turn,
        read: Callable[[], dict[str, Any]],
        on_answer: Callable[[dict[str, Any]], None],
        *,
        rerouted: dict[str, Any],
        expired: dict[str, Any],
    ) -> None:
        super().__init__(turn)
        self._read = read
        self._on_answer = on_answer
        self._rerouted = rerouted
        self._expired = expired

    def serve(self, _replica: object) -> bool:
        self._on_answer(self._read())
        return True

    def reroute(self) -> None:
        self._on_answer(self._rerouted)

    def expire(self) -> None:
        self._on_answer(self._expired)

    def close_on_error(self, error: Exception) -> None:
        if stops_node(error):
            raise error
        self._on_answer({"error": f"{type(error).__name__}: {error}"})
