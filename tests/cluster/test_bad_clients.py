"""Hostile and faulty clients: a node answers with Redis's errors and goes on to serve."""

from __future__ import annotations

import contextlib
import resource
import socket
import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft.net.process.descriptors import reserved
from eraft.node.options import NodeOptions
from eraft.tools.supervisor.lifecycle import processes
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S, wait_until
from tests.cluster.nodes import Cluster, Node, Wire, command
from tests.shardkv.commands.redis_server import SERVER, redis_server

pytestmark = pytest.mark.slow


MIB = limits.MIB
PING = command("PING")
PROTOCOL_ERRORS = {
    b"*x\r\n": b"invalid multibulk length",
    b"*2147483648\r\n$4\r\nPING\r\n": b"invalid multibulk length",
    b"*9223372036854775808\r\n": b"invalid multibulk length",
    b"*2\r\n$3\r\nGET\r\nx\r\n": b"expected '$', got 'x'",
    b"*2\r\n$3\r\nGET\r\n$-7\r\n": b"invalid bulk length",
    b"*2\r\n$3\r\nGET\r\n$abc\r\n": b"invalid bulk length",
    b"*2\r\n$3\r\nGET\r\n$536870913\r\n": b"invalid bulk length",
    b"*" + b"1" * 70_000: b"too big mbulk count string",
    b"*1\r\n$" + b"1" * 70_000: b"too big bulk count string",
    b"x" * 70_000: b"too big inline request",
    b'SET a "b\r\n': b"unbalanced quotes in request",
    b"SET a 'b'c\r\n": b"unbalanced quotes in request",
}
ERRORS = {
    command(
        "NOSUCH", "a", "b"
    ): b"ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b' ",
    command("GET"): b"ERR wrong number of arguments for 'get' command",
    command("SET", "a"): b"ERR wrong number of arguments for 'set' command",
    command("MSET", "{a}1", "1", "{a}2"): b"ERR wrong number of arguments for 'mset' command",
    command("CLUSTER", "NOSUCH"): b"ERR unknown subcommand 'NOSUCH'. Try CLUSTER HELP.",
    command("SET", "a", "1", "EX"): b"ERR syntax error",
    command("SET", "a", "1", "EX", "0"): b"ERR invalid expire time in 'set' command",
    command("SET", "a", "1", "PX", "x"): b"ERR value is not an integer or out of range",
    command("GETRANGE", "a", "x", "1"): b"ERR value is not an integer or out of range",
    command("SETRANGE", "a", "-1", "x"): b"ERR offset is out of range",
    command("SETRANGE", "a", 2**31, "x"): (
        b"ERR string exceeds maximum allowed size (proto-max-bulk-len)"
    ),
    command("INCRBYFLOAT", "a", "x"): b"ERR value is not a valid float",
    command("SCAN", "x"): b"ERR invalid cursor",
    command("CLUSTER", "COUNTKEYSINSLOT", 16384): b"ERR Invalid slot",
    command("SELECT", 1): b"ERR SELECT is not allowed in cluster mode",
    command("HELLO", 9): b"NOPROTO unsupported protocol version",
    command("MGET", "a", "b"): b"CROSSSLOT Keys in request don't hash to the same slot",
    command("x" * 200, "y" * 200): (
        b"ERR unknown command '"
        + b"x" * 128
        + b"', with args beginning with: '"
        + b"y" * 128
        + b"' "
    ),
    command("a\r\nb"): b"ERR unknown command 'a  b', with args beginning with: ",
}


@pytest.fixture(scope="module", autouse=True)
def many_files() -> Iterator[None]:
    """Raise the limit of open files as far as allowed, for this process and its nodes."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (before[1], before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


@pytest.fixture
def node(opened: Node) -> Iterator[Node]:
    """The shared node. After the test it must still serve, without errors in its log."""
    yield opened
    check_unharmed(opened)


def check_unharmed(node: Node) -> None:
    with Wire(node.client) as wire:
        assert wire.ask("SET", "alive", "yes") == b"+OK\r\n"
        assert wire.ask("STRLEN", "alive") == b":3\r\n"
    assert "Traceback" not in node.text()
    assert " ERROR " not in node.text()


@pytest.fixture(scope="module")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a redis-server, if one is installed."""
    if SERVER is None:
        pytest.skip("redis-server is not installed")
    with redis_server(Path(tmp_path_factory.mktemp("redis"))) as connection:
        host, port = connection._socket.getpeername()
        yield f"{host}:{port}"


