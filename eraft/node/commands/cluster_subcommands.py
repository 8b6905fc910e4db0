"""The subcommands of CLUSTER, which describe the cluster to clients.

Most replies come from a `ClusterView` (`routing/cluster_view.py`), which presents eraft's groups
and leaders as the masters and replicas of Redis Cluster.
"""

from __future__ import annotations

from hashlib import sha1
from typing import Any

from eraft._impl import hashing, resp
from eraft.node.commands.context import Args, ServerContext
from eraft.node.commands.error_texts import error
from eraft.node.routing.cluster_view import ClusterView
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import CommandGroup

_cluster = CommandGroup("cluster", flags="stale")


def view(context: ServerContext, session: Session) -> ClusterView:
    """Return the view of the cluster that this node gives a client."""
    return ClusterView(
        context.router,
        context.cluster_id,
        context.turn.now_s,
        context.turn.wall_ms,
        encrypted=session.encrypted,
    )


@_cluster.local(
    "CLUSTER SLOTS",
    "3.0.0",
    "Describes which nodes serve which slots",
    tips="nondeterministic_output",
)
def _slots(context: ServerContext, session: Session, _args: Args) -> Any:
    # redis-py misreads a node that leads several groups: see `ClusterView.slots`.
    return view(context, session).slots(demotes_masters=session.is_redis_py)


@_cluster.local(
    "CLUSTER SHARDS",
    "7.0.0",
    "Describes the shards, their slots and nodes",
    tips="nondeterministic_output",
)
def _shards(context: ServerContext, session: Session, _args: Args) -> Any:
    return view(context, session).shards()


@_cluster.local(
    "CLUSTER NODES",
    "3.0.0",
    "Describes the nodes and their slots, as text",
    tips="nondeterministic_output",
)
def _nodes(context: ServerContext, session: Session, _args: Args) -> Any:
    return resp.Verbatim(view(context, session).nodes())


@_cluster.local(
    "CLUSTER INFO", "3.0.0", "Returns the state of the cluster", tips="nondeterministic_output"
)
def _info(context: ServerContext, session: Session, _args: Args) -> Any:
    return resp.Verbatim(view(context, session).info())


@_cluster.local(
    "CLUSTER LINKS",
    "7.0.0",
    "Describes the connections to other nodes",
    tips="nondeterministic_output",
    differs="The reply has one link to and one link from each other node. Each link stands"
    " for two TCP connections: a main one, and one for bulk data.",
)
def _links(context: ServerContext, session: Session, _args: Args) -> Any:
    """Describe the connections with other nodes.

    As in Redis, the link to a node is followed by the link from that node. The allocated size of a
    send buffer is shown as the size of its contents.
    """
    described = view(context, session)
    links = sorted(
        context.observers.describe_links(), key=lambda link: (link.node_id, not link.outgoing)
    )
    return [
        {
            b"direction": b"to" if link.outgoing else b"from",
            b"node": described.name(link.node_id).encode(),
            b"create-time": link.opened_ms,
            b"events": b"rw" if link.unsent_bytes else b"r",
            b"send-buffer-allocated": link.unsent_bytes,
            b"send-buffer-used": link.unsent_bytes,
        }
        for link in links
    ]


@_cluster.local("CLUSTER MYID", "3.0.0", "Returns the node's id")
def _myid(context: ServerContext, session: Session, _args: Args) -> Any:
    return view(context, session).name(context.router.node_id).encode()


@_cluster.local(
    "CLUSTER MYSHARDID",
    "7.2.0",
    "Returns the id of the node's shard",
    tips="nondeterministic_output",
    differs="A node can have replicas of several groups, which are eraft's shards. The reply"
    " stands for the group with the lowest id among them.",
)
def _myshardid(context: ServerContext, _session: Session, _args: Args) -> Any:
    name = f"{context.cluster_id} group {min(context.router.groups, default=0)}"
    return sha1(name.encode(), usedforsecurity=False).hexdigest().encode()


@_cluster.local("CLUSTER KEYSLOT key:text", "3.0.0", "Returns the slot of a key")
def _keyslot(_context: ServerContext, _session: Session, args: Args) -> Any:
    return hashing.bucket_of(args[2])


@_cluster.local(
    "CLUSTER SLAVES node-id",
    "3.0.0",
    "Describes the replicas of a node",
    flags="admin",
    tips="nondeterministic_output",
)
@_cluster.local(
    "CLUSTER REPLICAS node-id",
    "5.0.0",
    "Describes the replicas of a node",
    flags="admin",
    tips="nondeterministic_output",
)
def _replicas(context: ServerContext, session: Session, args: Args) -> Any:
    found = view(context, session).replicas(args[2].decode("latin-1").lower())
    return error(b"Unknown node %b", args[2]) if found is None else found
