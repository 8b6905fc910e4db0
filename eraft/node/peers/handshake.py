"""The handshake of a connection between two nodes.

Every node dials every other node twice, and sends its frames only on these two connections. On a
connection that it has accepted, it sends nothing but its HELLO. Most frames take the MAIN
connection. Large frames would delay heartbeats there, so they take BULK: snapshots, pages of moves,
and appends of more than limits.PEER_BULK_BYTES together with the appends that follow them.

The dialling node sends its HELLO first, within limits.PEER_HANDSHAKE_S. It sends nothing else until
the other node has answered with its own HELLO. To reject the connection, the other node sends a
HELLO with `error` and a fault `code`, and closes it. `check` has the reasons. Later, either node
closes the connection if its config table no longer admits the other one. A node that is not in the
table yet may only register itself (see `eraft.node.inbound`).

This module encodes and checks the HELLO. The sockets are in `net/peers/`.

A `Fault` is a string with a `Code`: the reason for a rejection, as operators see it. A node's
*store* is its data directory, which gets a new id whenever it is formatted.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Any, TypeVar

import orjson

from eraft import schema
from eraft._impl import frames
from eraft.diagnosis.faults import Code, Fault
from eraft.errors import ProtocolError
from eraft.metaserver.table import ConfigTable
from eraft.storage.directory import Identity
from eraft.types import PROTOCOL

_REASON_CHARS = 200  # the max length at which another node's reason for a rejection is shown
_In = TypeVar("_In")
_Out = TypeVar("_Out")

MAIN = 0
BULK = 1
"""The two connections to a peer: large entries do not hold up heartbeats."""


HangUp = Callable[[str], None]
"""The callback that closes a connection; its argument is the reason."""
Forget = Callable[[], object]
"""To be called when a connection has ended, on either side."""


class Refused(Fault):
    """A reason for which the other node rejects this one. A plain `Fault` is the reverse."""

    __slots__ = ()


@dataclass(slots=True, frozen=True, eq=False)
class Hello:
    """The node at the other end of a connection, and which of the two connections it is."""

    node_id: int
    store_id: str
    channel: int

    @property
    def link(self) -> tuple[int, int]:
        """The node and the channel, for which there is one connection."""
        return self.node_id, self.channel


def _anything(value: object, where: str) -> object:
    """Accept any value. The field is only compared with this node's own value."""
    return value


@dataclass(slots=True, frozen=True)
class _HelloBody:
    """The JSON object of a HELLO frame."""

    protocol: int
    """The version of formats and protocols that the cluster uses."""
    cluster_id: Annotated[object, _anything]
    node_id: schema.NodeId
    store_id: Annotated[str, partial(schema.name, minimum=1)]
    to: Annotated[object, _anything]
    """The id of the node that the sender means to reach."""
    channel: Annotated[int, schema.whole(MAIN, BULK)]
    founders: Annotated[dict[str, Any], schema.mapping]
    """The bootstrap list of the metaserver, as peer address by node id: {} from other nodes."""


_HELLO_BODY = schema.Codec(_HelloBody)


class Handshakes:
    """The established connections with other nodes, whichever side dialled."""

    def __init__(self) -> None:
        self._kept: dict[Hello, HangUp] = {}

    def keep(self, hello: Hello, hang_up: HangUp) -> Forget:
        """Watch the connection with this HELLO until the returned function is called."""
        self._kept[hello] = hang_up
        return partial(self._kept.pop, hello, None)

    def enforce(self, table: ConfigTable) -> None:
        """Hang up on the nodes that the config table, which has changed, does not admit."""
        for hello in list(self._kept):
            why = _rejection(hello, table)
            if why:
                self._kept.pop(hello)(why)


def encode(identity: Identity, to: int, channel: int, protocol: int) -> bytes:
    """Return the HELLO, the first frame that a node sends; `protocol` is that of the cluster."""
    ours = _HelloBody(
        protocol,
        identity.cluster_id,
        identity.node_id,
        identity.store_id,
        to,
        channel,
        _bootstrap_list(identity),
    )
    return frames.encode_frame(frames.HELLO, schema.dumps(ours))