def talk(where: str, data: bytes) -> bytes:
    """Send the data and nothing more. Return all that the server answers."""
    with Wire(where) as wire:
        wire.send(data)
        wire.socket.shutdown(socket.SHUT_WR)
        return wire.rest()


@pytest.mark.parametrize(("data", "error"), PROTOCOL_ERRORS.items(), ids=str)
def test_malformed_input_ends_the_connection(node: Node, data: bytes, error: bytes) -> None:
    with Wire(node.client) as wire:
        wire.send(PING + data)
        assert wire.line() == b"+PONG\r\n"
        assert wire.line() == b"-ERR Protocol error: " + error + b"\r\n"
        assert wire.rest() == b""


@pytest.mark.parametrize(("data", "error"), ERRORS.items(), ids=str)
def test_a_connection_is_usable_after_an_error(node: Node, data: bytes, error: bytes) -> None:
    assert talk(node.client, data + PING) == b"-" + error + b"\r\n+PONG\r\n"


@pytest.mark.parametrize("cases", [PROTOCOL_ERRORS, ERRORS], ids=["malformed", "wrong"])
def test_redis_answers_with_the_same_errors(redis: str, cases: dict[bytes, bytes]) -> None:
    prefix = b"ERR Protocol error: " if cases is PROTOCOL_ERRORS else b""
    answers = {data: talk(redis, data) for data in cases}
    assert answers == {data: b"-" + prefix + error + b"\r\n" for data, error in cases.items()}


def test_a_value_over_the_limit_is_refused(node: Node) -> None:
    with Wire(node.client) as wire:
        refusal = b"-REFUSED an argument exceeds 16777216 bytes (value_size_bytes)\r\n"
        assert wire.ask("SET", "big", bytes(limits.LARGEST_VALUE_BYTES + 1)) == refusal
        value = b"x" * limits.VALUE_SIZE_BYTES
        assert wire.ask("SET", "big", value) == b"+OK\r\n"
        exceeds = b"-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n"
        assert wire.ask("SETRANGE", "big", limits.PAGED_STRING_BYTES, "x") == exceeds
        assert wire.ask("SETBIT", "{big}paged", 8 * limits.PAGED_STRING_BYTES - 1, 1) == b":0\r\n"
        assert wire.ask("APPEND", "{big}paged", "x") == exceeds
        assert wire.ask("DEL", "{big}paged") == b":1\r\n"
        assert wire.ask("GET", "big") == b"$%d\r\n" % len(value)
        assert wire.file.read(len(value) + 2) == value + b"\r\n"
        assert wire.ask("DEL", "big") == b":1\r\n"


def test_a_key_over_the_limit_is_refused(node: Node) -> None:
    key = b"k" * limits.KEY_SIZE_BYTES
    with Wire(node.client) as wire:
        assert wire.ask("SET", key, "x") == b"+OK\r\n"
        assert wire.ask("STRLEN", key) == b":1\r\n"
        for words in (("SET", key + b"k", "x"), ("GET", key + b"k"), ("DEL", "a", key + b"k")):
            answer = wire.ask(*words)
            assert answer.startswith(b"-REFUSED ")
            assert b"key" in answer
            assert len(answer) < 200
        assert wire.ask("DEL", key) == b":1\r\n"


@pytest.mark.system
def test_commands_with_too_many_arguments_or_bytes_are_refused(node: Node) -> None:
    value = b"x" * limits.VALUE_SIZE_BYTES
    pairs = [word for n in range(5) for word in (f"{{a}}{n}", value)]
    with Wire(node.client, WAIT_S) as wire:
        assert b"more than 327680 arguments" in wire.ask("DEL", *["a"] * limits.COMMAND_ARGS)
        assert b"the command exceeds 33554432 bytes" in wire.ask("MSET", *pairs)
        assert wire.ask("EXISTS", "{a}0") == b":0\r\n"


