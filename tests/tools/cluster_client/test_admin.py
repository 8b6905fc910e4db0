"""The blocking RESP client: replies, refusals, and answers of wrong ports."""

import socket

import orjson
import pytest

from eraft.cli.table import meta_operations
from eraft.node.peers import handshake
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.admin import Connection, Refused, Unreachable


@pytest.mark.parametrize(
    ("answer", "reply"),
    [
        (b"+PONG\r\n", b"PONG"),
        (b":-42\r\n", -42),
        (b"$-1\r\n", None),
        (b"$0\r\n\r\n", b""),
        (b"$4\r\na\r\nb\r\n", b"a\r\nb"),
        (b"*-1\r\n", None),
        (b"*3\r\n:1\r\n*1\r\n$1\r\nx\r\n+OK\r\n", [1, [b"x"], b"OK"]),
    ],
)
def test_replies(answering, answer, reply):
    with Connection(answering(answer)) as connection:
        assert connection.call("PING") == reply


def test_json(answering):
    assert admin.ask(answering(b'$8\r\n{"a": 1}\r\n'), "STATUS") == {"a": 1}


def test_an_error_reply_is_a_refusal_in_the_nodes_words(answering):
    with pytest.raises(Refused, match="^group 1 has already joined$"):
        admin.ask(answering(b"-ERR group 1 has already joined\r\n"), "META", "JOIN", 1, 2)


@pytest.mark.parametrize(
    ("answer", "complaint"),
    [
        (b"", "closed without an answer"),
        (b"+PON", "the connection was closed in the middle of a reply"),
        (b"$5\r\nab", "closed in the middle"),
        (b"HTTP/1.1 400 Bad Request\r\n", "this is not an admin port"),
        (b"$x\r\n", "this is not an admin port"),
        (b"\r\n", "this is not an admin port"),
        (b"$99999999999\r\n", "too large"),
        (b"*99999999999\r\n", "too large"),
        (b"+OK\r\n", "not a JSON reply"),
        (b"$3\r\n{a}\r\n", "not a JSON reply"),
        (b":1\r\n", "not a JSON reply"),
        (
            b"-ERR unknown command 'STATUS', with args beginning with: \r\n",
            "this port is for Redis clients",
        ),
        (handshake.refusal("a large frame"), "this port is for other nodes; give the admin port"),
    ],
)
def test_a_malformed_answer_names_the_server(answering, answer, complaint):
    where = answering(answer)
    with pytest.raises(Unreachable) as raised:
        admin.ask(where, "STATUS")
    assert str(raised.value).startswith(f"{where}: ")
    assert complaint in str(raised.value)


def test_a_connection_that_ends_later_is_no_wrong_port(answering):
    connection = admin.Connection(answering(b"+PONG\r\n"))
    with connection:
        assert connection.call("PING") == b"PONG"
        connection._socket.shutdown(socket.SHUT_WR)
        with pytest.raises(Unreachable, match="is it still running"):
            connection._reply()


def test_silence_ends_after_the_timeout():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        where = f"127.0.0.1:{listener.getsockname()[1]}"
        with pytest.raises(Unreachable, match=f"{where}: no answer to STATUS in time"):
            admin.ask(where, "STATUS", answer_s=0.05)


def test_meta_and_status_print_refusals_with_status_1(cli, answering):
    where = answering(b"-ERR moving buckets comes in a later version\r\n")
    result = cli("meta", "move", 1, 5, "--node", where)
    assert result.status == 1
    assert result.err == "eraft: moving buckets comes in a later version\n"


def test_a_node_adopts_the_config_table_of_another_one(cli, answering):
    older, newer = (answering(b'$13\r\n{"version":%d}\r\n' % version) for version in (6, 7))
    result = cli("meta", "adopt", "--from", newer, "--node", newer)
    assert (result.status, result.out) == (0, "adopt: config table version 7\n")
    result = cli("meta", "adopt", "--from", older, "--node", newer)
    assert result.status == 1
    assert "are --from and --node the wrong way round?" in result.err


def test_join_does_not_wait_if_another_port_is_given(cli, answering):
    where = answering(handshake.refusal("a large frame"))
    result = cli("meta", "join", 1, 1, "--node", where)
    assert result.status == 1
    assert result.err == f"eraft: {where}: this port is for other nodes; give the admin port\n"


def test_join_names_an_initial_member_with_a_wrong_peer_port(cli, answering, monkeypatch):
    monkeypatch.setattr(meta_operations, "START_S", 0.1)
    founders = {
        "2": answering(b"$2\r\n{}\r\n"),
        "3": answering(handshake.refusal("a large frame")),
        "4": "127.0.0.1:1",
    }
    table = {"nodes": {it: {"store_id": "", "peer": peer} for it, peer in founders.items()}}
    body = orjson.dumps(table)
    result = cli("meta", "join", 1, 2, "--node", answering(b"$%d\r\n%b\r\n" % (len(body), body)))
    warned = [line for line in result.err.splitlines() if line.startswith("warning: node")]
    assert len(warned) == 1
    assert f"node 2 has the peer address {founders['2']}" in warned[0]
    assert "that port is for operators, not for other nodes" in warned[0]
