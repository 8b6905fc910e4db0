"""The watch over the whole cluster that each node keeps, for the console and the metrics.

Once a second, `Watch.tick` sends this node's report to all peers, and evaluates their latest
reports. It finds the present problems with `eraft.diagnosis`, keeps ended problems as events, and
extends the history of the charts. So any node can show the whole cluster without asking another.

`net/ticker.py` calls `tick`. The HTTP port and the admin port read the results.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from math import inf
from typing import Any, NamedTuple

from eraft import limits
from eraft.diagnosis import advice, problems
from eraft.diagnosis.advice import NodeState
from eraft.diagnosis.faults import Code, Fault
from eraft.diagnosis.job_records import Jobs, read_jobs
from eraft.diagnosis.problems import (
    BucketRange,
    GroupState,
    HangingMove,
    Level,
    Problem,
    State,
)
from eraft.diagnosis.usage_records import USAGE, Usage
from eraft.errors import ProtocolError
from eraft.metaserver.table import ConfigTable
from eraft.node.monitoring import health, node_reports
from eraft.node.monitoring.cluster_history import History, NodeSecond
from eraft.node.monitoring.node_reports import MoveProgress, Report
from eraft.node.monitoring.queues.backlog_history import BacklogHistory
from eraft.node.monitoring.queues.queue_sampler import QueueSampler
from eraft.node.monitoring.readiness import Readiness
from eraft.node.monitoring.usage import view
from eraft.node.monitoring.usage.size_sampler import SizeSampler
from eraft.node.monitoring.usage.usage_sampler import UsageSampler
from eraft.node.node import Node
from eraft.node.peers.node_load import UNKNOWN, LoadStats
from eraft.shardkv.permissions import Permissions

logger = logging.getLogger("eraft.node")

Key = tuple[object, ...]
"""A `Problem.key`, which identifies a problem while its text changes."""


class Event(NamedTuple):
    """A problem that has ended, or moves of buckets that are done."""

    problem: Problem
    """The problem at its largest extent."""
    since_s: float
    until_s: float
    cut_short: bool = False
    """Whether a node that had the problem was silent at its end, so it may have lasted longer."""


class CpuMeter:
    """This node's CPU time, as a share of one core."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=4)

    def percent(self, now_s: float, spent_s: float) -> int | None:
        """Return the mean of the last seconds, None if it is not known yet."""
        # The CPU time is measured only once a second, so an equal value is no new sample.
        if not self._samples or spent_s != self._samples[-1][1]:
            self._samples.append((now_s, spent_s))
        first_s, first = self._samples[0]
        last_s, last = self._samples[-1]
        return round(100 * (last - first) / (last_s - first_s)) if last_s > first_s else None


