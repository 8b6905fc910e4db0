"""The wait for popped jobs that may still return to the queues of a benchmark.

A popped job stays in a *ticket* until its worker is known to have it. If the worker's node fails
before that, the job returns, and creates its list again even after a DEL. No time bounds that
return, because each new leader waits anew for the failed node. So the benchmark asks the leader.
"""

from __future__ import annotations

import sys
import time
from typing import Final

from eraft.errors import EraftError
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.elections import through_elections
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import progress_line

_POLL_S: Final = 0.1
_ANSWER_S: Final = 3.0
"""After this long, the next node is asked. A node that hangs must not use up the patience."""
_LEADER_S: Final = 30.0
"""The wait gives up if no leader has answered for so long."""
_PATIENCE_S: Final = 120.0
"""The wait gives up if there are still tickets after so long."""


class ReturningJobs:
    """The tickets of the one bucket that has all queues of a benchmark."""

    def __init__(self, nodes: Nodes, bucket: int) -> None:
        self._nodes = nodes
        self._bucket = bucket

    def wait_for_all(self, run_name: str) -> None:
        """Return once no job can return to a key of this run; EraftError if that stays unknown."""
        deadline_s = time.monotonic() + _PATIENCE_S
        while through_elections(lambda: self._count(run_name), timeout_s=_LEADER_S):
            if time.monotonic() > deadline_s:
                raise CommandFailed(f"popped jobs can still return after {_PATIENCE_S:g} s")
            time.sleep(_POLL_S)

    def _count(self, run_name: str) -> int:
        """Return the number of the run's tickets. After a failure, the next node is asked."""
        request = "TICKETS", self._bucket, run_name
        try:
            count: int = admin.ask(self._nodes.first, *request, answer_s=_ANSWER_S)["tickets"]
        except EraftError as error:
            if admin.is_unknown_command(error):
                _warn_of_earlier_release(run_name)
                return 0
            self._nodes.rotate()
            raise
        return count


def _warn_of_earlier_release(run_name: str) -> None:
    progress_line.clear()
    print(
        "eraft: a node runs an earlier release, which cannot tell whether popped jobs will return."
        f" They would create a key whose name contains {run_name}.",
        file=sys.stderr,
    )
