"""Bad data on the peer and admin ports: the node refuses it and goes on to serve."""

from __future__ import annotations

import contextlib
import os
import secrets
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import replace
from random import Random
from typing import Any

import orjson
import pytest

from eraft import limits
from eraft._impl import frames
from eraft.metaserver import operations
from eraft.metaserver.operations import Join, Register
from eraft.node.peers import handshake
from eraft.storage.directory import Identity
from eraft.tools.cluster_client import admin
from eraft.types import PROTOCOL, Message, MessageKind, NodeAddress
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.nodes import Cluster, Node, Wire, command

pytestmark = pytest.mark.slow


PEER = Identity("test", 2, secrets.token_hex(16), {1: "127.0.0.1:1"})
NEWER = PROTOCOL + 1


@pytest.fixture
def node(opened: Node) -> Iterator[Node]:
    """The shared node. After the test it must still serve, without errors in its log."""
    yield opened
    with Wire(opened.client) as wire:
        assert wire.ask("SET", "alive", "yes") == b"+OK\r\n"
    assert opened.status()["quarantined"] is None
    assert "Traceback" not in opened.text()


def hello_frame(to: int = 1, identity: Identity = PEER, **changed: Any) -> bytes:
    """Return a handshake with changed fields; None removes a field."""
    frame = handshake.encode(identity, to, handshake.MAIN, 1)
    ((_, body),) = frames.FrameReader(1 << 20).feed(frame)
    form = {**orjson.loads(body), **changed}
    form = {name: value for name, value in form.items() if value is not None}
    return frames.encode_frame(frames.HELLO, orjson.dumps(form))


def leads(**form: object) -> bytes:
    """Return the announcement of a node that leads nothing."""
    form |= {"leads": [], "clocks": [], "clock": 1, "users": 0, "figures": []}
    return frames.encode_frame(frames.LEADS, orjson.dumps(form))


def after_handshake(node: Node, identity: Identity) -> Wire:
    """Connect as the node with this identity, which is accepted."""
    wire = Wire(node.peer)
    wire.send(hello_frame(identity=identity))
    assert answer(wire)["node_id"] == 1
    return wire


def register(node: Node, node_id: int) -> Identity:
    """Register a node in the config table; nothing listens at its address."""
    identity = replace(PEER, node_id=node_id)
    request = Register(NodeAddress(node_id, identity.store_id, *["127.0.0.1:1"] * 3))
    with after_handshake(node, identity) as wire:
        body = operations.encode(f"{node_id}-a-1", request)
        wire.send(frames.encode_frame(frames.META_REQUEST, body))
        wait_until(
            lambda: str(node_id) in admin.ask(node.admin, "STATUS", "TABLE")["nodes"],
            "the node acts on its registration",
        )
    return identity


def answer(wire: Wire) -> dict[str, Any]:
    """Return the first frame of the reply, which must be a handshake."""
    reader = frames.FrameReader(1 << 20)
    while True:
        data = wire.socket.recv(65536)
        assert data, "closed without an answer"
        for kind, body in reader.feed(data):
            assert kind == frames.HELLO
            found: dict[str, Any] = orjson.loads(body)
            return found


REFUSED = {
    "another cluster": (hello_frame(cluster_id="other"), "a node of cluster 'other'"),
    "a newer protocol": (
        hello_frame(protocol=NEWER),
        f"its cluster uses version {NEWER}, this node",
    ),
    "no protocol": (hello_frame(protocol=None), "its cluster uses version None, this node"),
    "a protocol that is a text": (
        hello_frame(protocol="x" * 9000),
        "its cluster uses version 'xxx",
    ),
    "for another node": (hello_frame(to=7), "looks for node 7, this is node 1"),
    "the node's own id": (hello_frame(node_id=1), "calls itself node 1"),
    "node 0": (hello_frame(node_id=0), "node_id"),
    "a node id that is a text": (hello_frame(node_id="2"), "node_id"),
    "a third channel": (hello_frame(channel=2), "channel"),
    "another founding list": (
        hello_frame(founders={"1": "10.0.0.1:16379", "2": "10.0.0.2:16379"}),
        "node 2 was formatted with another --metaserver list: node '1' is '10.0.0.1:16379' there",
    ),
    "a founding list that is a text": (hello_frame(founders="1"), "founders"),
    "without a store": (hello_frame(store_id=None), "store_id"),
    "an unknown field": (hello_frame(more=1), "more"),
    "a list": (frames.encode_frame(frames.HELLO, b"[]"), "greeting"),
    "not JSON": (frames.encode_frame(frames.HELLO, b"\xff{"), "greeting"),
    "nested": (frames.encode_frame(frames.HELLO, b"[" * 5000), "greeting"),
    "another frame first": (frames.encode_frame(frames.RAFT, b""), "frame of kind 2 before"),
    "an unknown frame": (b"\x01\0\0\0\x82\xcd\xbf\xc5\x63", ""),
    "a wrong checksum": (b"\x02\0\0\0\0\0\0\0\x01\x01", "checksum"),
    "a large frame": (b"\xff\xff\xff\x7f\0\0\0\0\x01", "limit"),
    "RESP": (command("PING") * 3, ""),
    "noise": (Random(1).randbytes(4096), ""),
}


