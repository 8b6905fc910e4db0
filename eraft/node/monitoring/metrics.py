"""The Prometheus metrics of a node. docs/reference/metrics.md is generated from them.

`net/http/web.py` asks `Exposition` for the text of `/metrics`. The text is rendered in the
background, one metric in each step, so that it does not hold up clients. Most metrics are the same
for all users, and are cached. Those that name keys depend on the user's permissions, and are
rendered for each request.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator, Iterator, Mapping
from itertools import accumulate
from math import inf
from typing import Any, Final

from prometheus_client.exposition import generate_latest
from prometheus_client.metrics_core import Metric

from eraft import IMPL, __version__, limits
from eraft.diagnosis.usage_records import SizedUsage, Usage, caches_among
from eraft.jobs.sources import State
from eraft.node.monitoring import health, node_reports
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.monitoring.usage import view
from eraft.node.node import Node
from eraft.node.replica.replica import Replica
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.timings import BOUNDS_S, Histogram
from eraft.node.turn import Job
from eraft.shardkv import internal_errors
from eraft.shardkv.permissions import Permissions

_Value = float | Histogram

_EVENTS = ("connections_refused", "elections_won", "messages_refused", "writes_rejected")
"""The events whose counters are exported even at 0. Otherwise Prometheus would miss the first
one."""

_STORE = {
    "rows": "Rows in RocksDB.",
    "memory_tables_bytes": "Size of RocksDB's write buffers.",
    "table_readers_bytes": "Memory of RocksDB's filters and indexes.",
    "block_cache_bytes": "Memory of RocksDB's block cache.",
    "files_bytes": "Size of RocksDB's files.",
    "blob_files_bytes": "Size of RocksDB's files for large values.",
    "files_level0": "RocksDB files that are not compacted yet.",
    "flushes_pending": "Full write buffers that RocksDB has not flushed yet.",
    "compaction_pending_bytes": "Data that RocksDB's compactions still have to rewrite.",
    "write_stopped": "Whether RocksDB has stopped taking writes.",
    "stalls_total": "Write batches that RocksDB has refused.",
    "tombstones": "Rows deleted since the last full compaction.",
    "compaction_steps_left": "Steps left in the running full compaction, or 0.",
    "cache_limit_bytes": "Cache limit in effect: `cache_bytes`, or its automatic value.",
    "row_cache_bytes": "Memory of the row cache.",
    "row_cache_hits_total": "Rows that were found in the row cache.",
    "row_cache_misses_total": "Rows that were read from RocksDB.",
}
"""The statistics of the state store. A store in memory lacks most of them."""
_OF_QUEUES = {
    "oldest_seconds": (
        "oldest_s",
        "How long a queue's oldest job has waited. The true time can be longer.",
    ),
    "max_age_seconds": (
        "max_age_s",
        "Age at which a waiting job counts as too old. Absent if the queue's alerts are off.",
    ),
    "unattended_seconds": (
        "unattended_s",
        "How long the queue's jobs have waited without any sign of a worker.",
    ),
    "abandoned_jobs": ("abandoned", "Jobs that dead workers have held for a minute or more."),
    "abandoned_seconds": ("abandoned_s", "Time for which dead workers have held jobs, or 0."),
    "live_workers": ("workers", "Live workers that the queue's library has registered."),
    "idle_workers": ("idle_workers", "Commands that are blocked on the queue."),
    "paused": ("paused", "Whether the queue is paused."),
    "named": ("named", "Whether an operator has named the queue with `eraft queues watch`."),
    "sample_age_seconds": ("sample_age_s", "Time since the queue was last sampled."),
}
"""Maps the end of a metric's name to its field in the JSON of a job queue, and its help text."""
_OF_CACHES: Final = {
    "size_bytes": "Size of the keys and values in a cache database that this node leads.",
    "declared_bytes": "Size limit of a cache database, as set in `database-sizes` or"
    " `cache-databases`.",
    "allowed_bytes": "Size limit in effect for a cache database. It is below the declared limit"
    " while a disk is short of space.",
    "has_queue": "Whether a cache database has a job queue. The policies `allkeys` and `volatile`"
    " can evict its jobs.",
}
_OF_SIZED: Final = {
    "limit_bytes": (
        "declared_bytes",
        "Size limit of a database that this node leads, as set by an operator.",
    ),
    "used_bytes": (
        "used_bytes",
        "Exact size of the keys and values that count toward a database's size limit.",
    ),
    "refusing": (
        "refuses",
        "Whether a database with a size limit was too full for some writes in the last minute.",
    ),
    "refusing_workers": (
        "refuses_workers",
        "Whether a database was too full in the last minute even for the writes with which"
        " workers finish or retry their jobs.",
    ),
    "refused_writes_total": (
        "refused_writes",
        "Writes that got OOM because a database had reached its size limit.",
    ),
}
"""Maps the end of a metric's name to its field in `SizedUsage`, and its help text."""


