"""The HTTP port, with requests as they come from scrapers, load balancers and strangers."""

from __future__ import annotations

import asyncio
import base64
import re
from dataclasses import replace
from pathlib import Path

import orjson
import pytest
from prometheus_client.parser import text_string_to_metric_families

from eraft import limits
from eraft.node.monitoring import health
from eraft.node.monitoring.cluster_watch import Watch
from eraft.tools.cluster_client import admin
from tests.cli.local import WAIT_S
from tests.cluster.nodes import Node
from tests.net.http.browsing import GET, answer, browsing
from tests.net.serving import until

pytestmark = pytest.mark.slow


METRICS = Path(__file__).parents[3] / "docs/reference/metrics.md"


async def test_health_and_readiness_in_words(node: Node, monkeypatch) -> None:
    async with browsing(node, opened=False) as browser:
        await until(lambda: browser.server.node.leader_of(0))
        assert await browser.get(b"/health") == (200, b"ok\n")
        status, why = await browser.get(b"/ready?verbose")
        assert (status, why) in (
            (503, b"this node is not in the config table yet\n"),
            (503, b"the cluster is not open yet: see `eraft meta open`\n"),
        )
        monkeypatch.setattr("eraft.storage.free_space.FileSystem.free_bytes", lambda _: 1)
        browser.server.node.on_free_disk(1)
        status, why = await browser.get(b"/health")
        assert (status, why[:40]) == (503, b"no writes are taken: free disk space 0 M")


async def test_the_page_and_its_data(node: Node) -> None:
    async with browsing(node) as browser:
        status, page = await browser.get(b"/")
        assert (status, page[:15]) == (200, b"<!doctype html>")
        status, body = await browser.get(b"/cluster.json")
        found = orjson.loads(body)
        assert (status, found["cluster"], found["alarms"]) == (200, "test", [])
        assert found["buckets"] == [[0, 16383, 1]]
        assert [node["id"] for node in found["nodes"]] == [1]
        assert "the cluster is open" in found["history"][0]["changes"]


async def test_an_error_in_what_only_watches_stops_no_node(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Watch, "tick", lambda _: 1 / 0)
    async with browsing(node) as browser:
        client = await browser.client()
        assert await client.ask("SET", "k", "v") == b"+OK\r\n"


async def test_users_who_may_not_call_info_see_only_health(node: Node) -> None:
    async with browsing(node) as browser:
        client = await browser.client()
        assert await client.ask("ACL", "SETUSER", "x", "on", ">p", "+get") == b"+OK\r\n"
        assert await client.ask("ACL", "SETUSER", "default", ">secret") == b"+OK\r\n"
        for login, status in (
            (b"", 401),
            (b"default:wrong", 401),
            (b"x:p", 401),
            (b"default:secret", 200),
        ):
            head = b"Authorization: Basic " + base64.b64encode(login)
            for path in (b"/metrics", b"/cluster.json"):
                stream = await browser.connect()
                stream.writer.write(b"GET %b HTTP/1.1\r\nHost: x\r\n%b\r\n\r\n" % (path, head))
                assert (await answer(stream))[0] == status
        assert await browser.get(b"/health") == (200, b"ok\n")


@pytest.mark.parametrize("user", ["default", "web"])
async def test_no_port_names_a_queue_that_its_user_may_not_read(
    node: Node, monkeypatch: pytest.MonkeyPatch, user: str
) -> None:
    monkeypatch.setattr(limits, "USAGE_SAMPLE_S", limits.LEADS_INTERVAL_S)
    async with browsing(node) as browser:
        client, stream = await browser.client(), await browser.connect()
        for name in ("web:jobs", "secret"):
            assert await client.ask("RPUSH", name, "job") == b":1\r\n"
        for words in (("all", "~*"), (user, "resetkeys", "~web:*")):
            assert await client.ask("ACL", "SETUSER", *words, "on", "nopass", "+@all") == b"+OK\r\n"
        await until(lambda: len(browser.server.ports.web.watch.sampler.usage.queues) == 2)

        def usage_for(name: str) -> bytes:
            with admin.Connection(browser.server.options.admin) as connection:
                if name != "default":
                    connection.call("AUTH", name, "any")
                return orjson.dumps(connection.json("STATUS", "USAGE"))

        for name in ("all", user):
            login = b"Authorization: Basic %b\r\n" % base64.b64encode(f"{name}:any".encode())
            head = b"" if name == "default" else login
            texts = [await asyncio.to_thread(usage_for, name)]
            for path in (b"/metrics", b"/cluster.json"):
                stream.writer.write(b"GET %b HTTP/1.1\r\nHost: x\r\n%b\r\n" % (path, head))
                texts.append((await answer(stream))[1])
            shown = [(b"web:jobs" in it, b"secret" in it) for it in texts]
            assert shown == [(True, name == "all")] * 3


