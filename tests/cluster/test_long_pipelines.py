"""Pipelines of a stock client, which writes all commands before it reads the first reply.

`ERAFT_PIPELINES=full` makes them as large as they may be: that takes minutes.
"""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from redis import Redis
from redis.backoff import NoBackoff
from redis.exceptions import ResponseError
from redis.retry import Retry

from eraft import limits
from tests.cluster.nodes import Node

pytestmark = pytest.mark.slow


FULL = os.environ.get("ERAFT_PIPELINES") == "full"
# Smaller ones would fit into the buffers of the sockets.
GETS, KEY = (300_000, "a") if FULL else (40_000, "a" * 250)
TIMES = [(30_000, 1024), (400, 100_000)] if FULL else [(150, 100_000)]
CLIENTS = 50 if FULL else 8


def connect(node: Node) -> Any:
    """Return a client that sends nothing twice."""
    host, _, port = node.client.rpartition(":")
    return Redis(host=host, port=int(port), retry=Retry(NoBackoff(), 0), socket_timeout=300)


def write_and_read(node: Node, name: str, times: int, size_bytes: int) -> None:
    """Set and get a value and count, again and again in one pipeline."""
    value = os.urandom(size_bytes)
    with connect(node) as client, client.pipeline(transaction=False) as pipeline:
        for _ in range(times):
            pipeline.set(name, value).get(name).incr(f"{name}-count")
        replies = pipeline.execute()
        assert replies == [it for n in range(times) for it in (True, value, n + 1)]
        client.delete(name, f"{name}-count")


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (("SET", "a", bytes(64 * limits.MIB)), "value_size_bytes"),
        (("MSET", *range(limits.COMMAND_ARGS)), "327680 arguments"),
        (("MSET", *["a", bytes(6 * limits.MIB)] * 8), "the command exceeds"),
    ],
    ids=["value", "arguments", "command"],
)
def test_a_command_beyond_a_limit_is_answered_with_the_reason(
    opened: Node, words: Any, error: str
) -> None:
    with connect(opened) as client, pytest.raises(ResponseError, match=error):
        client.execute_command(*words)


def test_what_a_client_sends_before_it_reads_has_a_limit(make_node: Any) -> None:
    node = make_node("n1", "--client-memory-bytes", limits.COMMAND_SIZE_BYTES).format().start()
    node.open()
    with connect(node) as client, client.pipeline(transaction=False) as pipeline:
        value = bytes(limits.MIB)
        for _ in range(60):
            pipeline.set("a", value).get("a")
        replies = pipeline.connection_pool.get_connection()
        replies.send_packed_command(replies.pack_commands([it[0] for it in pipeline.command_stack]))
        answered = 0
        with pytest.raises(ResponseError, match="more than 33554432 bytes were sent before"):
            while True:
                assert replies.read_response() in (b"OK", value)
                answered += 1
        assert 0 < answered < 120
        replies.disconnect()
    node.wait_text(" MiB: more than 33554432 bytes were sent")


@pytest.mark.ci
def test_many_reads(opened: Node) -> None:
    with connect(opened) as client, client.pipeline(transaction=False) as pipeline:
        value = os.urandom(1024)
        client.set(KEY, value)
        for _ in range(GETS):
            pipeline.get(KEY)
        assert pipeline.execute() == [value] * GETS


@pytest.mark.parametrize(("times", "size_bytes"), TIMES)
def test_writes_and_reads_in_turn(opened: Node, times: int, size_bytes: int) -> None:
    write_and_read(opened, f"{{a}}{size_bytes}", times, size_bytes)


@pytest.mark.system
def test_many_clients_at_once_take_limited_memory(make_node: Any) -> None:
    memory_bytes = (128 if FULL else 64) * limits.MIB  # a client may send half of it
    node = make_node("n1", "--client-memory-bytes", memory_bytes).format().start()
    node.open()
    before = node.rss_bytes()
    with ThreadPoolExecutor(CLIENTS) as threads:
        talks = [
            threads.submit(write_and_read, node, f"{{{n}}}value", *TIMES[-1])
            for n in range(CLIENTS)
        ]
        peak_bytes = 0
        while not all(talk.done() for talk in talks):
            peak_bytes = max(peak_bytes, node.rss_bytes())
    for talk in talks:
        talk.result()
    assert "disconnected" not in node.text()
    assert peak_bytes < before + memory_bytes + 200 * limits.MIB