class Exposition:
    """The metrics as text, cached for limits.METRICS_S."""

    def __init__(self, node: Node, watch: Watch) -> None:
        self._node = node
        self._watch = watch
        self._text = b""
        self._made_s = -limits.METRICS_S
        self._waiting: list[Callable[[bytes], None]] = []

    def get(self, on_done: Callable[[bytes], None], reader: Permissions | None = None) -> None:
        """Call `on_done` with the text for a user or a member, in one of the next turns."""

        def complete(shared: bytes) -> None:
            own = _render(_of_user(self._watch, reader))
            turn.start(Job(own, lambda text: on_done(shared + text)))

        turn = self._node.turn
        if turn.now_s - self._made_s < limits.METRICS_S:
            complete(self._text)
            return
        self._waiting.append(complete)
        # Only the first request starts the rendering. The others share its result.
        if len(self._waiting) == 1:
            turn.start(Job(_render(_shared(self._node, self._watch)), self._made))

    def _made(self, text: bytes) -> None:
        self._text = text
        self._made_s = self._node.turn.now_s
        waiting, self._waiting = self._waiting, []
        for on_done in waiting:
            on_done(text)


class _Family(Metric):
    """A metric with its present value, or with a value for each value of `label`.

    Several labels are separated by commas, and their values are tuples.

    It is a counter if its name ends with `_total`. The names `process_...` are those that all
    programs use; the others get the prefix `eraft_`.
    """

    def __init__(self, name: str, text: str, value: _Value | Mapping[Any, _Value], label: str = ""):
        name = name if name.startswith("process_") else f"eraft_{name}"
        kind = "counter" if name.endswith("_total") else "gauge"
        super().__init__(name.removesuffix("_total"), text, kind)
        self.label = label
        for key, it in sorted(value.items()) if isinstance(value, Mapping) else [("", value)]:
            keys = key if isinstance(key, tuple) else (key,)
            labels = dict(zip(label.split(", "), map(str, keys), strict=True)) if label else {}
            if isinstance(it, Histogram):
                self._add_histogram(labels, it)
            else:
                self.add_sample(name, labels, it)

    def _add_histogram(self, labels: dict[str, str], histogram: Histogram) -> None:
        self.type = "histogram"
        for end, count in zip([*BOUNDS_S, "+Inf"], accumulate(histogram.counts), strict=True):
            self.add_sample(f"{self.name}_bucket", labels | {"le": str(end)}, count)
        self.add_sample(f"{self.name}_count", labels, sum(histogram.counts))
        self.add_sample(f"{self.name}_sum", labels, histogram.sum_s)

    def collect(self) -> list[Metric]:
        """Return this family alone, as a collector for `generate_latest`."""
        return [self]


def _render(families: Iterator[_Family]) -> Generator[None, None, bytes]:
    """Return families as text, one family in each slice."""
    parts = []
    for family in families:
        parts.append(generate_latest(family))
        yield
    return b"".join(parts)


def families(node: Node, watch: Watch) -> Iterator[_Family]:
    """Yield all metrics of a node."""
    yield from _shared(node, watch)
    yield from _of_user(watch, None)


def _of_user(watch: Watch, reader: Permissions | None) -> Iterator[_Family]:
    """Yield the metrics that name keys, as far as a user may read these."""
    yield from _keys(watch, reader)
    usage = watch.usage_for(reader)
    yield from _job_queues(usage)
    yield _dead_jobs(usage)
    stopped = usage["stopped_scripts"]
    stops = {(it["database"], it["name"] or "", it["reason"]): it["stops"] for it in stopped}
    text = (
        "Scripts and transactions on a key that eraft has recently stopped, as at a limit."
        " Absent until that has happened repeatedly."
    )
    yield _Family("script_stops", text, stops, "db, key, reason")


def _shared(node: Node, watch: Watch) -> Iterator[_Family]:
    """Yield the metrics that are the same for all users."""
    yield from _process(node)
    yield from _clients(node)
    yield from _disk(node)
    yield from _usage(watch.sampler.usage)
    yield from _sizes(watch.sizes.sample())
    yield from _cluster(node, watch)
    if len(node.replicas) <= limits.METRICS_GROUPS:
        yield from list(_groups(node))  # read in one slice, so that they agree