def _bootstrap_list(identity: Identity) -> dict[str, str]:
    """Return the metaserver's bootstrap list, {} on a node that is not in it."""
    if identity.node_id not in identity.metaserver:
        return {}
    return {str(node_id): address for node_id, address in identity.metaserver.items()}


def refusal(why: str) -> bytes:
    """Return the frame that tells the node that dialled why it is not admitted."""
    code = {"code": why.code} if isinstance(why, Fault) else {}
    return frames.encode_frame(frames.HELLO, orjson.dumps({"error": why, **code}))


def check(body: bytes, identity: Identity, table: ConfigTable) -> Hello:
    """Validate another node's HELLO; a rejection is a ProtocolError with a `Fault`."""
    form = _validated(schema.mapping, _validated(schema.document, body))
    if "error" in form:
        why = f"refuses this one: {str(form['error'])[:_REASON_CHARS]!r}"
        raise ProtocolError(Refused(why, Code(form["code"])) if "code" in form else why)
    protocol = form.get("protocol")
    if not isinstance(protocol, int) or protocol > PROTOCOL:
        why = f"its cluster uses version {schema.short(protocol)}, this node knows {PROTOCOL}"
        raise ProtocolError(Fault(why, Code.VERSION))
    theirs = _validated(_HELLO_BODY.read, form)
    hello = Hello(theirs.node_id, theirs.store_id, theirs.channel)
    why = (
        _misdirected(theirs, identity)
        or _rejection(hello, table)
        or _disagreement(hello.node_id, theirs.founders, _bootstrap_list(identity))
    )
    if why:
        raise ProtocolError(why)
    return hello


def _validated(read: Callable[[_In, str], _Out], value: _In) -> _Out:
    """Return a part of a HELLO; if it is malformed, the error has the code HANDSHAKE."""
    try:
        return read(value, "greeting")
    except ProtocolError as error:
        raise ProtocolError(Fault(str(error), Code.HANDSHAKE)) from None


def _misdirected(theirs: _HelloBody, identity: Identity) -> str:
    """Return why a HELLO is not meant for this node, "" if it is."""
    if theirs.cluster_id != identity.cluster_id:
        name = schema.short(theirs.cluster_id)
        return Fault(f"a node of cluster {name}, this one is of {identity.cluster_id!r}")
    if theirs.to != identity.node_id:
        return Fault(f"looks for node {schema.short(theirs.to)}, this is node {identity.node_id}")
    if theirs.node_id == identity.node_id:
        return Fault(f"calls itself node {theirs.node_id}, as this one does")
    return ""


def _disagreement(node_id: int, theirs: dict[str, Any], ours: dict[str, str]) -> str:
    """Return how the bootstrap lists of two nodes differ, "" if they do not.

    With different lists their replicas of the metaserver would begin with different states.
    """
    # Only two nodes that both bootstrap the metaserver have lists to compare.
    for member in {**ours, **theirs} if ours and theirs else ():
        if ours.get(member) != theirs.get(member):
            there, here = (
                schema.short(it[member]) if member in it else "missing" for it in (theirs, ours)
            )
            return Fault(
                f"node {node_id} was formatted with another --metaserver list: "
                f"node {schema.short(member)} is {there} there and {here} here",
                Code.BOOTSTRAP_LIST,
            )
    return ""


def _rejection(hello: Hello, table: ConfigTable) -> str:
    """Return why the config table does not admit that node, "" if it does."""
    node_id = hello.node_id
    if node_id in table.removed_nodes:
        return Fault(f"node {node_id} was removed from the cluster", Code.REMOVED)
    known = table.nodes.get(node_id)
    if known is not None and known.store_id and known.store_id != hello.store_id:
        return Fault(
            f"node {node_id} comes with another store than the one it registered: "
            "its directory was formatted again",
            Code.FORMATTED_AGAIN,
        )
    return ""
