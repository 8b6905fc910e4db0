"""Orders of a batch's attempts that seeds meet only rarely; `docs/spec/relay.pml` has them all."""

import re
from collections.abc import Callable
from functools import partial

import pytest

from eraft._impl import frames
from tests.node.relay.fronts import (
    FRONT,
    answer,
    deliver,
    intercept,
    leader_of,
    release,
    replies,
    shard_of,
    standalone,
)
from tests.sim.world import World

pytestmark = pytest.mark.slow


IF_FLAG = "EVAL \"return redis.call('GET', 'flag') and redis.call('INCR', 'n')\" 0"


def ask_leader(world: World, *commands: str) -> bytes:
    return answer(world, world.connect(leader_of(world)), *commands)


def transfer_leadership(world: World, to: int) -> None:
    shard = shard_of(world)
    with world.acting(leader_of(world)) as node:
        shard.raft.transfer_leadership(world.nodes[to].replicas[shard.gid].replica_id)
        node.turn.touch(shard)
    world.until(lambda: leader_of(world) == to)


def set_free_disk(world: World, free_bytes: int) -> None:
    for node_id in world.ids:
        with world.acting(node_id) as node:
            node.on_free_disk(free_bytes)


def test_the_refusal_of_an_old_attempt_does_not_count() -> None:
    world = standalone()
    client, leader = world.connect(FRONT), leader_of(world)
    answers = intercept(world, leader, frames.RELAYED)
    set_free_disk(world, 0)
    client.ask("INCR n")
    ((_, refusal),) = answers
    assert b"MISCONF" in refusal
    set_free_disk(world, 1 << 40)
    world.until(lambda: answers[-1][1].endswith(replies([1])))
    release(world, leader)
    deliver(world, leader, frames.RELAYED, FRONT, refusal)
    assert answer(world, client) == replies(1)


def test_a_read_waits_for_a_repeated_write_though_the_write_between_them_is_refused() -> None:
    world = standalone()
    client = world.connect(FRONT)
    intercept(world, FRONT, frames.RELAY)
    client.ask("SET a 1")
    client.ask("SET b 1")
    set_free_disk(world, 0)
    release(world, FRONT)
    _, refused = client.client.replies.waiting
    world.until(lambda: refused.data is not None)
    client.ask("GET a")
    set_free_disk(world, 1 << 40)
    world.until(lambda: not len(client.client.replies))
    assert re.fullmatch(rb"\+OK\r\n-MISCONF .*\r\n\$1\r\n1\r\n", client.received)


def test_a_first_attempt_that_has_only_read_is_not_executed_again() -> None:
    world = standalone()
    client, attempts = world.connect(FRONT), intercept(world, FRONT, frames.RELAY)
    client.ask(IF_FLAG)
    deliver(world, FRONT, frames.RELAY, *attempts[0])
    assert answer(world, client) == replies(None)
    ask_leader(world, "SET flag 1")
    deliver(world, FRONT, frames.RELAY, *attempts[0])
    assert ask_leader(world, "GET n") == replies(None)


def overtake(world: World, *commands: str) -> tuple[bytes, Callable[[], None]]:
    """Let another leader answer commands, while the first attempt at the first one is delayed.

    Return the replies, and a function that delivers that attempt: its receiver leads again.
    """
    client, attempts = world.connect(FRONT), intercept(world, FRONT, frames.RELAY)
    client.ask(commands[0])
    ((leader, first),) = attempts
    transfer_leadership(world, min({*shard_of(world).members.voter_nodes} - {leader}))
    release(world, FRONT)
    received = answer(world, client, *commands[1:])
    transfer_leadership(world, leader)
    return received, partial(deliver, world, FRONT, frames.RELAY, leader, first)


def test_a_second_attempt_that_only_reads_shuts_out_the_first() -> None:
    world = standalone()
    received, deliver_first = overtake(world, IF_FLAG)
    assert received == replies(None)
    ask_leader(world, "SET flag 1")
    deliver_first()
    assert ask_leader(world, "GET n") == replies(None)


def test_a_batch_that_comes_behind_a_later_one_has_no_effect() -> None:
    world = standalone()
    received, deliver_first = overtake(world, "INCR n", "INCR n")
    assert received == replies(1, 2)
    deliver_first()
    assert ask_leader(world, "GET n") == replies(b"2")


def test_no_script_sees_the_writes_of_a_repeated_batch() -> None:
    world = standalone()
    leader = leader_of(world)
    other = world.others(leader, FRONT)[0]
    ask_leader(world, "SET flag 1")
    intercept(world, leader, frames.RELAYED)
    world.connect(FRONT).ask(IF_FLAG)
    release(world, leader)
    attempts = {it: intercept(world, it, frames.RELAY) for it in (FRONT, other)}
    world.until(lambda: bool(attempts[FRONT]))
    client = world.connect(other)
    client.ask(IF_FLAG)
    with world.acting(leader):  # so both are executed for one entry
        for front, ((_, body),) in attempts.items():
            world.inbounds[leader].take(front, frames.RELAY, body)
    assert answer(world, client) == replies(2)