def _process(node: Node) -> Iterator[_Family]:
    context = node.service.context
    usage = context.usage
    build = _Family("build_info", "Always 1, with the labels cluster, impl, node and version.", 1)
    build.samples[0].labels.update(
        version=__version__, impl=IMPL, cluster=node.identity.cluster_id, node=str(node.node_id)
    )
    yield build
    yield _Family(
        "uptime_seconds", "Time since the node started.", node.turn.now_s - context.started_s
    )
    yield _Family(
        "certificate_expires_seconds",
        "Earliest expiry in the chains of tls_cert and client_tls_cert, in Unix time. 0 if none.",
        node.expiry.certificate_s,
    )
    yield _Family(
        "authority_expires_seconds",
        "Expiry of the CA certificate, in Unix time. 0 without a certificate.",
        node.expiry.ca_expires_s,
    )
    yield _Family(
        "certificate_renewal_due_seconds",
        "When the renewal of tls_cert or client_tls_cert becomes overdue, in Unix time.",
        dict(node.expiry.due_s),
        "setting",
    )
    yield _Family(
        "authority_lifetime_seconds",
        "Length of the CA certificate's validity period. 0 without a certificate.",
        node.expiry.ca_lifetime_s,
    )
    yield _Family("process_cpu_seconds_total", "CPU time.", usage.cpu_user_s + usage.cpu_system_s)
    yield _Family(
        "busy_seconds_total",
        "Time in which the event loop ran or waited for a core. A rate of 1 means that the"
        " node is saturated.",
        usage.busy_s,
    )
    yield _Family("process_resident_memory_bytes", "Resident memory.", usage.memory_bytes)


def _clients(node: Node) -> Iterator[_Family]:
    service = node.service
    statistics = node.service.statistics
    timings = node.turn.timings
    yield _Family("clients", "Connected clients.", len(service.clients))
    yield _Family("clients_held", "Clients that wait for a leader.", service.waiting.held)
    yield _Family("clients_blocked", "Clients in a blocking command.", service.count_waits())
    waiting, undelivered, returned = service.context.count_tickets()
    yield _Family(
        "tickets_waiting", "Blocked commands in the groups that this node leads.", waiting
    )
    yield _Family(
        "tickets_undelivered",
        "Pops whose elements eraft still keeps, because their delivery to the client is not"
        " confirmed yet.",
        undelivered,
    )
    yield _Family(
        "returned_elements_total", "Popped elements that were put back for redelivery.", returned
    )
    yield _Family(
        "client_memory_bytes",
        "Memory for unfinished commands and unread replies.",
        service.memory.held_bytes,
    )
    # In these names, "plain" means on the fast path. Such writes are exported as one sum.
    calls = {**statistics.other_calls, b"plain_write": statistics.counters["plain_writes"]}
    for name, text, counts in (
        ("commands", "Calls of each command. Simple writes count as `plain_write`.", calls),
        ("commands_rejected", "Commands that were not executed.", statistics.rejected_calls),
        ("commands_failed", "Commands that were executed and failed.", statistics.failed_calls),
    ):
        by_name = {command.decode().lower(): count for command, count in counts.items()}
        yield _Family(f"{name}_total", text, by_name, "command")
    errors = internal_errors.counts.total()
    yield _Family("internal_errors_total", "Commands that hit a bug in eraft.", errors)
    events = {**dict.fromkeys(_EVENTS, 0), **statistics.counters}
    # These two count commands and their replies, and are no events.
    del events["plain_writes"], events["plain_redirects"]
    yield _Family(
        "events_total",
        "Events such as won elections and refused connections, as in the Stats section of INFO.",
        events,
        "event",
    )
    yield _Family(
        "command_seconds",
        "Latency of commands on keys at the leader. The kind is `read` or `write`.",
        {"read": timings.reads, "write": timings.writes},
        "kind",
    )


def _disk(node: Node) -> Iterator[_Family]:
    timings = node.turn.timings
    journal = node.journal
    space = node.disk_space
    yield _Family("log_sync_seconds", "Time to make a log record durable.", timings.log_syncs)
    yield _Family("commit_seconds", "Time from an entry's proposal to its commit.", timings.commits)
    yield _Family("apply_seconds", "Time to apply and answer a batch of entries.", timings.applies)
    yield _Family("disk_free_bytes", "Free space for the data directory.", space.free_bytes)
    yield _Family(
        "disk_refused_rank",
        "Highest urgency of the writes that are refused for lack of disk space: 0 if none are"
        " refused, 1 if only pushes and large writes are, up to 5 if all are.",
        space.refused_urgency,
    )
    yield _Family(
        "writes_refused_total",
        "Writes that were refused for lack of disk space, by sender: producer, worker or other.",
        space.refused,
        "role",
    )
    yield _Family("log_written_bytes_total", "Bytes written to the log.", journal.logged_bytes)
    yield _Family(
        "log_waiting_seconds",
        "How long the current write to the log has been running.",
        journal.busy_s,
    )
    if not node.quarantined:
        yield _Family("log_size_bytes", "Size of the log on disk.", node.log.size_bytes)
    rows = sum(replica.rows.pending for replica in node.replicas.values())
    yield _Family(
        "unwritten_rows",
        "Changed rows that are applied in memory, but not written to RocksDB yet.",
        rows,
    )
    stats = node.store.stats()
    for name, text in _STORE.items():
        yield _Family(f"store_{name}", text, stats.get(name.removesuffix("_total"), 0))