@pytest.mark.parametrize(("data", "why"), REFUSED.values(), ids=REFUSED)
def test_a_refused_peer_gets_the_reason(node: Node, data: bytes, why: str) -> None:
    start = len(node.text())
    with Wire(node.peer) as wire:
        wire.send(data)
        assert why in answer(wire)["error"]
        assert wire.rest() == b""
    line = node.text()[start:]
    assert "WARNING a peer at" in line
    assert why in line
    assert len(line) < 500


def test_a_refusal_is_logged_once_however_often_the_peer_reconnects(node: Node) -> None:
    start = len(node.text())
    for cluster_id in ("third", "third", "fourth", "third"):
        with Wire(node.peer) as wire:
            wire.send(hello_frame(cluster_id=cluster_id))
            assert cluster_id in answer(wire)["error"]
    lines = node.text()[start:].splitlines()
    assert [line.partition("a node of cluster ")[2][:7] for line in lines] == ["'third'", "'fourth"]


@pytest.mark.parametrize("kind", range(frames.RAFT, frames.DIGEST + 1))
def test_malformed_frames_end_the_connection(node: Node, kind: int) -> None:
    identity = register(node, 10 + kind)
    random = Random(kind)
    bodies = [b"", b"{}", b"[]", b"null", b"[1,2]", b'{"version":-1}', b'{"id":"x"}', b"\0" * 12]
    bodies += [random.randbytes(size) for size in (1, 11, 12, 13, 80, 3000)]
    for body in bodies:
        with after_handshake(node, identity) as wire:
            wire.send(frames.encode_frame(kind, body))
            wire.send(
                frames.encode_frame(frames.HELLO, b"{}")
            )  # not allowed here: ends the connection at the latest
            wire.rest()
    admin.ask(node.admin, "META", "FORGET", identity.node_id)


def test_messages_of_nodes_that_are_not_members_change_nothing(node: Node) -> None:
    """A node without a replica of the group cannot vote in it or write to it."""
    identity = register(node, 30)
    before = {group["gid"]: group["term"] for group in node.status()["groups"]}
    messages = [
        Message(kind=kind, gid=gid, sender=sender, to=1, term=10**6, index=10**6, commit=10**6)
        for kind in MessageKind
        for gid in (0, 1, 99)
        for sender in (1, 2, 99)
    ]
    with after_handshake(node, identity) as wire:
        refused = node.status()["stats"].get("messages_refused", 0)
        wire.send(frames.encode_messages(1, messages))
        wait_until(
            lambda: node.status()["stats"].get("messages_refused", 0) >= refused + len(messages),
            "all messages are refused",
        )
    assert {group["gid"]: group["term"] for group in node.status()["groups"]} == before


def test_a_connection_ends_when_the_config_table_no_longer_allows_it(node: Node) -> None:
    identity = replace(PEER, node_id=4)
    with Wire(node.peer) as right, Wire(node.peer) as wrong:
        right.send(hello_frame(identity=identity))
        wrong.send(hello_frame(identity=identity, store_id="another"))
        assert answer(right)["node_id"] == answer(wrong)["node_id"] == 1
        register = Register(NodeAddress(4, identity.store_id, *["127.0.0.1:1"] * 3))
        right.send(frames.encode_frame(frames.META_REQUEST, operations.encode("4-a-1", register)))
        assert wrong.rest() == b""
        node.wait_text("connection closed: node 4 comes with another store than")
        admin.ask(node.admin, "META", "FORGET", 4)
        assert right.rest() == b""
        node.wait_text("connection closed: node 4 was removed from the cluster")


