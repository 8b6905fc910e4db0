"""The calls from a node to the layers above it: the shell, the monitoring and a program's host.

Those layers are made after the node, and a simulated node lacks them. So each of them sets its own
fields of `Observers`, and a field that nobody sets does nothing. All other callbacks of a node's
parts are arguments of their constructors, which `assembly.py` passes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from eraft.jobs.declaration import QueueId


class Link(NamedTuple):
    """The connection between this node and another one, in one direction."""

    node_id: int
    outgoing: bool
    """Whether this node has dialled, and sends on it."""
    opened_ms: int
    """In Unix time."""
    unsent_bytes: int


def _ignore(*_: object) -> None:
    """Stand in for an observer that this node does not have."""


@dataclass(slots=True, eq=False)
class Observers:
    """The functions of higher layers that a node calls, in groups by the layer that sets them."""

    # The shell, in `net/`

    on_shut_out: Callable[[str], None] = _ignore
    """Called with the reason if the metaserver will never register this node."""
    describe_links: Callable[[], Sequence[Link]] = list
    """Returns the connections to and from other nodes."""

    # The monitoring, in `node/monitoring/`

    on_report: Callable[[int, dict[str, Any]], None] = _ignore
    """Called with the id and the status report of another node."""
    known_queues: Callable[[], Sequence[tuple[int, QueueId]]] = list
    """Returns all job queues, each with its database. An unused queue stays known for a day."""
    queue_databases: Callable[[], set[int]] = set
    """Returns the databases that have a known queue now."""

    # A program's `Host`

    on_leadership: Callable[[], None] = _ignore
    """Called when a replica may have begun or ceased to lead."""
    on_torn: Callable[[BaseException], None] = _ignore
    """Called with an exception that may have left an entry partly applied. The shell stops the
    node on errors, but does not catch the KeyboardInterrupt or SystemExit of a program."""