def _usage(usage: Usage) -> Iterator[_Family]:
    def each(name: str, text: str, field: str) -> _Family:
        values = {it.database: getattr(it, field) for it in usage.databases}
        return _Family(name, text, {k: it for k, it in values.items() if it is not None}, "db")

    yield each("database_keys", "Keys in a database that this node leads.", "keys")
    yield each("database_bytes", "Estimated size of a database's keys and values.", "size_bytes")
    yield each("database_clients", "Clients of this node that use a database.", "clients")
    # Database 0 always has a series, so that the metric is never absent.
    stuck = {0: 0} | {it.database: it.stuck for it in usage.databases}
    yield _Family("queues_stuck", "Stuck queues in the groups that this node leads.", stuck, "db")
    yield _Family("disk_data_bytes", "Size of the data on disk.", usage.disk.data_bytes)
    full_in_s = usage.disk.full_in_s
    yield _Family(
        "disk_full_seconds",
        "Time until a full disk refuses pushes, at the last hour's growth rate. +Inf if no growth.",
        inf if full_in_s is None else full_in_s,
    )


def _sizes(sized: tuple[SizedUsage, ...]) -> Iterator[_Family]:
    for name, (field, text) in _OF_SIZED.items():
        values = {(it.database, it.policy): getattr(it, field) for it in sized}
        yield _Family(f"database_{name}", text, values, "db, policy")
    caches = caches_among(sized)
    for name, text in _OF_CACHES.items():
        yield _Family(
            f"cache_{name}", text, {it.database: getattr(it, name) for it in caches}, "db"
        )


def _job_queues(usage: Mapping[str, Any]) -> Iterator[_Family]:
    """Yield the metrics of the queues of the whole cluster. An unknown value has no series."""
    queues = {
        (it["database"], it["name"], it["library"]): it
        for it in usage["job_queues"]
        if it["name"] is not None
    }
    labels = "db, queue, library"

    def by(label: str, name: str, text: str, fields: Mapping[str, str]) -> _Family:
        values = {(*key, of): it[f] for key, it in queues.items() for of, f in fields.items()}
        known = {key: it for key, it in values.items() if it is not None}
        return _Family(f"queue_{name}", text, known, f"{labels}, {label}")

    states = {it.value: it.value for it in State if it is not State.DEAD}
    yield by("state", "jobs", f"Jobs of a queue in each state: {', '.join(states)}.", states)
    flows = {it: f"{it}_per_minute" for it in ("in", "out", "failed")}
    yield by("flow", "per_minute", "Jobs in the last minute: in, out, failed.", flows)
    for name, (field, text) in _OF_QUEUES.items():
        values = {key: it[field] for key, it in queues.items() if it[field] is not None}
        yield _Family(f"queue_{name}", text, values, labels)
    yield _Family(
        "queues_omitted",
        "Queues that have jobs but no metrics, because a group monitors only a limited number"
        " of queues.",
        usage["omitted_queues"],
    )


def _dead_jobs(usage: Mapping[str, Any]) -> _Family:
    """Return the dead jobs of the whole cluster. They count even if their queue has no name."""
    counts = Counter[tuple[str, ...]]()
    for it in usage["job_queues"]:
        if it["dead"]:
            labels = str(it["database"]), it["name"] or "", it["library"], it["dead_why"]
            counts[labels] += it["dead"]
    if usage["omitted_dead_jobs"]:
        why = "there are too many dead lists, or their keys are too long"
        counts["", "", "", why] = usage["omitted_dead_jobs"]
    text = (
        "Jobs that were set aside because workers kept failing to take them. `queue` is empty"
        " if the scraping user may not read the queue, or if its dead list is beyond the"
        " limits of the report."
    )
    return _Family("dead_jobs", text, counts, "db, queue, library, reason")


