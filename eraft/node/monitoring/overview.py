"""The console's JSON document: the whole cluster as this node sees it.

`net/http/web.py` serves it as `/cluster.json`, and the scripts in `net/http/console/` draw it. Most
of the document comes from `Watch`, is the same for all users, and is cached. The queues and their
problems name keys, so they are added for each request, by the user's permissions.
"""

from __future__ import annotations

import logging
import shlex
from collections import Counter, deque
from collections.abc import Iterable
from typing import Any

import orjson

from eraft import limits
from eraft.databases import BUCKET_OF, databases_in
from eraft.diagnosis import usage_problems
from eraft.diagnosis.advice import buckets_to_move
from eraft.diagnosis.problems import ALL_SERVED, Level, Problem, Shown
from eraft.diagnosis.summary import summary
from eraft.errors import ProtocolError
from eraft.metaserver.change_texts import changes
from eraft.metaserver.parts import Group
from eraft.metaserver.table import ConfigTable
from eraft.node.monitoring.cluster_watch import Event, Watch
from eraft.node.node import Node
from eraft.node.peers.node_load import percentile_us
from eraft.shardkv.permissions import Permissions

logger = logging.getLogger("eraft.node")

_MAX_RANGES = 16
"""The max number of bucket ranges that the console gets for one problem."""