def test_connections_without_a_handshake_are_few_and_end_soon(node: Node) -> None:
    wires = [Wire(node.peer) for _ in range(limits.UNKNOWN_PEERS + 20)]
    for wire in wires[:20]:
        assert wire.rest() == b""
    after_handshake(node, PEER).close()
    for wire in wires[21:]:
        wire.send(b"\x10")
    assert "the handshake timed out" in answer(wires[-1])["error"]
    for wire in wires:
        assert len(wire.rest()) < 200
        wire.close()


def test_a_connection_ends_when_a_newer_one_of_the_same_node_lasts(node: Node) -> None:
    """The older one is of no use then. Short ones do not count, as others can copy a handshake."""
    identity = register(node, 5)
    frame = leads(version=0, full=False, leaving=False)
    with after_handshake(node, identity) as before:
        before.send(frame)
        for _ in range(100):
            after_handshake(node, identity).close()
        before.socket.settimeout(0.1)
        with pytest.raises(TimeoutError):
            before.socket.recv(1)
        with after_handshake(node, identity) as newer:
            wait_until(lambda: newer.send(frame) or _ended(before), "the older one has ended")
    admin.ask(node.admin, "META", "FORGET", 5)


def _ended(wire: Wire) -> bool:
    try:
        return wire.socket.recv(1) == b""
    except TimeoutError:
        return False
    except ConnectionResetError:
        return True


def test_a_node_outside_the_config_table_can_only_register(node: Node) -> None:
    """It cannot change the table, and its other requests are refused."""
    identity = replace(PEER, node_id=40)
    table = admin.ask(node.admin, "META", "QUERY")
    newer = {"table": {**table, "version": table["version"] + 100}, "diffs": []}
    join, other = (
        operations.encode(name, operation)
        for name, operation in (
            ("a-2", Join(7, (1,))),
            ("a-3", Register(NodeAddress(41, "s", *["a:1"] * 3))),
        )
    )
    sent = [
        frames.encode_messages(10**6, []),
        leads(version=10**6, full=True, leaving=True),
        frames.encode_frame(frames.TABLE_REQUEST, orjson.dumps({"version": 0})),
        frames.encode_frame(frames.TABLE, orjson.dumps(newer)),
        frames.encode_frame(frames.META_REQUEST, join),
        frames.encode_frame(frames.META_REQUEST, other),
    ]
    with after_handshake(node, identity) as wire:
        refused = node.status()["stats"].get("messages_refused", 0)
        wire.send(b"".join(sent))
        wait_until(
            lambda: node.status()["stats"].get("messages_refused", 0) == refused + len(sent),
            "all requests are refused",
        )
    assert admin.ask(node.admin, "META", "QUERY") == table


ADMIN = {
    "unknown": (command("NOSUCH", "a"), b"-ERR unknown command 'NOSUCH'"),
    "GET": (command("GET", "a"), b"-ERR unknown command 'GET'"),
    "STATUS with an argument": (command("STATUS", "a"), b"-ERR "),
    "META alone": (command("META"), b"-ERR "),
    "META unknown": (command("META", "NOSUCH"), b"-ERR "),
    "JOIN of texts": (command("META", "JOIN", "x", "y"), b"-ERR "),
    "JOIN too large": (command("META", "JOIN", 2**70, 1), b"-ERR "),
    "JOIN of many nodes": (command("META", "JOIN", 5, *range(1, 5000)), b"-ERR "),
    "JOIN of an unknown node": (command("META", "JOIN", 5, 77), b"-ERR "),
    "QUERY of a text": (command("META", "QUERY", "\r\n+OK"), b"-ERR "),
    "QUERY of a future version": (command("META", "QUERY", 10**6), b"-ERR "),
    "ADOPT of a text": (command("ADOPT", "x"), b"-ERR table update"),
    "binary": (command(b"\xff\0\r\n" * 50), b"-ERR unknown command"),
    "a large word": (b"*1\r\n$1073741824\r\n", b"-ERR Protocol error: invalid bulk length"),
    "a large line": (b"x" * 100_000, b"-ERR Protocol error: too big inline request"),
    "noise": (b"*\xff\xfe\r\n", b"-ERR Protocol error: invalid multibulk length"),
}


@pytest.mark.parametrize(("data", "error"), ADMIN.values(), ids=ADMIN)
def test_the_admin_port_answers_with_errors(node: Node, data: bytes, error: bytes) -> None:
    with Wire(node.admin) as wire:
        wire.send(data)
        line = wire.line()
        assert line.startswith(error)
        assert len(line) < 500
        if b"Protocol error" in line:
            assert wire.rest() == b""
        else:
            assert wire.ask("PING") == b"+PONG\r\n"


