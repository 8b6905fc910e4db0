"""The replies to STATUS on the admin port: a node, its replicas, and the sizes of its buckets.

`node/admin/admin_client.py` calls this module. `eraft status` and the other tools read the JSON,
also across releases. `eraft meta rebalance --by` uses the sizes and loads of `measure_buckets`.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from typing import Any

from eraft import IMPL, __version__, limits
from eraft._impl import TRACED
from eraft.diagnosis.faults import write_codes
from eraft.node.monitoring import health
from eraft.node.node import Node
from eraft.node.replica.replica import Replica
from eraft.node.routing.cluster_view import ClusterView
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Job
from eraft.raft import Role, Status
from eraft.shardkv import scan
from eraft.types import METASERVER_GID, GroupState, is_loopback, is_unspecified, split_address


def with_keys(node: Node) -> Generator[None, None, dict[str, Any]]:
    """Count the keys of every group, one slice in each turn, and then return the status."""
    keys = {}
    for shard in [it for it in node.replicas.values() if isinstance(it, ShardReplica)]:
        keys[shard.gid] = yield from scan.count_all([shard.state_machine])
        yield
    return of_node(node, keys)


def measure_buckets(
    node: Node, by: str, on_done: Callable[[dict[str, Any]], None], gone: Callable[[], bool]
) -> None:
    """Call `on_done` with sums over bucket ranges of equal length, and the groups they cover.

    By `bytes` the sizes of keys and values are summed, a slice a turn. By `load` it is the commands
    per hour that the leaders have executed in the last `measured_s` seconds.
    """
    shards = [
        replica
        for replica in node.replicas.values()
        if isinstance(replica, ShardReplica) and replica.serving and replica.leading
    ]
    gids = sorted(shard.gid for shard in shards)

    def measured(sums: list[int], measured_s: float = 0.0) -> None:
        on_done({"gids": gids, "figures": sums, "measured_s": round(measured_s, 1)})

    if by == "bytes":
        state_machines = [shard.state_machine for shard in shards]
        node.turn.start(Job(scan.sizes(state_machines), measured, gone))
    else:
        now_s = node.turn.now_s
        no_load = [0] * limits.LOAD_RANGES
        rates = [shard.loads.per_hour(now_s) for shard in shards]
        measured_s = min((shard.loads.measured_s(now_s) for shard in shards), default=0.0)
        measured([sum(column) for column in zip(no_load, *rates, strict=True)], measured_s)


def of_node(node: Node, keys: Mapping[int, int]) -> dict[str, Any]:
    """Return the status of a node. `keys` maps gids to their numbers of keys, if counted."""
    turn = node.turn
    context = node.service.context
    log = _log(node)
    view = ClusterView(node.router, node.identity.cluster_id, turn.now_s, turn.wall_ms)
    codes = write_codes(it.refusal for it in node.peers.values())
    codes += write_codes(it.quarantined for it in node.quarantines.values())
    return {
        "node_id": node.identity.node_id,
        "store_id": node.identity.store_id,
        "cluster_id": node.identity.cluster_id,
        "version": __version__,
        "impl": IMPL,
        "traced": TRACED,
        "pid": context.pid,
        "uptime_s": round(turn.now_s - context.started_s, 3),
        "client": node.address.client,
        "peer": node.address.peer,
        "admin": node.address.admin,
        "client_tls": node.address.client_tls,
        "http": node.address.http,
        "direct": _direct(node),
        "machine": node.address.machine,
        "zone": node.address.zone,
        "role": view.role,
        "table_version": node.table.version,
        "users_revision": node.authenticator.revision,
        "reserved_for": node.authenticator.only.decode() or None,
        "quarantined": node.quarantined or None,
        "refuses_writes": node.disk_space.full or None,
        "room_bytes": node.disk_space.room_for_pushes(log["size_bytes"] if log else 0),
        "archive": node.catalog.archive.described(),
        "store_stalled": node.writing.stall or None,
        "warnings": health.warnings(node),
        "unregistered": _unregistered(node),
        "unconnected": _unconnected(node),
        "disk_busy_s": round(node.journal.busy_s, 3),
        "log": log,
        "sends_snapshot": node.sending.progress,
        "moves": node.mover.progress(),
        "moved": list(node.mover.ended),
        # The first two counts are the waiting tickets and the filled ones.
        "tickets": sum(node.service.ticket_server.count()[:2]),
        "connections": len(node.service.clients),
        "client_memory_bytes": node.service.memory.held_bytes,
        "groups": _groups(node, keys),
        "stats": {**context.statistics.counters, **node.store.stats()},
        **({"hosted": True} if node.state_machine is not None else {}),
        **({"opening": True} if health.is_opening(node) else {}),
        **({"codes": codes} if codes else {}),
    }


def _direct(node: Node) -> dict[str, str]:
    """Map each client address that is advertised as loopback to one that other hosts can reach.

    A node in a container may advertise the loopback address of the container's host, where its
    ports are published. Other containers reach those ports at the host of the node's admin address
    instead.
    """
    options = node.options
    (host, _, admin_port) = node.address.admin.rpartition(":")
    found = {}
    for told, bound in (
        (options.advertise_client, options.client),
        (options.advertise_client_tls, options.client_tls),
    ):
        bound_host, port = split_address(bound)
        is_published = is_loopback(split_address(told)[0]) and is_unspecified(bound_host)
        # This needs an admin port that is advertised under the number at which it listens.
        if is_published and options.admin.endswith(f":{admin_port}"):
            found[told] = f"{host}:{port}"
    return found


def _unregistered(node: Node) -> str | None:
    """Return why the config table does not have this node as it is now, None if it does."""
    if node.catalog.newest.nodes.get(node.node_id) == node.address:
        return None
    return node.catalog.refusal or "the metaserver has not answered"


def _unconnected(node: Node) -> list[dict[str, Any]]:
    """Return the nodes of the config table to which there is no connection."""
    others = (it for it in node.table.nodes if it != node.node_id and not node.peers[it].connected)
    return [{"node_id": it, "refusal": node.peers[it].refusal or None} for it in others]


def _log(node: Node) -> dict[str, Any] | None:
    if node.quarantined:
        return None
    return {
        "size_bytes": node.log.size_bytes,
        "segments": node.log.segments,
        "durable": node.log.durable_position,
    }


def _groups(node: Node, keys: Mapping[int, int]) -> list[dict[str, Any]]:
    groups = [_group(node, replica, keys.get(gid)) for gid, replica in node.replicas.items()]
    groups += [_quarantined(node, state) for state in node.quarantines.values()]
    return sorted(groups, key=lambda group: group["gid"])


def _quarantined(node: Node, state: GroupState) -> dict[str, Any]:
    """Return the fields of `_group` for a quarantined replica, from its state on the disk."""
    return {
        "gid": state.gid,
        "replica_id": state.replica_id,
        "role": "quarantined",
        "quarantined": state.quarantined,
        "serving": False,
        "refuses_writes": None,
        "refuses_votes": None,
        "term": state.hard_state.term,
        "leader": None,
        "commit": state.hard_state.commit,
        "applied": state.base_index,
        "last_index": state.base_index,
        "last_term": state.base_term,
        "log_size_bytes": node.log.log_bytes(state.gid),
        "voters": state.conf.voters,
        "outgoing": state.conf.outgoing,
        "learners": state.conf.learners,
        "change": None,
        "progress": [],
        "buckets": None if state.gid == METASERVER_GID or node.state_machine is not None else 0,
        "keys": None,
    }


def _role(status: Status) -> str:
    """Return the role: learner for a replica that has no vote, or does not know of one yet."""
    if status.role == Role.FOLLOWER.value and not status.conf.votes(status.replica_id):
        return "learner"
    return status.role


def _leader_work(node: Node, replica: Replica) -> str:
    """Return what the leader of a group does or waits for, "" if nothing."""
    waits = node.planner.waits if replica.gid == METASERVER_GID else ""
    changes = node.reconcilers.of(replica).what
    return "; ".join(filter(None, (changes, waits and f"opens no moves of buckets: {waits}")))


def _group(node: Node, replica: Replica, keys: int | None) -> dict[str, Any]:
    status = replica.raft.status()
    # The replica's digest at the last check, in which the replicas compare their digests.
    noted = replica.checks.noted
    leads = replica.serving and replica.leading
    owned = (
        replica.state_machine.ownership.served.count(1)
        if isinstance(replica, ShardReplica)
        else None
    )
    return {
        "gid": replica.gid,
        "replica_id": replica.replica_id,
        "role": _role(status),
        "quarantined": None,
        "serving": replica.serving,
        "refuses_writes": (replica.serving and node.disk_space.rejection_reason(replica)) or None,
        "refuses_votes": replica.role_log.rejection or None,
        "term": status.term,
        "leader": replica.leader_node or None,
        "commit": status.commit,
        "applied": replica.applied,
        "last_index": status.last_index,
        "last_term": replica.entries.last_term,
        "log_size_bytes": node.log.log_bytes(replica.gid),
        "buckets": owned,
        "keys": keys,
        "voters": status.conf.voters,
        "outgoing": status.conf.outgoing,
        "learners": status.conf.learners,
        "change": (leads and _leader_work(node, replica)) or None,
        "progress": [
            {
                "replica_id": peer.replica_id,
                "node_id": replica.members.node_of(peer.replica_id),
                "match_index": peer.match_index,
                "state": peer.state,
            }
            for peer in status.peers
        ],
        "clock_offset_ms": replica.clock_offset_ms,
        "digest": {"index": noted.index, "digest": f"{noted.digest:08x}"},
    }
