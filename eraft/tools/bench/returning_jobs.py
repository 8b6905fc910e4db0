"""The wait for popped jobs that may still return to the queues of a benchmark.

A popped job stays in a *ticket* until its worker is known to have it. If the worker's node fails
before that, the job returns, and creates its list again even after a DEL. No time bounds that
return, because each new leader waits anew for the failed node. So the benchmark asks the leader.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from functools import partial
from typing import Final

from eraft.errors import EraftError
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.elections import through_elections
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed

_POLL_S: Final = 0.1
_ANSWER_S: Final = 3.0
"""After this long, the next node is asked. A node that hangs must not use up the patience."""
_LEADER_S: Final = 30.0
"""The wait gives up if no leader has answered for so long."""
_PATIENCE_S: Final = 120.0
"""The wait gives up if there are still tickets after so long."""


class _EarlierNode(CommandFailed):
    """No leader has answered, but a node of an earlier release may lead."""


def wait_for_all(nodes: Nodes, keys: Iterable[str]) -> None:
    """Return once no job can return to these keys of database 0.

    Raises:
        admin.Unsupported: the leader may run an earlier release, which cannot tell.
        EraftError: no leader has answered, or some tickets have stayed for too long.
    """
    deadline_s = time.monotonic() + _PATIENCE_S
    for key in keys:
        while _count_tickets(nodes, key):
            if time.monotonic() > deadline_s:
                raise CommandFailed(f"popped jobs can still return after {_PATIENCE_S:g} s")
            time.sleep(_POLL_S)


def _count_tickets(nodes: Nodes, key: str) -> int:
    """Wait for a leader that can tell. One may yet be elected, unless all nodes are older."""
    try:
        return through_elections(partial(_ask_leader, nodes, key), timeout_s=_LEADER_S)
    except _EarlierNode as error:
        raise admin.Unsupported(admin.EARLIER) from error


def _ask_leader(nodes: Nodes, key: str) -> int:
    """Ask the nodes in turn, because only the present leader of the key answers."""
    errors = []
    for _ in range(len(nodes.addresses)):
        try:
            reply = admin.ask(nodes.first, "TICKETS", 0, key, answer_s=_ANSWER_S)
            return int(reply["tickets"])
        except EraftError as error:
            errors.append(error)
            nodes.rotate()
    if all(map(admin.is_unknown_command, errors)):
        raise admin.Unsupported(admin.EARLIER)
    if any(map(admin.is_unknown_command, errors)):
        raise _EarlierNode(admin.EARLIER)
    raise CommandFailed(f"no leader answers: {'; '.join(dict.fromkeys(map(str, errors)))}")