async def test_metrics_tell_what_clients_did(node: Node) -> None:
    async with browsing(node) as browser:
        assert await browser.get(b"/ready") == (200, b"ok\n")
        client = await browser.client()
        for number in range(3):
            assert await client.ask("SET", "k", number) == b"+OK\r\n"
        assert await client.ask("GET", "nothing") == b"$-1\r\n"
        assert await client.ask("INCRBY", "n", 2) == b":2\r\n"
        assert await client.ask("SET", "k", "x", "XX") == b"+OK\r\n"
        assert (await client.ask("INCRBY", "k", 2)).startswith(b"-ERR value is not an integer")
        assert (await client.ask("INCR", "k", "x")).startswith(b"-ERR wrong number")
        client.writer.write(b"BLPOP list 0\r\n")
        await until(browser.server.node.service.count_waits)
        status, text = await browser.get(b"/metrics")
        assert status == 200
        families = {it.name: it for it in text_string_to_metric_families(text.decode())}
        values = {
            (it.name, *it.labels.values()): it.value
            for family in families.values()
            for it in family.samples
        }
        assert values["eraft_commands_total", "plain_write"] == 3
        assert values["eraft_commands_total", "get"] == 1
        assert values["eraft_commands_total", "incrby"] == 2
        assert values["eraft_commands_total", "set"] == 1
        assert values["eraft_commands_failed_total", "incrby"] == 1
        assert values["eraft_commands_rejected_total", "incr"] == 1
        assert values["eraft_events_total", "connections_refused"] == 0
        assert values["eraft_clients_blocked",] == 1
        assert values["eraft_command_seconds_count", "write"] >= 3
        assert 0 < values["eraft_command_seconds_sum", "write"] < WAIT_S
        assert values["eraft_command_seconds_bucket", "write", "+Inf"] >= 3
        assert values["eraft_log_sync_seconds_count",] >= 3
        assert values["eraft_group_leads", "1"] == 1
        assert values["eraft_group_buckets", "1"] == 16384
        assert values["eraft_group_sweeping", "1"] == 0
        assert values["process_resident_memory_bytes",] > limits.MIB
        of_store = {it.removeprefix("eraft_store_") for it in families if "eraft_store_" in it}
        assert of_store == {*browser.server.node.store.stats()}
        served = {line.split()[2] for line in text.decode().splitlines() if line[:7] == "# TYPE "}
        stats = {f"eraft_store_{name}" for name in browser.server.node.store.stats()}
        assert {name for name in families if name.startswith("eraft_store_")} == stats
        table = METRICS.read_text()
        assert {*re.findall(r"^\| `(\w+)`", table, re.MULTILINE)} == served


HOSTILE = {
    "no HTTP": (b"*1\r\n$4\r\nPING\r\n\r\n", 400),
    "a body": (b"POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999\r\n\r\nx", 413),
    "an endless head": (b"GET / HTTP/1.1\r\nX: " + b"x" * 2 * limits.WEB_HEAD_BYTES, 431),
    "no host": (b"GET / HTTP/1.1\r\n\r\n", 400),
    "another method": (b"DELETE / HTTP/1.1\r\nHost: x\r\n\r\n", 405),
    "no such page": (GET % b"/../etc/passwd", 404),
}


