"""The states of a client connection: the events that it awaits before more input is parsed.

`Connection.awaits` holds the state. Each `Event` below is a table of transitions, which is used as
in `awaits = PAUSED[awaits]`. The tables follow from these rules:

- Commands take effect in the order in which they were sent. One command may be held until the
  connection is resumed. Nothing behind it is parsed.
- A write waits until the reads before it are answered, and so does a command that asks the
  metaserver. Reads that ride through the log with writes have their own rules, in the parser.
- A read that has to wait once more can get a later read index than the reads behind it. So those
  reads wait for it, and nothing is parsed until all reads are answered.
- A blocking command waits until all commands before it are answered.

Two flags of the connection stop it in any state:

- With `output_full`, the client does not read its replies, and the node does nothing for it. Only a
  subscriber can still change its subscriptions, up to a limit.
- With `closed`, nothing more is parsed. The earlier reads are still answered, in order.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final, NoReturn, TypeAlias


class Awaited(StrEnum):
    """The event that has to happen before more is parsed."""

    TURN = "the connection is resumed"
    READS = "all reads are answered"
    WRITE = "an expensive write is in an entry"
    METASERVER = "the metaserver has answered a command"
    UNBLOCKED = "a blocking command has ended"


State: TypeAlias = Awaited | None
"""The state is None while input is parsed as it comes."""


class Event(dict[State, State]):
    """An event, as a map from the present state to the next. It cannot happen in other states."""

    def __init__(self, name: str, next_states: Mapping[State, State]) -> None:
        super().__init__(next_states)
        self._name = name

    def __missing__(self, state: State) -> NoReturn:
        raise AssertionError(f"{self._name} while a connection waits until {state}")


TURN, READS, WRITE, METASERVER, UNBLOCKED = Awaited

PAUSED: Final = Event("paused", {None: TURN, TURN: TURN, READS: READS})
"""The turn has no work left, or a command is held: for a leader, a batch or earlier reads."""
READ_POSTPONED: Final = Event(
    "read postponed", {None: READS, TURN: READS, READS: READS, UNBLOCKED: UNBLOCKED}
)
WRITE_QUEUED: Final = Event("expensive write queued", {None: WRITE})
METASERVER_ASKED: Final = Event("metaserver asked", {None: METASERVER})
BLOCKED: Final = Event("blocked", {None: UNBLOCKED})
DONE: Final = Event("done", {WRITE: TURN, METASERVER: TURN, UNBLOCKED: TURN})
"""The awaited event has happened; the connection is resumed next."""
RESUMED: Final = Event(
    "resumed",
    {None: None, TURN: None, READS: None, **{it: it for it in (WRITE, METASERVER, UNBLOCKED)}},
)
"""In the state READS, this happens only when no reads are left."""
