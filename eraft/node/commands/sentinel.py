"""The discovery commands of Redis Sentinel, by which clients find a living node.

In standalone mode, each node answers as a sentinel. It names one node as the master
(`routing/master_choice.py`), although any node serves all keys, and lists the other nodes as
further sentinels. When the master fails, clients of Sentinel so find another node by themselves.

A node may have two more ports. At its port `sentinel` it acts only as a sentinel, and its port
`sentinel_replica` is listed to clients as a replica. Each node announces these addresses as part of
its *standing*.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.setting_values import split_names
from eraft.node.commands import cluster_subcommands
from eraft.node.commands.context import Args, ServerContext
from eraft.node.routing.sentinel_master import USUAL_NAME, client_address
from eraft.node.session.session import Port, Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import CommandError, error
from eraft.types import NodeAddress, cluster_name, split_address

_sentinel = CommandGroup("sentinel", "connection", flags="noscript loading stale")
_sentinel.container("SENTINEL", "2.8.4", "the discovery of nodes", help_since="6.2.0")

_NO_MASTER: Final = error(b"No such master with that name")
_QUORUM: Final = b"OK %d usable Sentinels. Quorum and failover authorization can be reached"
_NO_QUORUM: Final = (
    b"NOQUORUM %d usable Sentinels. Not enough available Sentinels to reach the majority and"
    b" authorize a failover"
)
_INFO_LINE: Final = (
    b"name=%(name)b,status=ok,address=%(ip)b:%(port)b,slaves=%(num-slaves)b,sentinels=%(all)d"
)
_CLUSTER_MODE: Final = error(
    b"SENTINEL is not allowed in cluster mode: use a client for Redis Cluster, or a cluster that"
    b" was made with `--mode standalone`"
)


@_sentinel.local(
    "SENTINEL GET-MASTER-ADDR-BY-NAME master-name",
    "2.8.4",
    "Returns the address of a living node",
    differs="A node accepts any master name. See [Sentinel](protocol.md#sentinel).",
)
def _get_master_addr(context: ServerContext, session: Session, args: Args) -> Any:
    master = _find(context, session, args[2])
    return resp.NO_ARRAY if master is None else client_address(master, session.encrypted)


@_sentinel.local(
    "SENTINEL MASTER master-name",
    "2.8.4",
    "Describes that node",
    differs="The reply has only the fields that discovery needs.",
)
def _master(context: ServerContext, session: Session, args: Args) -> Any:
    return _describe_master(context, session, args[2]) or _NO_MASTER


@_sentinel.local(
    "SENTINEL MASTERS",
    "2.8.4",
    "Describes that node under each of its names",
    differs="The reply lists the same master under several names: `mymaster`, the name of the"
    " cluster, and each name in the setting `sentinel-names`.",
)
def _masters(context: ServerContext, session: Session, _args: Args) -> Any:
    return [
        it for name in listed_names(context) if (it := _describe_master(context, session, name))
    ]


@_sentinel.local("SENTINEL SENTINELS master-name", "2.8.4", "Describes the other nodes")
def _sentinels(context: ServerContext, session: Session, _args: Args) -> Any:
    _check_mode(session)
    others = _sentinel_addresses(context, session).items()
    return [_describe(context, session, *it, b"sentinel") for it in others]


_REPLICAS: Final = "Describes the nodes that have the port `sentinel_replica`"


@_sentinel.local("SENTINEL SLAVES master-name", "2.8.0", _REPLICAS)
@_sentinel.local("SENTINEL REPLICAS master-name", "5.0.0", _REPLICAS)
def _replicas(context: ServerContext, session: Session, args: Args) -> Any:
    master = _find(context, session, args[2])
    if master is None:
        return []
    host, port = client_address(master, session.encrypted)
    fields = {
        b"role-reported": b"slave",
        b"master-link-status": b"ok",
        b"master-host": host,
        b"master-port": port,
        b"slave-priority": b"100",
        b"slave-repl-offset": b"0",
    }
    return [
        _describe(context, session, node_id, address, b"slave")
        | {b"name": address.encode(), **fields}
        for node_id, address in _addresses(context, session, Port.REPLICA).items()
    ]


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
    """Return the master, and note the name under which the client expects to hear of a switch.

    A client without a login can only use the listed names for that. Otherwise it could displace
    the names of other clients with invented ones.
    """
    _check_mode(session)
    if len(name) > limits.CLIENT_NAME_BYTES:
        return None
    if session.account is not None or name in listed_names(context):
        context.master.note_name(name)
    return context.master.find_for(session)


def _addresses(context: ServerContext, session: Session, port: Port) -> dict[int, str]:
    """Return the addresses of one port by node, if it speaks TLS just as the client does."""
    found = {}
    for node_id, node in sorted(context.router.table.nodes.items()):
        if port is Port.CLIENT:
            found[node_id] = node.client_tls if session.encrypted else node.client
        elif bool(node.client) != session.encrypted:
            # A node's Sentinel ports speak TLS only if it has no client port without TLS.
            found[node_id] = getattr(context.master_choice.standing(node_id), port.value)
    return {node_id: address for node_id, address in found.items() if address}


def _sentinel_addresses(context: ServerContext, session: Session) -> dict[int, str]:
    """Return where the other nodes answer as sentinels, in the way that this one does."""
    port = Port.SENTINEL if session.port is Port.SENTINEL else Port.CLIENT
    found = _addresses(context, session, port)
    found.pop(context.router.node_id, None)
    return found


def _describe_master(context: ServerContext, session: Session, name: bytes) -> dict[bytes, bytes]:
    """Return the fields of the master, none if this node knows no master."""
    master = _find(context, session, name)
    if master is None:
        return {}
    address = master.client_tls if session.encrypted else master.client
    return _describe(context, session, master.node_id, address, b"master") | {
        b"name": name,
        b"role-reported": b"master",
        b"num-slaves": b"%d" % len(_addresses(context, session, Port.REPLICA)),
        b"num-other-sentinels": b"%d" % len(_sentinel_addresses(context, session)),
        b"quorum": b"%d" % context.master.quorum,
    }


def _describe(
    context: ServerContext, session: Session, node_id: int, address: str, role: bytes
) -> dict[bytes, bytes]:
    host, port = split_address(address)
    name = _id_of(context, session, node_id)
    return {
        b"name": name,
        b"ip": host.encode(),
        b"port": b"%d" % port,
        b"runid": name,
        b"flags": role if context.availability.is_up(node_id) else b"s_down,%b,disconnected" % role,
    }


def listed_names(context: ServerContext) -> list[bytes]:
    """Return the names under which the master is listed."""
    further = split_names(context.authenticator.copy.sentinel_names)
    names = map(str.encode, (cluster_name(context.cluster_id), *further))
    return list(dict.fromkeys((USUAL_NAME, *names)))


def info_fields(context: ServerContext, session: Session) -> dict[str, object]:
    """Return the section of INFO that only a sentinel has."""
    masters = _masters(context, session, []) if session.standalone else []
    return {"sentinel_masters": len(masters), "sentinel_tilt": 0} | {
        f"master{number}": (
            _INFO_LINE % {**it, b"all": int(it[b"num-other-sentinels"]) + 1}
        ).decode()
        for number, it in enumerate(masters)
    }
