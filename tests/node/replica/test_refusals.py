"""What the log of a node says about votes and entries that a replica refuses."""

import logging

import pytest

from tests.sim.opening import opened

pytestmark = pytest.mark.slow


@pytest.mark.ci
def test_a_refusal_is_logged_once_until_there_is_a_leader(caplog: pytest.LogCaptureFixture) -> None:
    world = opened(nodes=4)
    leader = world.leader(1)
    cut_off, third, fourth = world.others(leader)
    caplog.set_level(logging.INFO, "eraft.replica")
    caplog.clear()
    world.cut_link(leader, cut_off)
    world.cut_link(third, fourth)  # a node without a broken link would get the leadership
    world.tick(400)  # it campaigns again and again, which the third node hears
    assert world.leader(1) == leader
    replica = world.nodes[third].router.groups[1]
    refused = f"group 1: replica {replica.replica_id} refuses node {cut_off}: "
    lines = [line for line in caplog.messages if line.startswith(refused)]
    assert len(lines) == 1
    assert "it hears from a leader" in lines[0]


def test_a_follower_that_catches_up_is_no_news(caplog: pytest.LogCaptureFixture) -> None:
    world = opened()
    leader = world.leader(1)
    behind, _ = world.others(leader)
    caplog.set_level(logging.DEBUG, "eraft.replica")
    caplog.clear()
    world.crash(behind)
    assert world.connect(leader).ask("SET a 1") == b"+OK\r\n"
    world.crash(leader)  # the next leader does not know where that log ends
    world.start(behind)
    refusal = "it lacks the entry before"
    world.until(lambda: refusal in caplog.text)
    assert {it.levelno for it in caplog.records if refusal in it.message} == {logging.DEBUG}


def test_a_replica_says_why_there_is_no_leader() -> None:
    world = opened()
    leader = world.leader(1)
    behind, third = world.others(leader)
    world.isolate(behind)
    client = world.connect(leader)
    assert client.ask("SET a 1") == b"+OK\r\n"
    world.stalled.add(third)  # so it has all entries, but does not stand for election
    client.send("SET a 2")
    world.tick(60)
    world.crash(leader)
    world.heal()
    replica = world.nodes[third].router.groups[1]
    world.until(lambda: "the other log lacks entries" in replica.role_log.rejection)
    assert replica.role_log.rejection.startswith(f"refuses node {behind}: ")
    world.stalled.clear()
    world.resume()
    world.until(lambda: world.ready(1))
    assert not replica.role_log.rejection