class Overview:
    """The source of `/cluster.json`."""

    def __init__(self, node: Node, watch: Watch) -> None:
        self._node = node
        self._watch = watch
        self._made_s = -limits.METRICS_S
        self._made: dict[str, Any] = {}
        """The part of the document that is the same for all users."""
        self._last: ConfigTable | None = None
        """The last version whose changes are in the history."""
        self._history: deque[dict[str, Any]] = deque(maxlen=limits.CONSOLE_VERSIONS)
        """The changes of the last versions, the newest first."""
        newest = node.catalog.newest.version
        try:
            tables = node.catalog.chain.versions(max(newest - limits.CONSOLE_VERSIONS, 0), newest)
            self._note(tables)
        except ProtocolError as error:
            # Of the tables that came from other nodes, only the newest is sure to be valid.
            logger.warning("the history of the config table begins anew: %s", error)

    def body(self, reader: Permissions | None = None) -> bytes:
        """Return the JSON document for a user or a member, at most limits.METRICS_S old."""
        now_s = self._node.turn.now_s
        if now_s - self._made_s >= limits.METRICS_S:
            self._made = self._make()
            self._made_s = now_s
        made = self._made
        standalone = self._node.router.standalone
        usage = self._watch.usage_for(reader)
        backlogs = self._watch.backlogs
        of_usage = usage_problems.find(usage, standalone)
        added = [self._problem(it, now_s - age_s) for it, age_s in of_usage]
        problems = sorted([*added, *made["problems"]], key=lambda it: [*Level].index(it["level"]))
        # A problem of the queues makes the headline only if all keys are served.
        of_queues = made["headline"] == ALL_SERVED and usage_problems.headline(usage, standalone)
        return orjson.dumps(
            made
            | usage
            | {
                "headline": of_queues or made["headline"],
                "job_queues": [it | {"backlog": backlogs.of(it)} for it in usage["job_queues"]],
                "problems": problems,
                "alarms": [it["what"] for it in problems],
            }
        )

    def _make(self) -> dict[str, Any]:
        """Return the part of the document that is the same for all users."""
        node = self._node
        watch = self._watch
        self._note(node.catalog.recent)
        table = node.table
        leaders = {gid: node.leader_of(gid) for gid in table.groups}
        buckets: Counter[int] = Counter()
        for start, end, gid in table.buckets:
            buckets[gid] += end - start + 1
        owners = [*map(table.owner, BUCKET_OF)] if node.router.standalone else []
        is_up = [watch.is_up(node_id) for node_id in table.nodes]
        points = watch.history.points
        problems = [it for it in watch.found if Shown.NOW in it.shown]
        return {
            "cluster": node.identity.cluster_id,
            "node": node.node_id,
            "version": table.version,
            "protocol": table.protocol,
            "mode": table.mode,
            "opened": table.opened,
            "time_ms": node.turn.wall_ms,
            "watches_since_ms": self._wall_ms(watch.began_s),
            "headline": watch.headline,
            "summary": summary(is_up, leaders, standalone=node.router.standalone),
            "problems": [self._problem(it, watch.since_s(it)) for it in problems],
            "events": [
                self._event(it) for it in watch.events if Shown.AFTERWARDS in it.problem.shown
            ],
            "nodes": self._nodes(leaders),
            "groups": [
                {
                    "gid": gid,
                    "leader": leaders[gid],
                    "nodes": list(group.node_ids),
                    "buckets": buckets[gid],
                    "databases": [number for number, it in enumerate(owners) if it == gid],
                    "changing": group.changing,
                    "joining": [
                        it.node_id for it in group.replicas if it.replica_id in group.joining
                    ],
                    "leaving": [it.node_id for it in group.leaving],
                    "quarantined": self._quarantined(gid, group),
                }
                for gid, group in sorted(table.groups.items())
            ],
            "buckets": [list(item) for item in table.buckets],
            "moves": [[move.start, move.end, move.src, move.dst] for move in table.moves],
            "progress": self._progress(table),
            "wanted": [list(item) for item in table.wanted],
            "moment_s": limits.HISTORY_POINT_S,
            "moments": [[it.commands_per_s, it.write_us, it.sync_us] for it in points],
            "points": [[*it] for it in (*points, watch.history.current)],
            "points_until_ms": self._wall_ms(watch.history.began_s),
            "history": list(self._history),
        }

    def _wall_ms(self, at_s: float) -> int:
        """Return a monotonic time of this node as Unix time by its present clock."""
        turn = self._node.turn
        return turn.wall_ms - int((turn.now_s - at_s) * 1000)

    def _problem(self, problem: Problem, since_s: float) -> dict[str, Any]:
        watch = self._watch
        command = problem.command
        return {
            "level": problem.level,
            "what": problem.what,
            "past": problem.past or problem.what.removesuffix("."),
            "why": problem.why,
            "todo": problem.todo,
            "command": command and f"{command} --node {shlex.quote(self._node.address.admin)}",
            "buckets": [list(it) for it in problem.ranges[:_MAX_RANGES]],
            "databases": databases_in(problem.ranges),
            "since_ms": self._wall_ms(since_s),
            "since_start": since_s <= watch.first_s,
            "nodes": list(problem.node_ids),
            "elsewhere": problem.elsewhere,
        }

    def _event(self, event: Event) -> dict[str, Any]:
        return {
            **self._problem(event.problem, event.since_s),
            "until_ms": self._wall_ms(event.until_s),
            "cut_short": event.cut_short,
        }

    def _quarantined(self, gid: int, group: Group) -> list[int]:
        """Return the nodes that answer, but whose replicas of a group take no part."""
        reports = self._watch.reports
        return [
            it
            for it in group.node_ids
            if it in reports and (reports[it].damaged or gid in dict(reports[it].quarantined))
        ]

    def _nodes(self, leaders: dict[int, int]) -> list[dict[str, Any]]:
        node = self._node
        watch = self._watch
        table = node.table
        leads = Counter(leaders.values())
        replicas = Counter(node_id for group in table.groups.values() for node_id in group.node_ids)
        # This includes the problems that are hidden because a worse one implies them.
        troubled = {node_id for problem in watch.found for node_id in problem.node_ids}
        found = []
        for node_id, address in sorted(table.nodes.items()):
            up = watch.is_up(node_id)
            report = watch.reports.get(node_id)
            latencies = report.latencies if report else None
            found.append(
                {
                    "id": node_id,
                    "machine": address.machine,
                    "zone": address.zone,
                    "client": address.client,
                    "client_tls": address.client_tls,
                    "peer": address.peer,
                    "admin": address.admin,
                    "http": address.http,
                    "encrypts": address.encrypts,
                    "version": watch.versions.get(node_id) or None,
                    "protocol": address.protocol,
                    "up": up,
                    "troubled": node_id in troubled,
                    "heard_ms": self._heard_ms(node_id),
                    "leads": leads[node_id],
                    "replicas": replicas[node_id],
                    **watch.stats(node_id)._asdict(),
                    "read_p99_us": latencies and percentile_us(latencies.reads, 0.99),
                    "write_p99_us": latencies and percentile_us(latencies.writes, 0.99),
                    "cpu_percent": report and report.cpu_percent,
                    "busy_percent": report and report.busy_percent,
                    "uptime_s": report and report.uptime_s,
                }
            )
        return found

    def _heard_ms(self, node_id: int) -> int:
        """Return when a node was last heard from, or 0 if it has been silent since this start."""
        peer = self._node.peers.get(node_id)
        if node_id == self._node.node_id:
            return self._node.turn.wall_ms
        return self._wall_ms(peer.heard_s) if peer is not None and peer.wall_ms else 0

    def _progress(self, table: ConfigTable) -> dict[str, Any]:
        """Return how far the moves of buckets are that are under way."""
        watch = self._watch
        told = {move.epoch: move for it in watch.reports.values() for move in it.moves}
        return {
            "total": watch.to_move,
            "left": buckets_to_move(table.moves, table.wanted),
            "since_ms": self._wall_ms(watch.moving_s),
            "moves": [
                {
                    "buckets": [move.start, move.end],
                    "databases": databases_in([(move.start, move.end)]),
                    "from": move.src,
                    "to": move.dst,
                    **(told[move.epoch]._asdict() if move.epoch in told else {}),
                }
                for move in table.moves
            ],
        }

    def _note(self, tables: Iterable[ConfigTable]) -> None:
        """Add the changes of these config tables to the history, skipping known versions."""
        for table in tables:
            before = self._last
            if before is not None and table.version <= before.version:
                continue
            self._last = table
            if before is not None:
                lines = changes(before, table)
                self._history.appendleft(
                    {"version": table.version, "time_ms": table.time_ms, "changes": lines}
                )