class Watch:
    """The cluster as this node has seen it since its start."""

    def __init__(self, node: Node) -> None:
        self.began_s = node.turn.now_s
        self.first_s = inf
        """Time of the first evaluation: problems found then may have begun earlier."""
        self.history = History(node.turn.now_s)
        self.backlogs = BacklogHistory()
        self.reports: dict[int, Report] = {}
        """The last report of each node that is up and sends reports."""
        self.versions: dict[int, str] = {}
        """The release of each node when it was last up, "" if it did not tell that."""
        self.found: list[Problem] = []
        """The present problems, the worst first."""
        self.events: deque[Event] = deque(maxlen=limits.CONSOLE_EVENTS)
        """Past events, the newest first."""
        self.headline = ""
        """The console's headline. It is "" until this node has had time to hear from the others."""
        self.to_move = 0
        """The highest number of buckets that were left to move since the present moves began."""
        self.moving_s = 0.0
        """When the present moves began."""
        self.queues = QueueSampler(node, self.jobs)
        self.sampler = UsageSampler(node, self.queues)
        self.sizes = SizeSampler(node, self.queues)
        self._jobs: dict[int, tuple[dict[str, Any], float]] = {}
        """The JSON of each node's last report, which has its job queues, and when it came."""
        self._usages: dict[int, object] = {}
        """The JSON of each node's last sample. It is only read when somebody asks."""
        self._counted_version = node.table.version
        """The last version of the config table whose moves were counted."""
        self._since_s: dict[tuple[Key, int], float] = {}
        """When each present problem began, by its key and subject."""
        self._worst: dict[Key, Event] = {}
        """Each present problem at its largest extent, by its key."""
        self._node = node
        self._readiness = Readiness(node)
        self._clock_warning = ""
        self._cpu = CpuMeter()
        self._busy = CpuMeter()
        """Measures the share of the time in which the event loop runs, or waits for a core."""
        self._measured_s = node.load.measured_s
        self._informed_s = node.turn.now_s + limits.LEAD_STALE_S
        """Until then this node may not have heard from the others, so it looks for no problems."""
        self._arrived: dict[int, list[Report]] = {}
        """The reports of the last second, by node."""
        self._leaderless_s: dict[int, float] = {}
        """When each group without a leader lost it."""
        self._moves: dict[int, tuple[MoveProgress, float]] = {}
        """Progress of each open move, by epoch, and when it last changed."""
        self._state: State | None = None
        self._static: tuple[ConfigTable, dict[int, GroupState]] = (ConfigTable(), {})
        """The last config table, and the groups that `_groups` has derived from it."""
        node.observers.on_report = self._on_report

    def _on_report(self, node_id: int, form: dict[str, Any]) -> None:
        report = node_reports.decode(form, f"report of node {node_id}")
        self._arrived.setdefault(node_id, []).append(report)
        self.reports[node_id] = report
        self._usages[node_id] = form.get("usage")
        self._jobs[node_id] = form, self._node.turn.now_s
        self._readiness.on_report(report)
        # The config table may not have the new address of that node yet.
        self._node.peers[node_id].address = report.peer

    def usages(self) -> dict[int, Usage]:
        """Return the last sample of each node that is up and takes samples."""
        found = {self._node.node_id: self.sampler.usage}
        for node_id, form in self._usages.items():
            if form is not None and node_id in self.reports:
                with suppress(ProtocolError):  # a later release may tell more
                    found[node_id] = USAGE.read_array(form, f"usage of node {node_id}")
        return found

    def jobs(self) -> dict[int, Jobs]:
        """Return the last job queues of each node, also of one that has gone a moment ago."""
        found = {self._node.node_id: self.queues.jobs}
        now_s = self._node.turn.now_s
        for node_id, (form, at_s) in self._jobs.items():
            if now_s - at_s < limits.QUEUE_REPORT_S:
                with suppress(ProtocolError):  # a later release may tell more
                    found[node_id] = read_jobs(form, f"queues of node {node_id}")
        return found

    def usage_for(self, reader: Permissions | None) -> dict[str, Any]:
        """Return the JSON of the queues, databases and disks, as a user or a member may see it."""
        node = self._node
        by_node, _ = self._present()
        reports = by_node.values()
        # A restore relies on a leader's answer about its own databases. So this node's fences come
        # from its present state, and not from its last report.
        fenced = (it.restoring for node_id, it in by_node.items() if node_id != node.node_id)
        stopped = (it for report in reports for it in report.stopped_scripts)
        caches = [it for report in reports for it in report.caches]
        samples = self.usages(), self.jobs()
        standalone = node.router.standalone
        sized = [it for report in reports for it in report.sized]
        settings = node.authenticator.copy
        limited = view.of_limits(settings.database_sizes, settings.cache_databases, caches, sized)
        now_ms = node.turn.wall_ms
        return view.of_cluster(*samples, reader, now_ms, caches, limited, standalone=standalone) | {
            "unsearched_groups": self._unsearched_groups(reports),
            "impatient_nodes": sorted(it for it in by_node if by_node[it].is_patient is False),
            "restoring": sorted({*node_reports.restoring(node)}.union(*fenced)),
            "stopped_scripts": view.of_stopped(stopped, reader),
            "archive": node.catalog.archive.described(),
        }

    def _unsearched_groups(self, reports: Iterable[Report]) -> list[int]:
        """Return the groups with buckets for which no leader has reported all queues."""
        searched = {
            it.gid for report in reports for it in report.commits if it.gid not in report.searching
        }
        return sorted({gid for _, _, gid in self._node.table.buckets} - searched)

    def unready_reasons(self) -> list[str]:
        """Return why `/ready` fails: clients or the other nodes cannot rely on this one yet."""
        return health.unready_reasons(self._node) + self._readiness.reasons(*self._present())

    def _present(self) -> tuple[dict[int, Report], list[int]]:
        """Return the last reports of the nodes that are up, and the ids of all such nodes."""
        up = [node_id for node_id in self._node.table.nodes if self.is_up(node_id)]
        return {it: self.reports[it] for it in up if it in self.reports}, up

    def tick(self) -> None:
        """Send and evaluate the reports of the last second, if the node has just measured it."""
        node = self._node
        if node.load.measured_s == self._measured_s:
            settings = node.authenticator.copy
            # Two things cannot wait for the next second: a full cache may need a sample of the
            # queues before it can evict, and a refusal of writes may end again soon.
            if settings.cache_databases:
                self.queues.hurry()
            if settings.cache_databases or settings.database_sizes:
                self.sizes.note_refusals()
            return
        # If this process has stood still, its view of the others is outdated for a while.
        self._informed_s = max(self._informed_s, node.load.informed_s)
        self._measured_s = node.load.measured_s
        usage = node.service.context.usage
        cpu_percent = self._cpu.percent(node.turn.now_s, usage.cpu_user_s + usage.cpu_system_s)
        busy_percent = self._busy.percent(node.turn.now_s, usage.busy_s)
        up = filter(self.is_up, node.table.nodes)
        sized = self.sizes.sample()
        searching = self.queues.searching()
        own = node_reports.of_node(node, cpu_percent, busy_percent, up, sized, searching)
        self.sampler.tick()
        frame = node_reports.encode(own, self.sampler.usage, self.queues.jobs)
        for node_id, peer in node.peers.items():
            if peer.connected:
                node.outbox.send_frame(node_id, frame)
        self.reports[node.node_id] = own
        self._arrived[node.node_id] = [own]
        self._readiness.on_report(own)
        self._readiness.tick(*self._present())
        self._evaluate()
        self._arrived.clear()
        clock_warning = health.clock_warning(node)
        if clock_warning and not self._clock_warning:
            logger.warning("%s", clock_warning)
        self._clock_warning = clock_warning
        self.queues.tick()

    def is_up(self, node_id: int) -> bool:
        """Whether a node has answered lately."""
        node = self._node
        if node_id == node.node_id:
            return True
        peer = node.peers.get(node_id)
        return (
            peer is not None
            and peer.connected
            and node.turn.now_s - peer.heard_s <= limits.LEAD_STALE_S
        )

    def stats(self, node_id: int) -> LoadStats:
        """Return the last load statistics of a node, UNKNOWN if it is down."""
        node = self._node
        if node_id == node.node_id:
            return node.load.stats
        return node.peers[node_id].stats if self.is_up(node_id) else UNKNOWN

    def _evaluate(self) -> None:
        """Find the present problems, and add the last second to the history."""
        node = self._node
        now_s = self._node.turn.now_s
        # A node that comes back with an earlier release would not replace its last report.
        self.reports = {it: told for it, told in self.reports.items() if self.is_up(it)}
        if now_s >= self._informed_s:
            self.first_s = min(self.first_s, now_s)
            state = self._cluster_state()
            if state != self._state:
                self._state = state
                self._note(problems.find(state))
                self.headline = problems.headline(state, self.found)
        self._follow_moves()
        up = [node_id for node_id in node.table.nodes if self.is_up(node_id)]
        self.versions |= {it: self.reports[it].version if it in self.reports else "" for it in up}
        ended = self.history.add(
            now_s,
            [NodeSecond(self.stats(it), self._arrived.get(it, [])) for it in up],
            advice.count_buckets(
                span for it in self.found if it.level is Level.UNSERVED for span in it.ranges
            ),
        )
        if ended:
            self.backlogs.add(self.jobs().values(), ended)

    def _follow_moves(self) -> None:
        """Note when buckets begin to move, and when all of them have moved."""
        now_s = self._node.turn.now_s
        table = self._node.table
        left = advice.buckets_to_move(table.moves, table.wanted)
        if left and not self.to_move:
            self.moving_s = now_s
        elif self.to_move and not left:
            what = "Databases" if self._node.router.standalone else f"{self.to_move} buckets"
            moved = Problem(Level.NOTE, f"{what} were moving")
            self.events.appendleft(Event(moved, self.moving_s, now_s))
        # Moves may have ended in the versions between two seconds.
        versions = range(self._counted_version + 1, table.version)
        passed = (it for it in self._node.catalog.recent if it.version in versions)
        counts = (advice.buckets_to_move(it.moves, it.wanted) for it in passed)
        self.to_move = max(self.to_move, left, *counts) if left else 0
        self._counted_version = table.version

    def since_s(self, problem: Problem) -> float:
        """Return when a present problem began."""
        return min(self._since_s[problem.key, subject] for subject in problem.subjects)

    def _note(self, found: list[Problem]) -> None:
        """Keep the present problems, and make events of those that have ended."""
        self._since_s = {
            (problem.key, subject): self._since_s.get((problem.key, subject))
            or self._first_s(problem, subject)
            for problem in found
            for subject in problem.subjects
        }
        self.found = found
        before, self._worst = self._worst, {}
        # The worst problem comes last, so that it is kept if several have the same key.
        for problem in reversed(found):
            event = before.get(problem.key)
            if event is None or _extent(event.problem) <= _extent(problem):
                since_s = event.since_s if event else self.since_s(problem)
                event = Event(problem, since_s, inf)
            self._worst[problem.key] = event
        for key, event in before.items():
            if key not in self._worst:
                silent = not all(map(self.is_up, event.problem.node_ids))
                ended = event._replace(until_s=self._node.turn.now_s, cut_short=silent)
                self.events.appendleft(ended)

    def _first_s(self, problem: Problem, subject: int) -> float:
        """Return when a problem began that was not known before.

        A node has been unreachable since it was last heard from. Any other problem begins now.
        """
        peer = self._node.peers.get(subject) if problem.key[0] == problems.UNREACHABLE else None
        return peer.heard_s if peer and peer.heard_s else self._node.turn.now_s

    def _cluster_state(self) -> State:
        """Return the input of the diagnosis, from the config table and the last reports."""
        node = self._node
        now_s = self._node.turn.now_s
        table = node.table
        known = self._groups(table)
        self._leaderless_s = {
            gid: self._leaderless_s.get(gid, now_s) for gid in known if not node.leader_of(gid)
        }
        refusing = {gid: why for report in self.reports.values() for gid, why in report.refusing}
        rejections = {
            gid: f"node {node_id} {why}"
            for node_id, report in self.reports.items()
            for gid, why in report.vetoes
        }
        groups = dict(known)
        for gid in {*self._leaderless_s, *refusing} & {*known}:
            since_s = self._leaderless_s.get(gid)
            groups[gid] = known[gid]._replace(
                leader=since_s is None,
                refuses=refusing.get(gid, ""),
                vote_rejection=rejections.get(gid, ""),
                electing=since_s is not None and now_s - since_s < problems.ELECTION_S,
            )
        return State(
            node.node_id,
            {node_id: self._node_state(node_id) for node_id in table.nodes},
            groups,
            opened=table.opened,
            hosted=node.state_machine is not None,
            restoring=bool(node.authenticator.only),
            hanging=tuple(self._hanging(table)),
            paused=bool(table.wanted) and table.paused,
            standalone=node.router.standalone,
            used=self._used_databases(),
        )

    def _used_databases(self) -> frozenset[int]:
        """Return the databases that had keys when their leaders told it last."""
        sizes = self._node.service.context.sizes.of_all()
        return frozenset(it.database for it in sizes if it.keys)

    def _groups(self, table: ConfigTable) -> dict[int, GroupState]:
        """Return each group of the config table, assuming that it is led and takes writes."""
        if table is not self._static[0]:
            ranges: dict[int, list[BucketRange]] = {}
            for start, end, gid in table.buckets:
                ranges.setdefault(gid, []).append((start, end))
            self._static = (
                table,
                {
                    gid: GroupState(
                        tuple(
                            replica.node_id
                            for replica in group.members
                            if replica.replica_id not in group.joining
                        ),
                        ranges=tuple(ranges.get(gid, ())),
                        changing=group.changing,
                        wanted_replicas=group.wanted_replicas,
                    )
                    for gid, group in table.groups.items()
                },
            )
        return self._static[1]

    def _node_state(self, node_id: int) -> NodeState:
        address = self._node.table.nodes[node_id]
        machine = address.machine
        zone = address.zone
        drained = self._node.table.is_drained(node_id)
        up = self.is_up(node_id)
        peer = self._node.peers.get(node_id)
        refusal = peer.refusal if peer and not up else ""
        report = self.reports.get(node_id)
        if report is None:  # a node of an earlier release tells only that its disk is full
            full = Fault("no writes are taken: free disk space is low", Code.DISK_FULL)
            faults = (full,) if up and peer and peer.full else ()
            return NodeState(machine, up, refusal, faults, zone=zone, drained=drained)
        return NodeState(
            machine,
            up,
            refusal,
            report.ailments,
            report.warnings,
            report.damaged,
            report.quarantined,
            zone,
            drained,
        )

    def _hanging(self, table: ConfigTable) -> list[HangingMove]:
        """Return the moves that have made no progress for long."""
        now_s = self._node.turn.now_s
        before, self._moves = self._moves, {}
        # Nobody reports a move while its target elects a leader: the last progress stands.
        told = {epoch: progress._replace(waits="") for epoch, (progress, _) in before.items()}
        told |= {move.epoch: move for report in self.reports.values() for move in report.moves}
        found = []
        for move in table.moves:
            if move.epoch not in told:
                continue
            progress = told[move.epoch]
            known, since_s = before.get(move.epoch, (progress, now_s))
            # A new reason for waiting is no progress.
            if known._replace(waits="") != progress._replace(waits=""):
                since_s = now_s
            self._moves[move.epoch] = (progress, since_s)
            if now_s - since_s >= limits.MOVE_HANGS_S:
                buckets = (move.start, move.end)
                found.append(HangingMove(buckets, move.src, move.dst, progress.waits))
        return found


def _extent(problem: Problem) -> tuple[int, int]:
    """Return how much a problem affects: its buckets, and then its groups or nodes."""
    return advice.count_buckets(problem.ranges), len(problem.subjects)
