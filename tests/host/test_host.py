"""A host program with its own state machine, in this process and alone in its cluster."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace

import pytest

from eraft import limits
from eraft.errors import ConfigError, NotApplied, NotLeader, OutcomeUnknown
from eraft.host import Host
from eraft.node.replica import proposals
from eraft.tools.cluster_client import admin
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S
from tests.cluster.nodes import Node

pytestmark = pytest.mark.slow


GID = 1


class Words:
    """A state machine that keeps a list of words. Some words make it break its contract."""

    def __init__(self, gid, rows):
        self.gid = gid
        self.count = int(rows.meta(b"count") or 0)

    def apply(self, rows, index, term, payload, replies):
        if payload == b"fail":
            raise ZeroDivisionError
        rows.put(rows.data_prefix + b"%08d" % self.count, payload)
        self.count += 1
        rows.set_meta(b"count", b"%d" % self.count)
        if replies is not None:
            replies.append(self.count)

    def words(self, rows):
        prefix = rows.data_prefix
        return [rows.get(prefix + b"%08d" % index) for index in range(self.count)]


@pytest.fixture
def options(node, monkeypatch):
    """The options of a formatted node that announces itself often, so that it is ready soon."""
    monkeypatch.setattr(limits, "LEADS_INTERVAL_S", 0.05)
    return node.options(segment_size_bytes=SEGMENT_SIZE_BYTES)


@contextlib.asynccontextmanager
async def serving(options):
    """A host that leads its group."""
    async with asyncio.timeout(WAIT_S), Host(options, Words) as host:
        while host.leader(GID) is None:
            with contextlib.suppress(admin.Refused):
                await asyncio.to_thread(admin.ask, options.admin, "META", "JOIN", GID, 1)
            await asyncio.sleep(0.01)
        yield host


async def test_proposals_are_answered_and_can_be_read(options):
    async with serving(options) as host:
        assert host.leader(GID) == host.address
        assert host.address.client == options.client
        assert await host.propose(GID, b"one") == 1
        replies = await asyncio.gather(*(host.propose(GID, b"more") for _ in range(100)))
        assert replies == [*range(2, 102)]
        assert await host.read(GID, Words.words) == [b"one"] + [b"more"] * 100


async def test_a_restart_rebuilds_the_machine_from_its_rows(options):
    for words in ([], [b"again"]):
        async with serving(options) as host:
            assert await host.read(GID, lambda machine, rows: machine.count) == len(words)
            assert await host.read(GID, Words.words) == words
            assert await host.propose(GID, b"again") == len(words) + 1


def test_a_host_runs_on_a_plain_asyncio_loop(options):
    async def run():
        async with serving(options) as host:
            return await host.propose(GID, b"one")

    assert asyncio.run(run()) == 1


async def test_the_exception_of_a_read_reaches_its_caller(options):
    async with serving(options) as host:
        with pytest.raises(KeyError):
            await host.read(GID, lambda machine, rows: {}["absent"])
        with pytest.raises(RuntimeError, match="StopIteration"):
            await host.read(GID, lambda machine, rows: next(rows.scan(b"a", b"b")))
        assert await host.propose(GID, b"one") == 1


async def test_impossible_requests_are_refused(options):
    async with serving(options) as host:
        with pytest.raises(ValueError, match="the limit is"):
            await host.propose(GID, bytes(limits.HOSTED_PAYLOAD_BYTES + 1))
        for call in (host.propose(0, b"one"), host.read(0, Words.words)):
            with pytest.raises(ValueError, match="metaserver"):
                await call
        for call in (host.propose(9, b"one"), host.read(9, Words.words)):
            with pytest.raises(NotLeader, match="group 9") as refused:
                await call
            assert refused.value.leader == ""
        assert not host._waiting


@pytest.mark.ci
async def test_the_largest_payload_is_accepted(options, monkeypatch):
    monkeypatch.setattr(proposals, "PROPOSED_S", WAIT_S)  # a busy disk needs long for it

    async with serving(options) as host:
        await host.propose(GID, bytes(limits.HOSTED_PAYLOAD_BYTES))
        (word,) = await host.read(GID, Words.words)
        assert len(word) == limits.HOSTED_PAYLOAD_BYTES


async def test_a_host_with_a_full_disk_refuses_proposals(options, monkeypatch):
    async with serving(options) as host:
        monkeypatch.setattr("eraft.storage.free_space.FileSystem.free_bytes", lambda _: 0)
        host._server.node.on_free_disk(0)
        with pytest.raises(NotApplied, match="free disk space"):
            await host.propose(GID, b"one")
        assert await host.read(GID, Words.words) == []


async def test_a_cancelled_proposal_does_not_disturb_others(options):
    async with serving(options) as host:
        task = asyncio.create_task(host.propose(GID, b"one"))
        await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        await host.propose(GID, b"two")
        assert await host.read(GID, Words.words) == [b"one", b"two"]


async def test_an_exception_in_apply_stops_the_leaders_node(options, caplog):
    async with serving(options) as host:
        with pytest.raises(OutcomeUnknown, match="stopped"):
            await host.propose(GID, b"fail")
        assert await host.stopped() == 1
        with pytest.raises(NotApplied, match="stopped"):
            await host.propose(GID, b"one")
        with pytest.raises(NotApplied, match="stopped"):
            await host.read(GID, Words.words)
    assert "ZeroDivisionError" in caplog.text


async def test_a_node_that_cannot_start_says_why_and_leaves_its_directory(options):
    async with serving(options) as host, contextlib.AsyncExitStack() as stack:
        with pytest.raises(ConfigError, match="in use"):
            await stack.enter_async_context(Host(options, Words))
        assert await host.propose(GID, b"one") == 1
    async with serving(options) as host:
        assert await host.propose(GID, b"two") == 2


@pytest.mark.parametrize("client", ["127.0.0.1:0", "nowhere", ":6379"])
async def test_an_address_that_other_nodes_cannot_use_is_refused(options, client):
    with pytest.raises(ConfigError, match="client address"):
        async with Host(replace(options, client=client), Words):
            raise AssertionError("it started")


async def test_a_node_that_sends_a_handshake_is_dialled_at_once(tmp_path, monkeypatch, caplog):
    """A node that was down is connected in both directions as soon as it dials."""
    for name in ("DIAL_FIRST_DELAY_S", "DIAL_LAST_DELAY_S"):
        monkeypatch.setattr(limits, name, 3600.0)
    monkeypatch.setattr(limits, "START_QUIET_S", 0.0)
    first, other = Node(tmp_path / "first"), Node(tmp_path / "second")
    initial_members = {1: first.peer, 2: other.peer}
    options = first.format(1, initial_members).options(segment_size_bytes=SEGMENT_SIZE_BYTES)
    second = other.format(2, initial_members).options(segment_size_bytes=SEGMENT_SIZE_BYTES)
    async with asyncio.timeout(WAIT_S), Host(options, Words):
        while "node 2 cannot be reached" not in caplog.text:
            await asyncio.sleep(0.01)
        async with Host(second, Words):
            found = None
            while found is None:
                with contextlib.suppress(admin.Refused):
                    found = await asyncio.to_thread(admin.ask, second.admin, "META", "QUERY")
            assert found["nodes"]