def test_an_incomplete_value_takes_only_the_memory_of_what_has_arrived(node: Node) -> None:
    before = node.rss_bytes()
    wires = [Wire(node.client) for _ in range(200)]
    for wire in wires:
        wire.send(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$%d\r\n" % limits.VALUE_SIZE_BYTES + b"x" * 1000)
    with Wire(node.client) as other:
        assert other.ask("PING") == b"+PONG\r\n"
    assert node.rss_bytes() - before < 50 * MIB
    for wire in wires:
        wire.close()


@pytest.mark.system
def test_ten_thousand_connections_with_incomplete_commands(node: Node) -> None:
    allowed = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    count = min(10_000, allowed - 500)
    before = node.rss_bytes()
    half = b"*3\r\n$3\r\nSET\r\n$7\r\nnot-al"
    wires = []
    try:
        for _ in range(count):
            wires.append(socket.create_connection(address(node), WAIT_S))
            wires[-1].sendall(half)
        wait_until(lambda: node.status()["connections"] >= count, "all clients are connected")
        grown = node.rss_bytes() - before
        assert grown < 200 * MIB, f"{grown / count:.0f} bytes for each of {count}"
        with Wire(node.client) as other:
            assert other.ask("SET", "a", "1") == b"+OK\r\n"
        for wire in wires[:: count // 10]:
            wire.sendall(b"l\r\n$1\r\nx\r\n")
            assert wire.recv(100) == b"+OK\r\n"
    finally:
        for wire in wires:
            wire.close()
    wait_until(
        lambda: node.status()["connections"] < 10, "the node has noticed that the clients are gone"
    )


def test_connections_beyond_the_limit_are_refused(make_node: Callable[..., Node]) -> None:
    node = make_node("few", "--connections", 5).format().start()
    wires = [Wire(node.client) for _ in range(5)]
    for wire in wires:
        assert wire.ask("PING") == b"+PONG\r\n"
    with Wire(node.client) as more:
        assert more.rest() == b"-ERR max number of clients reached\r\n"
    for wire in wires:
        assert wire.ask("PING") == b"+PONG\r\n"
        wire.close()
    wait_until(lambda: node.status()["connections"] == 0, "all connections are closed")
    with Wire(node.client) as wire:
        assert wire.ask("PING") == b"+PONG\r\n"


def with_files(count: int) -> list[str]:
    """Return the words before a command that limit its open files."""
    return ["sh", "-c", f'ulimit -n {count}; exec "$@"', "sh"]


@pytest.mark.ci
def test_the_node_reserves_open_files_for_itself(make_node: Callable[..., Node]) -> None:
    room = 60
    node = make_node("n1")
    own = reserved(NodeOptions("", segment_size_bytes=SEGMENT_SIZE_BYTES))
    node.format().start(with_files(own + room))
    assert f"only {room} client connections instead of 12000" in node.text()
    node.open()
    wires = [Wire(node.client) for _ in range(room + 50)]
    for wire in wires[room:]:
        assert wire.rest() == b"-ERR max number of clients reached\r\n"
    for n, wire in enumerate(wires[:room]):
        assert wire.ask("SET", f"key{n}", "x" * 100_000) == b"+OK\r\n"
    for wire in wires:
        wire.close()


@pytest.mark.ci
def test_a_node_with_too_few_open_files_says_so(make_node: Callable[..., Node]) -> None:
    node = make_node("n1").format()
    error = node.refused(with_files(128))
    assert "this process may open only 128 files (ulimit -Hn)" in error


def address(node: Node) -> tuple[str, int]:
    host, _, port = node.client.rpartition(":")
    return host, int(port)


def send_until_blocked(wire: Wire, data: bytes, limit_bytes: int) -> int:
    """Send data without reading until the node takes no more. Return how many bytes it took."""
    wire.socket.settimeout(1.0)
    sent = 0
    try:
        while sent < limit_bytes:
            wire.send(data)
            sent += len(data)
    except (TimeoutError, ConnectionResetError, BrokenPipeError):
        pass
    return sent


@pytest.mark.system
@pytest.mark.parametrize(
    "words",
    [
        ("GET", "large"),
        ("MGET", *["large"] * 100),
        ("ECHO", "x" * 1000),
        ("INCR", "n"),
        ("COMMAND",),
        ("DBSIZE",),
        ("KEYS", "*"),
    ],
    ids=lambda words: words[0],
)
def test_a_client_that_never_reads_takes_little_memory(node: Node, words: tuple[Any, ...]) -> None:
    """Hardly more than it has sent, however much it asks for. The node serves others meanwhile."""
    with Wire(node.client) as other:
        assert other.ask("SET", "large", "x" * 100_000) == b"+OK\r\n"
        before = node.rss_bytes()
        data = command(*words)
        with Wire(node.client) as silent:
            sent = send_until_blocked(silent, data * (1 + 60_000 // len(data)), 40 * MIB)
            for n in range(20):
                # Behind the other's commands a write may wait for longer than a node answers.
                while (reply := other.ask("SET", "a", n)) == b"-TIMEOUT outcome unknown\r\n":
                    pass
                assert reply == b"+OK\r\n"
            assert node.rss_bytes() - before < sent + 100 * MIB


def reset(wire: Wire) -> None:
    """Reset a connection, as the crash of a client does, without reading its data."""
    wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    wire.close()


def test_replies_to_a_closed_connection_stop_no_node(cluster: Cluster) -> None:
    """More replies than may wait for one connection, which ends before the first of them."""
    with cluster.client(decode_responses=False) as client:
        client.set("large", bytes(limits.VALUE_SIZE_BYTES))
        owner = client.get_node_from_key("large")
        count = limits.CLIENT_OUTPUT_BYTES // limits.VALUE_SIZE_BYTES + 2
        for _ in range(3):
            wire = Wire(f"{owner.host}:{owner.port}")
            wire.send(command("GETEX", "large", "PERSIST") * count)
            reset(wire)
            assert client.strlen("large") == limits.VALUE_SIZE_BYTES
        assert client.delete("large")
    assert all(
        processes.state(node["pid"], node["data_dir"]) == "running"
        for node in cluster.file()["nodes"]
    )


@pytest.mark.system
def test_closed_connections_do_not_keep_others_out(make_node: Callable[..., Node]) -> None:
    """The node does not execute requests of connections that ended before it accepted them."""
    node = make_node("n1").format().start()  # the shared one may still execute a flood of writes
    node.open()
    with Wire(node.client) as other:
        assert other.ask("SET", "large", bytes(3 * MIB)) == b"+OK\r\n"
    for _ in range(800):
        wire = Wire(node.client)
        wire.send(command("MGET", "large", "large", "large") * 10)
        reset(wire)
    with Wire(node.client) as later:
        assert later.ask("PING") == b"+PONG\r\n"
    check_unharmed(node)


@pytest.mark.system
def test_connections_take_limited_memory_and_give_it_back(
    make_node: Callable[..., Node],
) -> None:
    budget_bytes = 32 * MIB
    node = make_node("n1", "--client-memory-bytes", budget_bytes).format().start()
    node.open()
    large = bytes(limits.VALUE_SIZE_BYTES)
    half = command("SET", "large", large)[: len(large) // 2]
    peak_bytes = 0
    with Wire(node.client, 60.0) as other:
        assert other.ask("SET", "large", large) == b"+OK\r\n"
        before = node.rss_bytes()
        for data, count in ((half, 100), (command("GET", "large"), 30)):
            wires = [Wire(node.client) for _ in range(count)]
            for wire in wires:
                wire.socket.setblocking(False)
                with contextlib.suppress(BlockingIOError):  # the node takes no more for now
                    wire.send(data)
                peak_bytes = max(peak_bytes, node.rss_bytes())
            assert other.ask("PING") == b"+PONG\r\n"
            peak_bytes = max(peak_bytes, node.rss_bytes())
            for wire in wires:
                wire.close()
        wait_until(lambda: node.rss_bytes() < before + 48 * MIB, "the memory is given back")
        assert other.ask("STRLEN", "large") == b":%d\r\n" % len(large)
    assert peak_bytes < before + budget_bytes + 320 * MIB
    wait_until(lambda: node.status()["client_memory_bytes"] < MIB, "all connections are forgotten")