async def test_requests_that_are_wrong_get_an_answer_that_names_the_mistake(node: Node) -> None:
    async with browsing(node, opened=False) as browser:
        for name, (request, expected) in HOSTILE.items():
            stream = await browser.connect()
            stream.writer.write(request)
            status, why = await answer(stream)
            assert (name, status) == (name, expected)
            assert why
        head = await browser.connect()
        head.writer.write(b"HEAD /health HTTP/1.0\r\n\r\n")
        told = await head.rest()
        assert told.startswith(b"HTTP/1.1 200 OK\r\n")
        assert told.endswith(b"\r\n\r\n")


async def test_a_client_that_never_reads_holds_one_answer_and_nobody_up(node: Node) -> None:
    async with browsing(node) as browser:
        deaf = await browser.connect()
        deaf.writer.write((GET % b"/metrics") * 5000)
        await until(lambda: any(it.busy for it in browser.server.ports.web.connections))
        client = await browser.client()
        _, text = await browser.get(b"/metrics")
        for number in range(200):
            assert await client.ask("INCR", "k") == b":%d\r\n" % (number + 1)
        (held,) = (it for it in browser.server.ports.web.connections if it.busy)
        assert held._transport.get_write_buffer_size() < 2 * len(text)


async def test_an_error_in_an_answer_that_comes_later_ends_one_connection(node: Node) -> None:
    async with browsing(node, opened=False) as browser:
        stream = await browser.connect()
        await until(lambda: [*browser.server.ports.web.connections])
        (connection,) = browser.server.ports.web.connections
        connection._http.send = None
        stream.writer.write(GET % b"/metrics")
        assert await stream.rest() == b""
        assert (await browser.get(b"/metrics"))[0] == 200


async def test_many_silent_connections_keep_nobody_out(node: Node) -> None:
    async with browsing(node, opened=False) as browser:
        silent = [await browser.connect() for _ in range(limits.WEB_CONNECTIONS + 10)]
        assert await browser.get(b"/health") == (200, b"ok\n")
        assert await silent[0].rest() == b""


async def test_a_connection_may_rest_between_its_requests(node: Node) -> None:
    async with browsing(node, opened=False) as browser:
        stream = await browser.connect()
        await until(lambda: [*browser.server.ports.web.connections])
        (connection,) = browser.server.ports.web.connections
        assert connection._deadline is not None
        stream.writer.write(GET % b"/health")
        await answer(stream)
        assert connection._deadline is None


@pytest.mark.parametrize("count", [1, 30])
async def test_requests_in_a_row_are_answered_in_their_order(node: Node, count: int) -> None:
    async with browsing(node, opened=False) as browser:
        stream = await browser.connect()
        stream.writer.write((GET % b"/metrics" + GET % b"/health" + GET % b"/nix") * count)
        stream.writer.write_eof()
        for _ in range(count):
            assert [(await answer(stream))[0] for _ in range(3)] == [200, 200, 404]
        assert await stream.rest() == b""


async def test_a_page_of_a_stranger_cannot_read_the_node_by_its_own_name(node: Node) -> None:
    async with browsing(node) as browser:

        async def status(target: bytes, host: bytes, more: bytes = b"") -> int:
            stream = await browser.connect()
            stream.writer.write(b"GET %b HTTP/1.1\r\nHost: %b\r\n%b\r\n" % (target, host, more))
            return (await answer(stream))[0]

        for host in (b"localhost:1", b"[::1]:80", b"10.0.0.1", b"m1", b"a.b.svc.cluster.local."):
            assert await status(b"/cluster.json", host) == 200
        assert await status(b"/cluster.json", b"stranger.example:8379") == 403
        assert await status(b"/health", b"balancer.example") == 200
        login = b"Authorization: Basic %b\r\n" % base64.b64encode(b"default:any")
        assert await status(b"/metrics", b"scraped.example", login) == 200


async def test_a_removed_node_does_not_say_that_it_is_still_to_join(node: Node) -> None:
    async with browsing(node) as browser:
        running = browser.server.node
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(running, "table", replace(running.table, nodes={}, removed_nodes=(1,)))
            (why,) = health.unready_reasons(running)
    assert why.startswith("this node was removed from the cluster")
