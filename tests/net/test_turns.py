"""What follows a record or an answer does not wait for the next tick."""

from __future__ import annotations

import socket
from types import SimpleNamespace

import pytest

from eraft._impl import wal_writer
from tests.cluster.nodes import Node
from tests.net.serving import Stream, open_cluster, serving, until

pytestmark = pytest.mark.slow


async def test_answers_that_the_log_writer_cannot_send_leave_through_their_link(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[list[bytes]] = []
    near, far = socket.socketpair()
    wire = wal_writer.Wire(near.fileno(), SimpleNamespace(send=sent.append), None)
    wire.hold()
    expected: list[list[bytes]] = []

    class Answering(wal_writer.LogWriter):
        def submit(self, fd, offset, data, position, _, quiet):
            expected.append([b"%d" % position])
            super().submit(fd, offset, data, position, [(wire, expected[-1][0])], quiet)

    monkeypatch.setattr(wal_writer, "LogWriter", Answering)
    async with serving(node.options()) as server:
        await open_cluster(server)
        client = await Stream.to(server.node.address.client)
        replies = [await client.ask("SET", "key", number) for number in range(10)]
        found = sent[:10], expected[:10]
        client.writer.close()
    near.close()
    far.close()
    assert replies == [b"+OK\r\n"] * 10
    assert found[0] == found[1]


async def test_what_clients_ask_leaves_without_a_turn(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serving(node.options()) as server:
        await open_cluster(server)
        shell, replica = server.shell, server.node.replicas[1]
        await until(lambda: not shell._scheduled and not server.node.has_work)
        with monkeypatch.context() as patch:
            frames = server.node.outbox.frames
            patch.setattr(replica, "drain", lambda: frames.update({9: [b"frame"]}))
            sent: list[int] = []
            patch.setattr(server.links, "send", lambda _, by_node: sent.extend(by_node))
            replica.turn.touch(replica)
            shell.on_requests()
            assert sent == [9]
            assert not shell._scheduled


async def test_work_that_follows_an_answer_gets_a_turn_at_once(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serving(node.options()) as server:
        await open_cluster(server)
        shell, replica = server.shell, server.node.replicas[1]
        await until(lambda: not shell._scheduled and not server.node.has_work)
        with monkeypatch.context() as patch:
            patch.setattr(replica, "apply", lambda: replica.turn.touch(replica))
            replica.turn.apply_later(replica)
            shell.flush()
            assert shell._scheduled


async def test_a_reply_that_is_kept_for_one_turn_is_not_kept_longer(node: Node) -> None:
    async with serving(node.options()) as server:
        await open_cluster(server)
        shell = server.shell
        await until(lambda: not shell._scheduled and not server.node.has_work)
        shell.on_requests()
        assert not shell._scheduled
        server.node.service.context.answers[("COMMAND",)] = []
        shell.on_requests()
        assert shell._scheduled
