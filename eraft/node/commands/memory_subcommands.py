"""MEMORY STATS and MEMORY DOCTOR, about the process of this node."""

from __future__ import annotations

from typing import Any, Final

from eraft._impl import resp
from eraft.node.commands.context import Args, ServerContext
from eraft.node.commands.info import database_sizes, rounded_size
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import CommandGroup

_memory = CommandGroup("server")

_TIPS: Final = "nondeterministic_output request_policy:all_shards response_policy:special"
_NO_HASH_TABLES: Final = {b"overhead.hashtable.main": 0, b"overhead.hashtable.expires": 0}


@_memory.local(
    "MEMORY STATS",
    "4.0.0",
    "Returns the node's use of memory",
    tips=_TIPS,
    differs="`total.allocated` is the node's resident memory. `dataset.bytes` is that memory"
    " without the buffers for clients and for other nodes. It is not the size of the"
    " keys, which are on disk. There are no `allocator` fields.",
)
def _stats(context: ServerContext, session: Session, _args: Args) -> Any:
    total_bytes = context.usage.memory_bytes
    peak_bytes = context.usage.peak_memory_bytes
    clients_bytes = context.memory.held_bytes
    links_bytes = sum(link.unsent_bytes for link in context.observers.describe_links())
    dataset_bytes = max(total_bytes - clients_bytes - links_bytes, 0)
    sizes = database_sizes(context, session)
    keys = sum(size.keys for size in sizes)
    return {
        b"peak.allocated": peak_bytes,
        b"total.allocated": total_bytes,
        b"startup.allocated": 0,
        b"replication.backlog": 0,
        b"clients.slaves": 0,
        b"clients.normal": clients_bytes,
        b"cluster.links": links_bytes,
        b"aof.buffer": 0,
        b"lua.caches": 0,
        b"functions.caches": 0,
        **{b"db.%d" % size.database: _NO_HASH_TABLES for size in sizes},
        b"overhead.total": clients_bytes + links_bytes,
        b"keys.count": keys,
        b"keys.bytes-per-key": total_bytes // keys if keys else 0,
        b"dataset.bytes": dataset_bytes,
        b"dataset.percentage": 100 * dataset_bytes / max(total_bytes, 1),
        b"peak.percentage": 100 * total_bytes / max(peak_bytes, 1),
        b"fragmentation": 1.0,
        b"fragmentation.bytes": 0,
    }


@_memory.local(
    "MEMORY DOCTOR",
    "4.0.0",
    "Reports the node's use of memory in words",
    tips=_TIPS,
    differs="The report summarizes `INFO memory`.",
)
def _doctor(context: ServerContext, _session: Session, _args: Args) -> Any:
    usage = context.usage
    text = (
        f"This node has {rounded_size(usage.memory_bytes)} of resident memory."
        f" Its peak was {rounded_size(usage.peak_memory_bytes)},"
        f" and the machine has {rounded_size(usage.machine_memory_bytes)}.\n"
        f"The buffers of clients hold {rounded_size(context.memory.held_bytes)}.\n"
        "Keys are on disk, and only caches evict any. `eraft status` shows the free space.\n"
    )
    return resp.Verbatim(text.encode())
