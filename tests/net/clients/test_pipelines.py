"""Clients that write all their commands before they read, as libraries do with a pipeline."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from eraft import limits
from tests.cluster.nodes import command
from tests.net.serving import Stream, serving_tls, until

pytestmark = pytest.mark.slow


VALUE = b"v" * 100_000
REPLY = b"$%d\r\n%b\r\n" % (len(VALUE), VALUE)
TIMES = 150
"""More than the buffers of both sockets hold."""


async def write_and_read(stream: Stream, name: str, ends: bool = False) -> None:
    """Write a whole pipeline, then read the replies."""
    once = command("SET", name, VALUE) + command("GET", name) + command("INCR", name + "n")
    stream.writer.transport.set_write_buffer_limits(0)
    stream.writer.write(once * TIMES)
    await stream.writer.drain()
    if ends:
        stream.writer.write_eof()
    for number in range(TIMES):
        reply = b"+OK\r\n" + REPLY + b":%d\r\n" % (number + 1)
        assert await stream.reader.readexactly(len(reply)) == reply


@pytest.mark.ci
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
async def test_a_pipeline_may_be_written_before_its_replies_are_read(
    tmp_path: Path, tls: bool
) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await (Stream.with_tls(server) if tls else Stream.to(server.options.client))
        await write_and_read(stream, "a")
        assert await stream.ask("PING") == b"+PONG\r\n"
        stream.writer.close()


@pytest.mark.ci
async def test_what_was_sent_before_the_end_is_answered(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await Stream.to(server.options.client)
        await write_and_read(stream, "a", ends=True)
        assert await stream.rest() == b""
        stream.writer.close()


@pytest.mark.system
async def test_clients_that_need_more_memory_than_there_is_end_one_after_the_other(
    tmp_path: Path,
) -> None:
    async with serving_tls(tmp_path, client_memory_bytes=limits.COMMAND_SIZE_BYTES) as server:
        streams = [await Stream.to(server.options.client) for _ in range(8)]
        talks = [write_and_read(stream, str(n)) for n, stream in enumerate(streams)]
        memory, max_bytes = server.node.service.memory, 0

        async def watch() -> None:
            nonlocal max_bytes
            while True:
                max_bytes = max(max_bytes, memory.held_bytes)
                await asyncio.sleep(0)

        watching = asyncio.create_task(watch())
        await asyncio.gather(*talks)
        watching.cancel()
        assert limits.COMMAND_SIZE_BYTES // 2 < max_bytes < 2 * limits.COMMAND_SIZE_BYTES
        for stream in streams:
            stream.writer.close()


@pytest.mark.system
async def test_silent_clients_do_not_keep_memory_from_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "CLIENT_STALLED_S", 0.5)
    async with serving_tls(tmp_path, client_memory_bytes=limits.COMMAND_SIZE_BYTES) as server:
        memory = server.node.service.memory
        silent = [await Stream.to(server.options.client) for _ in range(4)]
        half = command("SET", "a", bytes(7 * limits.MIB))[:-1]
        for stream in silent:
            stream.writer.write(half)
        await until(lambda: memory.refused)
        stream = await Stream.to(server.options.client)
        await write_and_read(stream, "b")
        assert server.node.counters["evicted_clients"]
        for one in (*silent, stream):
            one.reset()


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
async def test_an_error_reaches_a_client_that_is_still_sending(tmp_path: Path, tls: bool) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await (Stream.with_tls(server) if tls else Stream.to(server.options.client))
        stream.writer.transport.set_write_buffer_limits(0)
        stream.writer.write(b"*1\r\n$x\r\n" + bytes(4 * limits.VALUE_SIZE_BYTES))
        await stream.writer.drain()
        assert await stream.rest() == b"-ERR Protocol error: invalid bulk length\r\n"
        stream.writer.close()


async def test_a_refusal_reaches_a_client_that_is_still_sending(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        server.ports.clients.limit = 0
        stream = await Stream.to(server.options.client)
        stream.writer.transport.set_write_buffer_limits(0)
        stream.writer.write(command("SET", "a", bytes(limits.VALUE_SIZE_BYTES)))
        await stream.writer.drain()
        assert await stream.rest() == b"-ERR max number of clients reached\r\n"
        stream.writer.close()
