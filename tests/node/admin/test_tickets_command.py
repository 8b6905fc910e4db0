"""TICKETS, by which `eraft bench` learns whether its popped jobs can still return."""

import json

import pytest

from eraft import limits
from eraft.databases import BUCKET_OF, DATABASES
from tests.node.relay.fronts import FRONT, answer, leader_of, shard_of, standalone
from tests.sim.opening import opened
from tests.sim.world import World


@pytest.fixture
def world() -> World:
    return standalone()


def count(world: World, key: str, database: int = 0) -> int:
    reply = world.admin(leader_of(world, database), "TICKETS", str(database), key)
    return json.loads(reply.partition(b"\r\n")[2])["tickets"]


def test_only_the_pops_from_the_key_in_its_database_count(world: World) -> None:
    for command in ("BRPOP other mine 0", "BLPOP mine 0", "BRPOP other mine:2 0"):
        world.connect(FRONT).send(command)
    world.tick(4)
    assert [count(world, it) for it in ("mine", "other", "BRPOP")] == [2, 2, 0]
    assert count(world, "mine", database=1) == 0


def test_a_job_counts_until_it_has_returned_from_a_dead_node(world: World) -> None:
    client = world.connect(FRONT)
    assert answer(world, client, "LPUSH mine job", "BRPOP mine 0").endswith(b"job\r\n")
    world.crash(FRONT)
    world.tick(round((limits.EVICT_FILLED_S - 1) / limits.TICK_S))
    assert count(world, "mine") == 1
    world.until(lambda: not count(world, "mine"))
    assert answer(world, world.connect(leader_of(world)), "LLEN mine") == b":1\r\n"


def test_only_a_leader_with_a_majority_answers(world: World) -> None:
    leader = leader_of(world)
    assert b"does not lead" in world.admin(FRONT, "TICKETS", "0", "mine")
    world.isolate(leader)
    assert world.admin(leader, "TICKETS", "0", "mine").startswith(b"-ERR")


def test_a_bucket_that_leaves_during_the_read_is_not_counted(world: World) -> None:
    replies = world.send_admin(leader_of(world), "TICKETS", 0, "mine").replies
    served = shard_of(world).state_machine.ownership.served
    served[BUCKET_OF[0]] = 0
    world.until(lambda: bool(replies.output))
    assert b"does not lead" in replies.take()


def test_in_cluster_mode_a_key_has_no_tag() -> None:
    world = opened()
    leader = world.leader(1)
    world.connect(leader).send("BRPOP mine 0")
    world.tick(4)
    assert b'{"tickets":1}' in world.admin(leader, "TICKETS", "0", "mine")
    assert b"only database 0" in world.admin(leader, "TICKETS", "1", "mine")


@pytest.mark.parametrize("words", [f"{DATABASES} a", "-1 a", "x a", "1", "1 a b"])
def test_wrong_arguments_are_refused(world: World, words: str) -> None:
    assert b"unknown command" in world.admin(leader_of(world), "TICKETS", *words.split())
