"""The discovery commands of Redis Sentinel, by which clients find a living node."""

from __future__ import annotations

from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.node.commands import cluster_subcommands
from eraft.node.commands.context import Args, ServerContext
from eraft.node.routing.sentinel_master import client_address, has_port
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import CommandError, error
from eraft.types import NodeAddress, cluster_name

_sentinel = CommandGroup("sentinel", "connection", flags="noscript loading stale")
_sentinel.container("SENTINEL", "2.8.4", "the discovery of nodes", help_since="6.2.0")

_USUAL_NAME: Final = b"mymaster"
_NO_MASTER: Final = error(b"No such master with that name")
_QUORUM: Final = b"OK %d usable Sentinels. Quorum and failover authorization can be reached"
_NO_QUORUM: Final = (
    b"NOQUORUM %d usable Sentinels. Not enough available Sentinels to reach the majority and"
    b" authorize a failover"
)
_CLUSTER_MODE: Final = error(
    b"SENTINEL is not allowed in cluster mode: use a client for Redis Cluster, or a cluster that"
    b" was made with `--mode standalone`"
)


@_sentinel.local(
    "SENTINEL GET-MASTER-ADDR-BY-NAME master-name",
    "2.8.4",
    "Returns the address of a living node",
    differs="takes any name: see [Sentinel](protocol.md#sentinel)",
)
def _get_master_addr(context: ServerContext, session: Session, args: Args) -> Any:
    master = _find(context, session, args[2])
    return resp.NO_ARRAY if master is None else client_address(master, session.encrypted)


@_sentinel.local(
    "SENTINEL MASTER master-name",
    "2.8.4",
    "Describes that node",
    differs="has only the fields for discovery",
)
def _master(context: ServerContext, session: Session, args: Args) -> Any:
    return _describe_master(context, session, args[2]) or _NO_MASTER


@_sentinel.local(
    "SENTINEL MASTERS",
    "2.8.4",
    "Describes that node under each of its names",
    differs="these are `mymaster` and the name of the cluster",
)
def _masters(context: ServerContext, session: Session, _args: Args) -> Any:
    names = dict.fromkeys((_USUAL_NAME, cluster_name(context.cluster_id).encode()))
    return [it for name in names if (it := _describe_master(context, session, name))]


@_sentinel.local("SENTINEL SENTINELS master-name", "2.8.4", "Describes the other nodes")
def _sentinels(context: ServerContext, session: Session, _args: Args) -> Any:
    _check_mode(session)
    return [_describe(context, session, node, b"sentinel") for node in _others(context, session)]


@_sentinel.local("SENTINEL SLAVES master-name", "2.8.0", "Returns nothing: each node is a master")
@_sentinel.local("SENTINEL REPLICAS master-name", "5.0.0", "Returns nothing: each node is a master")
def _replicas(_context: ServerContext, session: Session, _args: Args) -> Any:
    _check_mode(session)
    return []


@_sentinel.local(
    "SENTINEL CKQUORUM master-name",
    "2.8.4",
    "Tells whether most nodes are up, to agree on a master",
)
def _check_quorum(context: ServerContext, session: Session, _args: Args) -> Any:
    _check_mode(session)
    usable = len(context.master_choice.up)
    if usable < context.master.quorum:
        return resp.ReplyError(_NO_QUORUM % usable)
    return resp.Simple(_QUORUM % usable)


@_sentinel.local("SENTINEL MYID", "6.2.0", "Returns the id of this node")
def _my_id(context: ServerContext, session: Session, _args: Args) -> Any:
    _check_mode(session)
    return _id_of(context, session, context.router.node_id)


def _id_of(context: ServerContext, session: Session, node_id: int) -> bytes:
    return cluster_subcommands.view(context, session).name(node_id).encode()


def _check_mode(session: Session) -> None:
    if not session.standalone:
        raise CommandError(_CLUSTER_MODE)


def _find(context: ServerContext, session: Session, name: bytes) -> NodeAddress | None:
    """Return the master, and note the name under which the client expects to hear of a switch."""
    _check_mode(session)
    if len(name) > limits.CLIENT_NAME_BYTES:
        return None
    context.master.note_name(name)
    master = context.master.find()
    return None if master is None else context.master.for_client(master, session)


def _others(context: ServerContext, session: Session) -> list[NodeAddress]:
    router = context.router
    nodes = (node for it, node in sorted(router.table.nodes.items()) if it != router.node_id)
    return [node for node in nodes if has_port(node, session)]


def _describe_master(context: ServerContext, session: Session, name: bytes) -> dict[bytes, bytes]:
    """Return the fields of the master, none if no node is up."""
    master, others = _find(context, session, name), len(_others(context, session))
    if master is None:
        return {}
    return _describe(context, session, master, b"master") | {
        b"name": name,
        b"role-reported": b"master",
        b"num-slaves": b"0",
        b"num-other-sentinels": b"%d" % others,
        b"quorum": b"%d" % context.master.quorum,
    }


def _describe(
    context: ServerContext, session: Session, node: NodeAddress, role: bytes
) -> dict[bytes, bytes]:
    host, port = client_address(node, session.encrypted)
    name = _id_of(context, session, node.node_id)
    flags = role if context.availability.is_up(node.node_id) else b"s_down,%b,disconnected" % role
    return {b"name": name, b"ip": host, b"port": port, b"runid": name, b"flags": flags}
