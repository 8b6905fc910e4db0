"""The Prometheus metrics of a node. Their table in docs/reference.md is generated from here."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Mapping
from itertools import accumulate

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.exposition import generate_latest
from prometheus_client.metrics_core import Metric

from eraft import IMPL, __version__, limits
from eraft.node.monitoring import health, last_backup
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.node import Node
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.timings import BOUNDS_S, Histogram
from eraft.node.turn import Job
from eraft.shardkv import internal_errors

_EVENTS = ("connections_refused", "elections_won", "messages_refused", "writes_rejected")
"""Events with a counter from the start: otherwise Prometheus would miss the first one."""


class Exposition:
    """The metrics as text, cached for limits.METRICS_S."""

    def __init__(self, node: Node, watch: Watch) -> None:
        self._node = node
        self._watch = watch
        self._text = b""
        self._made_s = -limits.METRICS_S
        self._waiting: list[Callable[[bytes], None]] = []

    def get(self, on_done: Callable[[bytes], None]) -> None:
        """Call `on_done` with the text, now or in one of the next turns."""
        turn = self._node.turn
        if turn.now_s - self._made_s < limits.METRICS_S:
            on_done(self._text)
            return
        self._waiting.append(on_done)
        if len(self._waiting) == 1:
            turn.start(Job(_render(self._node, self._watch), self._made))

    def _made(self, text: bytes) -> None:
        self._text, self._made_s = text, self._node.turn.now_s
        waiting, self._waiting = self._waiting, []
        for on_done in waiting:
            on_done(text)


class _Single:
    """A collector with one family of metrics, for `generate_latest`."""

    def __init__(self, family: Metric) -> None:
        self._family = family

    def collect(self) -> list[Metric]:
        return [self._family]


def _render(node: Node, watch: Watch) -> Generator[None, None, bytes]:
    """Return all families as text, one family in each slice."""
    parts = []
    for family in families(node, watch):
        parts.append(generate_latest(_Single(family)))
        yield
    return b"".join(parts)


def families(node: Node, watch: Watch) -> Iterator[Metric]:
    yield from _process(node)
    yield from _clients(node)
    yield from _disk(node)
    yield from _cluster(node, watch)
    if len(node.replicas) <= limits.METRICS_GROUPS:
        yield from _groups(node)


def _gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(f"eraft_{name}", text, value)


def _counter(name: str, text: str, value: float) -> Metric:
    return CounterMetricFamily(f"eraft_{name}", text, value)


def _counters(name: str, text: str, label: str, values: Mapping[str, int]) -> Metric:
    family = CounterMetricFamily(f"eraft_{name}", text, labels=[label])
    for key, value in sorted(values.items()):
        family.add_metric([key], value)
    return family


def _histogram(name: str, text: str, found: Mapping[str, Histogram], label: str = "") -> Metric:
    family = HistogramMetricFamily(f"eraft_{name}", text, labels=[label] if label else [])
    ends = [*map(str, BOUNDS_S), "+Inf"]
    for key, histogram in found.items():
        buckets = list(zip(ends, accumulate(histogram.counts), strict=True))
        family.add_metric([key] if label else [], buckets, histogram.sum_s)
    return family


def _process(node: Node) -> Iterator[Metric]:
    context = node.service.context
    usage = context.usage
    labels = {
        "version": __version__,
        "impl": IMPL,
        "cluster": node.identity.cluster_id,
        "node": str(node.node_id),
    }
    build = GaugeMetricFamily("eraft_build_info", "Always 1.", labels=list(labels))
    build.add_metric(list(labels.values()), 1)
    yield build
    yield _gauge("uptime_seconds", "Since the start.", node.turn.now_s - context.started_s)
    yield _gauge(
        "certificate_expires_seconds",
        "When the certificate, or one in its chain, expires, in Unix time. 0 without one.",
        node.expiry.certificate_s,
    )
    yield _gauge(
        "authority_expires_seconds",
        "When the CA certificate expires, in Unix time. 0 without one.",
        node.expiry.ca_expires_s,
    )
    # These have the names that all programs use for them.
    yield CounterMetricFamily(
        "process_cpu_seconds", "CPU time.", usage.cpu_user_s + usage.cpu_system_s
    )
    yield GaugeMetricFamily("process_resident_memory_bytes", "Resident memory.", usage.memory_bytes)


def _clients(node: Node) -> Iterator[Metric]:
    statistics, timings = node.service.statistics, node.turn.timings
    yield _gauge("clients", "Connected clients.", len(node.service.clients))
    yield _gauge("clients_held", "Clients that wait for a leader.", node.service.waiting.held)
    yield _gauge("clients_blocked", "Clients in a blocking command.", node.service.count_waits())
    yield _gauge(
        "client_memory_bytes",
        "Memory for unfinished commands and unread replies.",
        node.service.memory.held_bytes,
    )
    calls = {name.decode().lower(): count for name, count in statistics.other_calls.items()}
    calls["plain_write"] = statistics.counters["plain_writes"]
    yield _counters("commands", "Commands. SET and a few more are one.", "command", calls)
    rejected, failed = statistics.rejected_calls, statistics.failed_calls
    for name, text, counts in (
        ("rejected", "Commands that were not executed.", rejected),
        ("failed", "Commands that were executed and answered with an error.", failed),
    ):
        by_name = {command.decode().lower(): count for command, count in counts.items()}
        yield _counters(f"commands_{name}", text, "command", by_name)
    yield _counter(
        "internal_errors", "Exceptions in commands: bugs of eraft.", internal_errors.counts.total()
    )
    events = {**dict.fromkeys(_EVENTS, 0), **statistics.counters}
    del events["plain_writes"], events["plain_redirects"]
    yield _counters("events", "Other events, as in the Stats section of INFO.", "event", events)
    yield _histogram(
        "command_seconds",
        "Commands on keys, until they are answered by the leader.",
        {"read": timings.reads, "write": timings.writes},
        "kind",
    )


def _disk(node: Node) -> Iterator[Metric]:
    timings, journal = node.turn.timings, node.journal
    for name, text, found in (
        ("log_sync_seconds", "Records of the log, until they are durable.", timings.log_syncs),
        ("commit_seconds", "Entries, from proposal to commit.", timings.commits),
        ("apply_seconds", "What a turn applies and answers.", timings.applies),
    ):
        yield _histogram(name, text, {"": found})
    free_bytes = node.disk_space.free_bytes
    yield _gauge("disk_free_bytes", "Free space for the data directory.", free_bytes)
    yield _gauge(
        "disk_refused_rank",
        "The highest rank of writes for which the disk has no room: 0 for none, 5 for all.",
        node.disk_space.refused_rank,
    )
    yield _counter("log_written_bytes", "Written to the log.", journal.logged_bytes)
    yield _gauge("log_waiting_seconds", "How long the disk has not answered.", journal.busy_s)
    if not node.quarantined:
        yield _gauge("log_size_bytes", "Size of the log on disk.", node.log.size_bytes)
    yield _gauge(
        "unwritten_rows",
        "Applied rows that the state store does not have yet.",
        sum(replica.rows.pending for replica in node.replicas.values()),
    )
    stats = node.store.stats()
    for make, name, text in (
        (_counter, "stalls", "Batches that RocksDB has refused."),
        (_counter, "row_cache_hits", "Rows that were found in the row cache."),
        (_counter, "row_cache_misses", "Rows that were read from RocksDB."),
        (_gauge, "row_cache_bytes", "Memory of the row cache."),
        (_gauge, "cache_limit_bytes", "The setting cache_bytes, or the share that it stands for."),
        (_gauge, "tombstones", "Rows deleted since the last compaction of all rows."),
        (_gauge, "compaction_steps_left", "Of a compaction of all rows, 0 if none is under way."),
        (_gauge, "rows", "RocksDB: rows."),
        (_gauge, "memory_tables_bytes", "RocksDB: its write buffers."),
        (_gauge, "table_readers_bytes", "RocksDB: filters and indexes in memory."),
        (_gauge, "block_cache_bytes", "RocksDB: cached blocks."),
        (_gauge, "files_bytes", "RocksDB: its files."),
        (_gauge, "blob_files_bytes", "RocksDB: its files of large values."),
        (_gauge, "files_level0", "RocksDB: files that are not merged yet."),
        (_gauge, "flushes_pending", "RocksDB: write buffers that are full and not flushed yet."),
        (_gauge, "compaction_pending_bytes", "RocksDB: what compactions still have to rewrite."),
        (_gauge, "write_stopped", "RocksDB: whether it takes no writes."),
    ):
        yield make(f"store_{name}", text, stats.get(name, 0))  # a store in memory has only a few


def _cluster(node: Node, watch: Watch) -> Iterator[Metric]:
    yield _gauge("ailments", "Faults that /health reports.", len(health.faults(node)))
    yield _gauge("obstacles", "Reasons why /ready fails.", len(watch.unready_reasons()))
    yield _gauge(
        "clock_offset_seconds",
        "How far the clock of a group led here is ahead of the wall clocks, at worst.",
        health.worst_clock(node)[0] / 1000,
    )
    yield _gauge(
        "last_backup_seconds",
        "When the last complete backup began, in Unix time. 0 if none is known.",
        last_backup.read(node.catalog) / 1000,
    )
    others = [node_id for node_id in node.table.nodes if node_id != node.node_id]
    connected = sum(node.peers[node_id].connected for node_id in others)
    yield _gauge("table_version", "Version of the config table.", node.table.version)
    yield _gauge("moves", "Open moves of buckets in the whole cluster.", len(node.table.moves))
    yield _gauge("peers", "Other nodes in the config table.", len(others))
    yield _gauge("peers_connected", "Other nodes to which there is a connection.", connected)
    yield _gauge("replicas", "Replicas on this node that take part.", len(node.replicas))
    yield _gauge("replicas_quarantined", "Replicas that do not take part.", len(node.quarantines))
    yield _gauge(
        "groups_led",
        "Groups that this node leads.",
        sum(replica.leading for replica in node.replicas.values()),
    )
    yield _gauge(
        "proposals",
        "Entries that are not applied yet, of all groups that this node leads.",
        sum(len(replica.proposals.pending) for replica in node.replicas.values()),
    )


def _groups(node: Node) -> Iterator[Metric]:
    replicas = sorted(node.replicas.items())
    stats: dict[str, tuple[str, list[int]]] = {
        "leads": ("Whether this node leads the group.", [it.leading for _, it in replicas]),
        "has_leader": (
            "Whether this node knows the group's leader.",
            [bool(it.leader_node) for _, it in replicas],
        ),
        "commit_index": ("Last committed entry.", [it.raft.commit for _, it in replicas]),
        "applied_index": ("Last applied entry.", [it.applied for _, it in replicas]),
        "buckets": (
            "Buckets that the group serves.",
            [
                it.state_machine.ownership.served.count(1) if isinstance(it, ShardReplica) else 0
                for _, it in replicas
            ],
        ),
        "sweeping": (
            "Whether this node leads the group, and has pages of deleted elements to delete.",
            [
                it.leading and isinstance(it, ShardReplica) and it.state_machine.garbage.pending
                for _, it in replicas
            ],
        ),
    }
    for name, (text, values) in stats.items():
        family = GaugeMetricFamily(f"eraft_group_{name}", text, labels=["group"])
        for (gid, _), value in zip(replicas, values, strict=True):
            family.add_metric([str(gid)], value)
        yield family
