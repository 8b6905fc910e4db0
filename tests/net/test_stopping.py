"""A node that stops first answers all that it has executed or sent on."""

import asyncio

import pytest

from eraft import limits
from eraft.net.stopping import Stop
from tests.cluster.nodes import Node, command
from tests.net.serving import Stream, open_cluster, serving, until
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import opened, reopened
from tests.sim.world import World

pytestmark = pytest.mark.slow


def begin(world: World, node_id: int, count_unsent=lambda: 0) -> Stop:
    with world.acting(node_id) as node:
        return Stop(node, count_unsent)


def ends_within(world: World, stop: Stop, duration_s: float) -> bool:
    for _ in range(round(duration_s / limits.TICK_S)):
        world.tick()
        if stop.advance():
            return True
    return False


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_a_write_that_takes_longer_than_the_transfers_is_answered(mode: str, monkeypatch) -> None:
    world = opened(mode=mode)
    monkeypatch.setattr(limits, "STOP_TRANSFER_S", 0.1)
    client = world.connect(world.leader(1))
    world.stalled |= {*world.ids}
    client.ask("INCR n")
    stop = begin(world, client.node_id)
    assert not ends_within(world, stop, limits.STOP_TRANSFER_S + 0.2)
    client.ask("INCR n")
    world.stalled.clear()
    assert ends_within(world, stop, 2)
    assert (client.received, client.closed) == (b":1\r\n", "this node stops")


def test_a_job_is_confirmed_even_if_its_verdict_outlasts_the_transfers(monkeypatch) -> None:
    world = opened(nodes=1)
    monkeypatch.setattr(limits, "STOP_TRANSFER_S", 0)
    worker = world.connect(1)
    worker.ask("RPUSH q a", "BLPOP q 0")
    world.until(lambda: worker.received.endswith(b"a\r\n"))
    world.stalled.add(1)
    world.tick(round(limits.TICKET_GRACE_S / limits.TICK_S))
    stop = begin(world, 1)
    assert not ends_within(world, stop, limits.TICKET_GRACE_S)
    world.stalled.clear()
    assert ends_within(world, stop, 1)
    tickets = world.nodes[1].service.context.count_tickets()
    assert (tickets.undelivered, tickets.returned) == (0, 0)


@pytest.mark.parametrize(("grace_s", "queue"), [(0.1, b"*1\r\n$1\r\na\r\n"), (0.7, b"*0\r\n")])
def test_a_job_returns_if_the_node_closes_its_connections_in_its_grace(grace_s, queue) -> None:
    world = opened(nodes=1)
    producer, worker = world.connect(1), world.connect(1)
    worker.ask("BLPOP q 0")
    world.tick(2)
    producer.ask("RPUSH q a")
    world.until(lambda: worker.received)
    world.tick(round(grace_s / limits.TICK_S))
    with world.acting(1) as node:
        node.service.close_clients()
    world.until(lambda: node.service.tickets.is_settled)
    assert world.connect(1).ask("LRANGE q 0 -1") == queue


def test_a_write_that_was_never_proposed_does_not_delay_the_end() -> None:
    world = opened(nodes=1)
    busy, client = world.connect(1), world.connect(1)
    client.ask(encoded(b"SET", b"large", b"v" * 4 * limits.CHEAP_WRITE_BYTES))
    world.stalled.add(1)
    busy.ask("INCR n")
    client.ask("GETDEL large")
    assert world.nodes[1].replicas[1].expensive.waiting
    stop = begin(world, 1)
    assert not stop.advance()
    world.stalled.clear()
    assert ends_within(world, stop, 0.5)
    assert client.received == b"+OK\r\n-CLUSTERDOWN The cluster is down\r\n"


def test_without_progress_commands_get_their_errors_despite_the_patience() -> None:
    world = reopened(1, 3, 2, Conditions(patience_s=60), mode="standalone")
    world.tick(5)
    client = world.connect(world.others(world.leader(1))[0])
    world.network.block(world.leader(1), client.node_id)
    world.stalled |= {*world.ids}
    client.ask("INCR n")
    assert ends_within(world, begin(world, client.node_id), limits.HOLD_LONGEST_S + 0.2)
    assert client.received == b"-TIMEOUT outcome unknown\r\n"


def test_a_client_that_reads_nothing_is_given_up_sooner_than_a_slow_one() -> None:
    world = opened(nodes=1)
    assert ends_within(world, begin(world, 1, lambda: 1), limits.STOP_UNREAD_S + 0.2)
    slow = begin(world, 1, iter(range(1000, 0, -1)).__next__)
    assert not ends_within(world, slow, limits.STOP_S - 0.2)
    assert ends_within(world, slow, 0.4)


async def test_a_large_reply_reaches_a_client_that_reads_late(node: Node) -> None:
    value = b"v" * limits.LARGEST_VALUE_BYTES
    async with serving(node.options()) as server:
        await open_cluster(server)
        stream = await Stream.to(node.client)
        assert await stream.ask("SET", "k", value) == b"+OK\r\n"
        stream.writer.write(command("GETDEL", "k"))
        await until(server.shell.traffic.count_unsent)
        server.stop("SIGTERM")
        await until(lambda: not server.shell.stop.takes_commands)
        assert await stream.rest() == b"$%d\r\n%b\r\n" % (len(value), value)
        stream.writer.close()
        assert await asyncio.shield(server.shell.ended)