def test_it_shows_whose_port_each_is(node: Node) -> None:
    found = [admin.whose_port(it) for it in (node.client, node.peer, node.admin, "127.0.0.1:1")]
    assert found == ["Redis clients", "other nodes", "operators", ""]


def test_operators_can_always_connect(node: Node) -> None:
    """The connection that was silent for the longest time ends instead."""
    wires = [Wire(node.admin) for _ in range(limits.ADMIN_CONNECTIONS)]
    assert all(wire.ask("PING") == b"+PONG\r\n" for wire in wires)
    assert wires[0].ask("PING") == b"+PONG\r\n"
    with Wire(node.admin) as more:
        assert more.ask("PING") == b"+PONG\r\n"
        assert wires[1].rest() == b""
        wires[1].close()
        for wire in (more, wires[0], *wires[2:]):
            assert wire.ask("PING") == b"+PONG\r\n"
            wire.close()


@pytest.mark.ci
def test_an_operator_who_never_reads_takes_little_memory(node: Node) -> None:
    before = node.rss_bytes()
    with Wire(node.admin) as silent:
        silent.socket.settimeout(1.0)
        sent = 0
        try:
            while sent < 20 * limits.MIB:
                silent.send(command("STATUS") * 1000)
                sent += 1000
        except (TimeoutError, ConnectionResetError, BrokenPipeError):
            pass
        with Wire(node.client) as other:
            assert other.ask("SET", "a", "1") == b"+OK\r\n"
        assert node.rss_bytes() - before < 200 * limits.MIB


def test_random_data_on_every_port_is_harmless(node: Node) -> None:
    random = Random(int.from_bytes(os.urandom(4), "little"))
    for where in (node.client, node.peer, node.admin):
        for _ in range(20):
            with Wire(where) as wire, contextlib.suppress(OSError):
                wire.send(random.randbytes(random.randrange(1, 5000)))


@contextlib.contextmanager
def silent_strangers(ports: Sequence[str], count: int) -> Iterator[None]:
    """Keep `count` connections to each port that never send anything."""
    over = threading.Event()
    there = threading.Barrier(1 + len(ports))

    def keep(port: str) -> None:
        wires: deque[Wire] = deque()
        while len(wires) < count:
            wires.append(Wire(port))
        there.wait(WAIT_S)
        while not over.wait(0.005):
            with contextlib.suppress(OSError):  # the node may be down at the moment
                wires.append(Wire(port, 1.0))
            if len(wires) > count:
                wires.popleft().close()
        for wire in wires:
            wire.close()

    threads = [threading.Thread(target=keep, args=(port,)) for port in ports]
    for thread in threads:
        thread.start()
    try:
        there.wait(WAIT_S)
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()


@pytest.mark.system
def test_a_node_restarts_and_reconnects_despite_many_silent_strangers(cluster: Cluster) -> None:
    nodes = cluster.file()["nodes"]
    ports = [node[port] for node in nodes for port in ("peer", "admin")]
    with silent_strangers(ports, limits.UNKNOWN_PEERS + 36):
        cluster.do("kill", "n2")
        cluster.do("restart", "n2")
        with cluster.client() as client:
            assert client.set("key", "value")
        cluster.wait_equal()


@pytest.mark.ci
def test_busy_connections_do_not_keep_others_out(node: Node) -> None:
    """Neither strangers that have shaken hands nor operators that always wait for replies do."""
    with contextlib.ExitStack() as stack:
        for _ in range(limits.UNKNOWN_PEERS):
            stack.enter_context(after_handshake(node, PEER))
        for _ in range(limits.ADMIN_CONNECTIONS):
            wire = stack.enter_context(Wire(node.admin))
            wire.send(command("META", "JOIN"))
            assert wire.line().startswith(b"-ERR")
            wire.send(command("PING") * 20_000)
        peer, operator = (stack.enter_context(Wire(port)) for port in (node.peer, node.admin))
        with Wire(node.client) as other:  # the node has many turns before the two send anything
            assert all(other.ask("PING") == b"+PONG\r\n" for _ in range(20))
        peer.send(hello_frame())
        assert answer(peer)["node_id"] == 1
        assert operator.ask("PING") == b"+PONG\r\n"
