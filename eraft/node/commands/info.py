"""INFO: the statistics of a node, in the sections of Redis and one of eraft's own.

Each section is a function that returns its fields, and `_SECTIONS` lists them in order. Tools
expect many fields that have no meaning in eraft, so these have constant values.
`server_commands.py` declares the command, and calls `text`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final, TypeAlias

from eraft import IMPL, __version__, features
from eraft.node.commands import replication, sentinel
from eraft.node.commands.context import ServerContext
from eraft.node.peers.gossip import DatabaseSize
from eraft.node.routing.cluster_view import info_lines
from eraft.node.session.session import Port, Session
from eraft.types import split_address

_SECONDS_PER_DAY: Final = 86400
_ON_REQUEST: Final = frozenset(("commandstats",))
"""Sections that are shown only when asked for, as in Redis."""

_TITLES: Final = {"cpu": "CPU"}

Fields: TypeAlias = Mapping[str, object]


def redis_version(context: ServerContext) -> str:
    """Return the version that clients are told: they choose their commands by it."""
    return "7.4.0" if context.router.protocol >= features.REDIS_7_4 else "7.0.15"


def text(context: ServerContext, session: Session, wanted: Iterable[str]) -> bytes:
    """Return the sections `wanted`, by lower-case name; the default ones if it is empty."""
    names = set(wanted) or {"default"}
    sections = _SENTINEL_SECTIONS if session.port is Port.SENTINEL else _SECTIONS
    if names & {"all", "everything"}:
        names |= set(sections)
    if "default" in names:
        names |= set(sections) - _ON_REQUEST
    return b"\r\n".join(
        b"# %b\r\n" % _TITLES.get(name, name.capitalize()).encode()
        + info_lines(section(context, session))
        for name, section in sections.items()
        if name in names
    )


def _server(context: ServerContext, session: Session) -> Fields:
    uptime_s = int(context.turn.now_s - context.started_s)
    hz = _setting(context, b"hz")
    return {
        "redis_version": redis_version(context),
        "redis_git_sha1": "00000000",
        "redis_git_dirty": 0,
        "redis_mode": session.mode,
        "os": context.usage.system,
        "arch_bits": 64,
        "multiplexing_api": "epoll",
        "process_id": context.pid,
        "run_id": context.run_id,
        "tcp_port": _tcp_port(context, session),
        "server_time_usec": context.turn.wall_ms * 1000,
        "uptime_in_seconds": uptime_s,
        "uptime_in_days": uptime_s // _SECONDS_PER_DAY,
        "hz": hz,
        "configured_hz": hz,
        "io_threads_active": int(context.has_io_thread),
    }


def _tcp_port(context: ServerContext, session: Session) -> int | str:
    """Return the port at which the node has the role that this client sees."""
    own = context.master_choice.own
    address = {Port.SENTINEL: own.sentinel, Port.REPLICA: own.sentinel_replica}.get(session.port)
    return split_address(address)[1] if address else _setting(context, b"port")


def _setting(context: ServerContext, name: bytes) -> str:
    """Return the value that CONFIG GET shows for a setting."""
    return context.settings.values[name].decode()


def _clients(context: ServerContext, _session: Session) -> Fields:
    tickets = context.count_tickets()
    return {
        "connected_clients": len(context.clients),
        "cluster_connections": len(context.observers.describe_links()),
        "maxclients": _setting(context, b"maxclients"),
        "blocked_clients": context.count_blocked(),
        "tracking_clients": len(context.tracking.trackers),
        "clients_in_timeout_table": 0,
        "redeliver": context.redeliver.value,
        "patience_s": f"{context.patience_s:g}",
        "tickets_waiting": tickets.waiting,
        "tickets_undelivered": tickets.undelivered,
        "returned_elements": tickets.returned,
    }


def _memory(context: ServerContext, session: Session) -> Fields:
    """Return the section `memory`.

    Only the resident memory is known. All of it counts as used, and nothing as fragmented. Clients
    compare `used_memory` with `maxmemory`, so a client of a database with a size gets that
    database's values for both.
    """
    limit = context.memory_limit(session)
    settings = context.settings.values | limit
    usage = context.usage
    libraries = context.authenticator.copy.libraries
    peak_share = usage.memory_bytes / max(usage.peak_memory_bytes, 1)
    used_bytes = context.sizes.used_bytes(session.database) if limit else usage.memory_bytes
    return {
        **_size("used_memory", used_bytes),
        **_size("used_memory_rss", usage.memory_bytes),
        **_size("used_memory_peak", usage.peak_memory_bytes),
        "used_memory_peak_perc": f"{peak_share:.2%}",
        **_size("total_system_memory", usage.machine_memory_bytes),
        **_size("used_memory_lua", 0),
        **_size("used_memory_scripts", 0),
        "number_of_cached_scripts": len(context.scripts.cache),
        "number_of_functions": sum(len(library.functions) for library in libraries),
        "number_of_libraries": len(libraries),
        **_size("maxmemory", int(settings[b"maxmemory"])),
        "maxmemory_policy": settings[b"maxmemory-policy"].decode(),
        "mem_fragmentation_ratio": "1.00",
        "mem_fragmentation_bytes": 0,
        "mem_clients_slaves": 0,
        "mem_clients_normal": context.memory.held_bytes,
        "active_defrag_running": 0,
        "lazyfree_pending_objects": 0,
    }


def _size(name: str, size_bytes: int) -> Fields:
    """Return a size in two fields: in bytes, and rounded."""
    return {name: size_bytes, f"{name}_human": rounded_size(size_bytes)}


def rounded_size(size_bytes: int) -> str:
    """Return a size with its unit, as Redis rounds it."""
    shown = float(size_bytes)
    unit = ""
    for larger in "KMGT":
        if shown < 1024:
            break
        shown = shown / 1024
        unit = larger
    return f"{shown:.2f}{unit}" if unit else f"{size_bytes}B"


def _persistence(context: ServerContext, _session: Session) -> Fields:
    """Return the section `persistence`: that of a Redis with `appendfsync always`, and no dumps."""
    turn = context.turn
    return {
        "loading": 0,
        "async_loading": 0,
        "rdb_changes_since_last_save": 0,
        "rdb_bgsave_in_progress": 0,
        "rdb_last_save_time": int(turn.wall_ms / 1000 - (turn.now_s - context.started_s)),
        "rdb_last_bgsave_status": "ok",
        "rdb_last_bgsave_time_sec": -1,
        "rdb_current_bgsave_time_sec": -1,
        "aof_enabled": int(not context.persistence.is_temporary),
        "aof_rewrite_in_progress": 0,
        "aof_rewrite_scheduled": 0,
        "aof_last_rewrite_time_sec": -1,
        "aof_current_rewrite_time_sec": -1,
        "aof_last_bgrewrite_status": "ok",
        "aof_last_write_status": "err" if context.refuses_writes() else "ok",
    }


def _stats(context: ServerContext, session: Session) -> Fields:
    counts = context.turn.counts
    statistics = context.statistics
    rates = statistics.rates
    counters = statistics.counters
    keyspace = statistics.keyspace.of_cluster if session.standalone else statistics.keyspace.own
    executed = sum(statistics.command_calls.values()) - sum(statistics.rejected_calls.values())
    return {
        "total_commands_processed": executed,
        "instantaneous_ops_per_sec": rates.commands,
        "total_net_input_bytes": counts.input_bytes,
        "total_net_output_bytes": counts.output_bytes,
        "instantaneous_input_kbps": f"{rates.input_bytes / 1024:.2f}",
        "instantaneous_output_kbps": f"{rates.output_bytes / 1024:.2f}",
        "rejected_connections": counters.get("connections_refused", 0),
        "expired_keys": keyspace.expired,
        "keyspace_hits": keyspace.hits,
        "keyspace_misses": keyspace.misses,
        **dict(zip(_SUBSCRIBED, map(len, context.subscriber_counts.own.tables), strict=True)),
        "tracking_total_keys": len(context.tracking.keys),
        "tracking_total_items": context.tracking.readers,
        "tracking_total_prefixes": len(context.tracking.prefixes),
        "total_error_replies": sum(statistics.errors.values()),
        **dict.fromkeys(_NEVER, 0),
        **dict(sorted(counters.items())),
        "evicted_keys": keyspace.evicted,
    }


_SUBSCRIBED: Final = ("pubsub_channels", "pubsub_patterns", "pubsubshard_channels")
_NEVER: Final = ("evicted_clients", "latest_fork_usec", "total_forks", "migrate_cached_sockets")
"""Fields that are 0 if the node has no counter with this name."""


def _replication(context: ServerContext, session: Session) -> Fields:
    role = replication.role(context, session)
    master = replication.master(context, session) if role != "master" else None
    replicas = replication.replicas(context, session)
    return {
        "role": "master" if role == "master" else "slave",
        **(_master(master, session) if master is not None else {}),
        "connected_slaves": len(replicas),
        **{
            f"slave{number}": f"ip={host},port={port},state=online,offset=0,lag=0"
            for number, (host, port) in enumerate(replicas)
        },
        "master_failover_state": "no-failover",
        "master_repl_offset": 0,
        "second_repl_offset": -1,
        "repl_backlog_active": 0,
        "repl_backlog_size": 0,
        "repl_backlog_first_byte_offset": 0,
        "repl_backlog_histlen": 0,
    }


def _master(master: replication.Master, session: Session) -> Fields:
    return {
        "master_host": master.host,
        "master_port": master.port,
        "master_link_status": "up" if master.up else "down",
        "master_last_io_seconds_ago": master.silent_s if master.up else -1,
        "master_sync_in_progress": 0,
        "slave_repl_offset": 0,
        "slave_read_only": int(not session.standalone),
        **({} if master.up else {"master_link_down_since_seconds": master.silent_s}),
    }


def _cpu(context: ServerContext, _session: Session) -> Fields:
    return {
        "used_cpu_sys": f"{context.usage.cpu_system_s:.6f}",
        "used_cpu_user": f"{context.usage.cpu_user_s:.6f}",
        "used_cpu_sys_children": "0.000000",
        "used_cpu_user_children": "0.000000",
    }


def _commandstats(context: ServerContext, _session: Session) -> Fields:
    found = {}
    statistics = context.statistics
    rejected_calls = statistics.rejected_calls
    times_s = context.command_times.measure()
    for name, calls in sorted(statistics.command_calls.items()):
        rejected = rejected_calls[name]
        failed = statistics.failed_calls[name]
        executed = calls - rejected
        time_us = round(times_s.get(name, 0.0) * 1e6)
        found[f"cmdstat_{name.decode().lower()}"] = (
            f"calls={executed},usec={time_us},usec_per_call={time_us / max(executed, 1):.2f},"
            f"rejected_calls={rejected},failed_calls={failed}"
        )
    return found


def _errorstats(context: ServerContext, _session: Session) -> Fields:
    return {
        f"errorstat_{word.decode()}": f"count={count}"
        for word, count in sorted(context.statistics.errors.items())
    }


def _cluster(_context: ServerContext, session: Session) -> Fields:
    return {"cluster_enabled": int(not session.standalone)}


def _keyspace(context: ServerContext, session: Session) -> Fields:
    return {
        f"db{database}": f"keys={keys},expires={expires},avg_ttl=0"
        for database, keys, expires in database_sizes(context, session)
    }


def database_sizes(context: ServerContext, session: Session) -> list[DatabaseSize]:
    """Return the sizes of the databases that have keys, as a client sees them."""
    if session.standalone:
        sizes = context.sizes.of_all()
    else:
        sizes = [DatabaseSize(0, *context.count_keys())]
    return [size for size in sizes if size.keys]


def _eraft(context: ServerContext, _session: Session) -> Fields:
    router = context.router
    led = [gid for gid, group in sorted(router.groups.items()) if group.serving]
    return {
        "eraft_version": __version__,
        "impl": IMPL,
        "cluster_id": context.cluster_id,
        "node_id": router.node_id,
        "table_version": router.table.version,
        "groups": len(router.groups),
        "groups_led": len(led),
        "gids_led": ",".join(map(str, led)),
        "lease_reads": int(context.authenticator.copy.lease_reads),
        "groups_leased": sum(router.groups[gid].raft.has_lease for gid in led),
        "buckets_led": sum(router.table.bucket_count(gid) for gid in led),
        "client_memory_bytes": context.memory.held_bytes,
        # At the end of a move, its buckets are *frozen*: for a moment, no group serves them.
        "last_freeze_ms": context.moved[-1]["frozen_ms"] if context.moved else 0,
        "longest_freeze_ms": max((move["frozen_ms"] for move in context.moved), default=0),
        **{f"move{move['epoch']}": _move(move) for move in context.progress()},
    }


def _move(move: Mapping[str, object]) -> str:
    """Return the state of a move as Redis writes records: name=value, separated by commas."""
    names = ("start", "end", "src", "dst", "phase", "rows", "bytes", "passes", "waits")
    values = ((name, str(move[name] or 0).replace(",", ";")) for name in names)
    return ",".join(f"{name}={value}" for name, value in values)


_SECTIONS: Final[Mapping[str, Callable[[ServerContext, Session], Fields]]] = {
    "server": _server,
    "clients": _clients,
    "memory": _memory,
    "persistence": _persistence,
    "stats": _stats,
    "replication": _replication,
    "cpu": _cpu,
    "commandstats": _commandstats,
    "errorstats": _errorstats,
    "cluster": _cluster,
    "keyspace": _keyspace,
    "eraft": _eraft,
}
_SENTINEL_SECTIONS: Final = {
    **{name: _SECTIONS[name] for name in ("server", "clients", "cpu", "stats")},
    "sentinel": sentinel.info_fields,
}