def _keys(watch: Watch, reader: Permissions | None) -> Iterator[_Family]:
    """Yield the metrics of the keys led here that have waiting jobs, or are the longest ones."""
    queues = {
        (it.database, name, it.type): it
        for it in watch.sampler.usage.queues
        if (name := view.name_for(it, reader)) is not None
    }
    groups = {
        (database, name, view.text_of(group.name)): group
        for (database, name, _), it in queues.items()
        for group in it.groups
    }
    for name, text, field in (
        ("length", "Elements of a list, sorted set or stream.", "length"),
        ("workers", "Clients that are blocked on the queue.", "workers"),
        (
            "stuck_seconds",
            "How long the jobs of a stuck queue have waited without a worker, or have been held"
            " by dead workers. 0 if the queue is not stuck.",
            "stuck_s",
        ),
    ):
        values = {key: getattr(it, field) or 0 for key, it in queues.items()}
        yield _Family(f"queue_{name}", text, values, "db, queue, type")
    for name, text in (
        ("lag", "Entries that a consumer group has yet to read."),
        ("pending", "Entries that a consumer group has read but not acknowledged."),
    ):
        values = {key: getattr(it, name) for key, it in groups.items()}
        yield _Family(f"queue_group_{name}", text, values, "db, queue, consumer_group")


def _cluster(node: Node, watch: Watch) -> Iterator[_Family]:
    yield _Family("ailments", "Number of faults that /health reports.", len(health.faults(node)))
    yield _Family("obstacles", "Number of reasons why /ready fails.", len(watch.unready_reasons()))
    yield _Family(
        "clock_offset_seconds",
        "Largest offset of a group's clock from wall time, among the groups that this node leads.",
        health.worst_clock(node)[0] / 1000,
    )
    yield _Family(
        "last_backup_seconds",
        "When the last complete backup began, in Unix time. 0 if none is known.",
        node.catalog.last_backup_ms / 1000,
    )
    yield _Family(
        "archived_seconds",
        "Latest moment up to which the writes of all groups are archived, in Unix time. 0"
        " without an archive.",
        node.catalog.archive.archived_ms / 1000,
    )
    yield _Family(
        "archive_gap_seconds",
        "End of the last period that the archive cannot restore, in Unix time. 0 if there is none.",
        node.catalog.archive.gap_ms / 1000,
    )
    yield _Family(
        "archiver_outdated",
        "1 if the running archiver is too old for the cluster's protocol version.",
        int(node.catalog.archive.is_outdated),
    )
    yield _Family(
        "databases_restoring",
        "Databases that this node leads, and that refuse clients until a restore is complete.",
        len(node_reports.restoring(node)),
    )
    others = [node_id for node_id in node.table.nodes if node_id != node.node_id]
    connected = sum(node.peers[node_id].connected for node_id in others)
    yield _Family("table_version", "Version of the config table.", node.table.version)
    yield _Family("moves", "Bucket moves in progress in the cluster.", len(node.table.moves))
    yield _Family("peers", "Other nodes in the config table.", len(others))
    yield _Family("peers_connected", "Other nodes that this node is connected to.", connected)
    yield _Family("replicas", "Active replicas on this node.", len(node.replicas))
    yield _Family(
        "replicas_quarantined", "Quarantined replicas on this node.", len(node.quarantines)
    )
    led = sum(replica.leading for replica in node.replicas.values())
    yield _Family("groups_led", "Groups that this node leads.", led)
    pending = sum(len(replica.proposals.pending) for replica in node.replicas.values())
    yield _Family("proposals", "Entries that this node has proposed but not applied yet.", pending)


def _groups(node: Node) -> Iterator[_Family]:
    def each(name: str, text: str, read: Callable[[Replica], int]) -> _Family:
        values = {gid: read(replica) for gid, replica in node.replicas.items()}
        return _Family(f"group_{name}", text, values, "group")

    yield each("leads", "Whether this node leads the group.", lambda it: it.leading)
    yield each("has_leader", "Whether this node knows the leader.", lambda it: bool(it.leader_node))
    yield each("has_lease", "Whether this node holds the read lease.", lambda it: it.raft.has_lease)
    yield each("commit_index", "Last committed entry.", lambda it: it.raft.commit)
    yield each("applied_index", "Last applied entry.", lambda it: it.applied)
    yield each(
        "buckets",
        "Buckets that the group serves.",
        lambda it: isinstance(it, ShardReplica) and it.state_machine.ownership.served.count(1),
    )
    yield each(
        "sweeping",
        "Whether this node leads the group and is still freeing the space of deleted elements.",
        lambda it: it.leading and isinstance(it, ShardReplica) and it.state_machine.garbage.pending,
    )
