"""Progress of bucket moves, for commands that wait until the moves are done.

`wait` polls the config table until a counter (`Left`) finds no bucket that has still to move.
`arrival`, `departure` and `cancellation` provide the counters for the different commands.

For each bucket, `wanted_owners` has the group that is to own it in the end. `settled_owners` has
its present owner, but no group while the bucket is moving. A group *leaves* by getting the weight
0, and is removed once it has no buckets.
"""

from __future__ import annotations

import contextlib
import shlex
import sys
import time
from collections.abc import Callable, Iterable

from eraft.databases import STANDALONE
from eraft.errors import EraftError
from eraft.metaserver.bucket_moves import ON_REQUEST
from eraft.metaserver.table import ConfigTable
from eraft.tools.cluster_client import admin, move_status, records, status_report
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import progress_line
from eraft.types import BUCKETS, METASERVER_GID

POLL_S = 0.5
LINE_S = 10.0
"""How often the progress is printed if standard error is no terminal; more often at first."""
FIRST_LINE_S = 1.0
STUCK_S = 5.0
"""After so long without progress, the metaserver's leader is asked what the moves wait for."""

Left = Callable[[ConfigTable], int]
"""Returns how many buckets have still to move; CommandFailed if they will not."""


def read_table(nodes: Nodes, version: int | None = None) -> ConfigTable:
    """Return the newest config table, or another version."""
    return records.read_table(nodes.ask("META", "QUERY", *([] if version is None else [version])))


def arrival(nodes: Nodes, version: int, buckets: Iterable[int] = range(BUCKETS)) -> Left:
    """Return a counter of the buckets that have not reached their owner in table `version`."""
    asked = read_table(nodes, version)
    owners = asked.settled_owners()
    wanted = asked.wanted_owners()
    targets = {bucket: wanted[bucket] for bucket in buckets if owners[bucket] != wanted[bucket]}

    def left(table: ConfigTable) -> int:
        owners = table.settled_owners()
        wanted = table.wanted_owners()
        away = [bucket for bucket, gid in targets.items() if owners[bucket] != gid]
        given_up = sum(wanted[bucket] != targets[bucket] for bucket in away)
        if given_up:
            raise CommandFailed(
                f"another command has changed the plan: {given_up} of {len(targets)} buckets will"
                " not move as requested"
            )
        return len(away)

    return left


def rebalance(nodes: Nodes, name: str) -> None:
    """Give each group its share of the buckets, and return when they have moved."""
    version = nodes.ask("META", "REBALANCE")["version"]
    wait(nodes, name, arrival(nodes, version))
    if read_table(nodes).mode == STANDALONE:
        print(f"{name}: {ON_REQUEST} --node {shlex.quote(nodes.first)}", file=sys.stderr)


def departure(gid: int) -> Left:
    """Return a counter of the buckets of a group that leaves, until the group is removed."""

    def left(table: ConfigTable) -> int:
        group = table.groups.get(gid)
        if group is None:
            return 0
        staying = table.wanted_owners().count(gid)
        if group.weight or staying:
            why = f"{staying} of its buckets will stay" if staying else "it has a weight again"
            raise CommandFailed(f"another command has stopped group {gid} from leaving: {why}")
        # A group without buckets still counts as 1, until it is removed from the table.
        return max(table.bucket_count(gid), 1)

    return left


def cancellation(table: ConfigTable) -> int:
    """Return how many buckets are in moves that are being cancelled."""
    return sum(move.end - move.start + 1 for move in table.moves if move.cancelling)


def wait(nodes: Nodes, name: str, left: Left) -> None:
    """Return once `left` counts none. If a node does not answer, the others are asked."""
    watch = _Watch(nodes, name, time.monotonic())
    try:
        while True:
            try:
                table = read_table(nodes)
            except (admin.Unreachable, admin.Refused) as error:
                nodes.rotate()  # it may be cut off from the others
                watch.print(str(error), time.monotonic())
            else:
                count = left(table)
                if not count:
                    return
                for node_id, node in table.nodes.items():
                    if node.admin:
                        nodes.know(node_id, node.admin)
                watch.report(count, table.paused, time.monotonic())
            time.sleep(POLL_S)
    finally:
        progress_line.clear()


class _Watch:
    """The progress line, with an estimate and the cause of a stall."""

    def __init__(self, nodes: Nodes, name: str, now_s: float) -> None:
        self._nodes = nodes
        self._node = nodes.first
        self._name = name
        self._estimate: progress_line.Estimate | None = None
        self._started_s = now_s
        self._asked_s = now_s
        self._print_s = now_s + min(LINE_S, FIRST_LINE_S)
        self._why = ""

    def report(self, left: int, paused: bool, now_s: float) -> None:
        if self._nodes.first != self._node:
            progress_line.clear()
            print(f"{self._node} does not answer; trying {self._nodes.first}", file=sys.stderr)
            self._node = self._nodes.first
        if self._estimate is None:
            self._estimate = progress_line.Estimate(left, now_s)
        line = f"buckets: {self._estimate.line(left, now_s)}"
        # The count has just changed, so the moves are not stuck.
        if self._estimate.changed_s == now_s:
            self._why = ""
        elif now_s - max(self._estimate.changed_s, self._asked_s) >= STUCK_S:
            self._asked_s = now_s
            self._why = self._cause()
        resume = shlex.join(["eraft", "meta", "resume", "--node", self._nodes.first])
        why = f"moves are paused; to resume them: {resume}" if paused else self._why
        self.print(f"{line}; {why}" if why else line, now_s)

    def _cause(self) -> str:
        """Return why the moves wait, or how much they have copied."""
        with contextlib.suppress(EraftError):
            report = status_report.gather(self._nodes.addresses)
            for group in report["groups"]:
                if group["gid"] == METASERVER_GID and group["change"]:
                    return f"the metaserver {group['change']}"
            return (
                move_status.waits(report["moves"])
                or status_report.full_disk(report["nodes"])
                or move_status.copied(report["moves"])
            )
        return ""

    def print(self, what: str, now_s: float) -> None:
        line = f"{self._name}: {what}"
        if sys.stderr.isatty():
            progress_line.show(line)
        elif now_s >= self._print_s:
            self._print_s = now_s + min(LINE_S, now_s - self._started_s)
            print(line, file=sys.stderr, flush=True)
