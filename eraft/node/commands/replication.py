"""WAIT, WAITAOF and ROLE: eraft's replication, described in the terms of Redis.

In cluster mode, a node that leads any group appears as one master, and the other nodes of those
groups as its replicas. In standalone mode, every node appears as a master without replicas, except
at its port `sentinel_replica`. All replication offsets are 0, because each group has a log of its
own. INFO and HELLO use the same view.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from eraft._impl import resp
from eraft.databases import BUCKET_OF
from eraft.node.commands import cluster_subcommands, sentinel
from eraft.node.commands.context import Args, ServerContext
from eraft.node.commands.error_texts import read_timeout_ms
from eraft.node.routing.router import Router
from eraft.node.routing.sentinel_master import client_address
from eraft.node.session.session import Port, Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import NOT_AN_INTEGER, parse_int, to_int
from eraft.types import split_address

_generic = CommandGroup("generic", "connection")
_server = CommandGroup("server")

_NOT_A_MASTER: Final = resp.ReplyError(
    b"ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a"
    b" replica is configured to be writable (which is not the default) writes to replicas are just"
    b" local and are not propagated."
)
_NO_AOF_MASTER: Final = resp.ReplyError(
    b"ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas"
    b" are just local and are not propagated."
)


class Master(NamedTuple):
    """The master that a node shows if it leads no group: the leader of its first group."""

    host: str
    port: int
    up: bool
    """Whether the master's node is known to lead now."""
    silent_s: int
    """How long ago this was known for certain."""


def role(context: ServerContext, session: Session) -> str:
    """Return `master` or `replica`."""
    if not session.standalone:
        return cluster_subcommands.view(context, session).role
    return "replica" if session.port is Port.REPLICA else "master"


def master(context: ServerContext, session: Session) -> Master | None:
    """Return the node that this one shows as its master.

    The result is None if it knows no such node, or in cluster mode if it hosts no data group.
    """
    if session.standalone:
        return _sentinel_master(context, session)
    router = context.router
    gid = min(router.groups.keys() & router.table.groups.keys(), default=0)
    node = router.table.nodes.get(router.master(gid)) if gid else None
    if node is None:
        return None
    host, port = split_address(node.client or node.client_tls)
    up = router.leader(gid, context.turn.now_s) != 0
    return Master(host, port, up, int(context.turn.now_s - router.groups[gid].leader_known_s))


def _sentinel_master(context: ServerContext, session: Session) -> Master | None:
    node = context.master.find_for(session)
    if node is None:
        return None
    host, port = client_address(node, session.encrypted)
    return Master(host.decode(), int(port), up=True, silent_s=0)


def replicas(context: ServerContext, session: Session) -> list[tuple[str, int]]:
    """Return the addresses of the other nodes that have the groups led here, if reachable."""
    if session.standalone:
        return []
    router = context.router
    node_ids = {
        node_id
        for gid, group in router.groups.items()
        if group.serving and gid in router.table.groups
        for node_id in router.table.groups[gid].node_ids
        if node_id != router.node_id and router.reachable(node_id)
    }
    nodes = [router.table.nodes[it] for it in sorted(node_ids & router.table.nodes.keys())]
    return [split_address(node.client or node.client_tls) for node in nodes]


@_server.local(
    "ROLE",
    "2.8.12",
    "Tells whether the node is a master, and of whom",
    flags="noscript loading stale fast",
    categories="admin dangerous",
    differs="In cluster mode, a node is a master if it leads any group. The replication"
    " offsets are 0.",
)
def _role(context: ServerContext, session: Session, _args: Args) -> Any:
    if session.port is Port.SENTINEL:
        return [b"sentinel", sentinel.listed_names(context)]
    if role(context, session) == "master":
        shown = [[host.encode(), b"%d" % port, b"0"] for host, port in replicas(context, session)]
        return [b"master", 0, shown]
    found = master(context, session)
    if found is None:
        return [b"slave", b"", 0, b"none", -1]
    state, offset = (b"connected", 0) if found.up else (b"connect", -1)
    return [b"slave", found.host.encode(), found.port, state, offset]


@_generic.local(
    "WAIT numreplicas:int timeout:int",
    "3.0.0",
    "Counts the replicas that have the connection's writes",
    flags="noscript",
    tips="request_policy:all_shards response_policy:agg_min",
    differs="The reply comes at once, whatever the timeout, because a majority has synced"
    " each write before eraft acknowledges it. The reply is the number of followers in"
    " such a majority: 1 with 3 replicas, and 2 with 5.",
)
def _wait(context: ServerContext, session: Session, args: Args) -> Any:
    """Return the number of followers in the smallest quorum."""
    voter_counts = _count_voters(context.router, session)
    if not voter_counts:
        return _NOT_A_MASTER
    if parse_int(args[1]) is None:
        return NOT_AN_INTEGER
    timeout_ms = read_timeout_ms(args[2])
    if isinstance(timeout_ms, resp.ReplyError):
        return timeout_ms
    # A majority of n voters is n // 2 + 1, and one of them is the leader.
    return min(voter_counts) // 2


@_generic.local(
    "WAITAOF numlocal:int numreplicas:int timeout:int",
    "7.2.0",
    "Counts the nodes that have the connection's writes on disk",
    flags="noscript",
    tips="request_policy:all_shards response_policy:agg_min",
    differs="The reply comes at once. The first number is 1, for the leader, or 0 while the"
    " data of `eraft dev` is temporary. The second is the reply of WAIT.",
)
def _wait_aof(context: ServerContext, session: Session, args: Args) -> Any:
    if to_int(args[1]) not in (0, 1):
        return resp.ReplyError(b"ERR value is out of range, value must between 0 and 1")
    if to_int(args[2]) < 0:
        return resp.ReplyError(b"ERR value is out of range, must be positive")
    timeout_ms = read_timeout_ms(args[3])
    if isinstance(timeout_ms, resp.ReplyError):
        return timeout_ms
    is_kept = not context.persistence.is_temporary
    if to_int(args[1]) and not is_kept:
        text = b"ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."
        return resp.ReplyError(text)
    voter_counts = _count_voters(context.router, session)
    return [int(is_kept), min(voter_counts) // 2] if voter_counts else _NO_AOF_MASTER


def _count_voters(router: Router, session: Session) -> list[int]:
    """Return the sizes of the configurations that may have committed the client's writes."""
    # Joining replicas are left out: during a change of members, only those that stay are certain.
    if session.standalone:
        gids = set(map(router.table.owner, BUCKET_OF))
        groups = (group for gid, group in router.table.groups.items() if gid in gids)
        return [len(group.replicas) - len(group.joining) for group in groups]
    led = (group.raft.conf for group in router.groups.values() if group.serving)
    # A joint configuration has two sets of voters, and a write needs a majority of each.
    return [len(half) for conf in led for half in (conf.voters, conf.outgoing) if half]
