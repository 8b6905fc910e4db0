"""The groups of a node share its records, and each lingers for its own time."""

from __future__ import annotations

from functools import partial
from math import inf
from types import SimpleNamespace

import pytest

from eraft._impl import hashing
from eraft.node.turn import Turn
from tests.sim.conditions import Conditions
from tests.sim.opening import opened
from tests.sim.world import World

GROUPS = (1, 2, 3)


def keys_by_group(world: World) -> dict[int, int]:
    owners = world.table.owners()
    return {owners[hashing.bucket_of(b"%d" % key)]: key for key in range(50)}


def write_for(world: World, clients: int, time_us: int) -> int:
    """Let clients write to random groups, one command at a time; return the number of replies."""
    keys = keys_by_group(world)
    replies = []

    def write(conversations: dict) -> None:
        replies.append(None)
        gid = world.rng.choice(GROUPS)
        conversations[gid].send(f"SET {keys[gid]} value")

    everybody = [{gid: world.connect(world.leader(gid)) for gid in GROUPS} for _ in range(clients)]
    for conversations in everybody:
        for conversation in conversations.values():
            conversation.on_data = partial(write, conversations)
        write(conversations)
    world.run_for(time_us)
    for conversations in everybody:
        for conversation in conversations.values():
            assert not conversation.received.replace(b"+OK\r\n", b"")
    return len(replies) - clients


def load(clients: int) -> tuple[int, int]:
    """Return the replies and the entries of a load on three groups."""
    world = opened(len(GROUPS), conditions=Conditions(fast_path=1.0))
    conditions = world.conditions
    conditions.network_us, conditions.disk_us = (50, 150), (200, 400)
    conditions.client_us = (20, 200)
    logs = [world.nodes[1].replicas[gid].entries for gid in GROUPS]
    before = sum(log.last_index for log in logs)
    replies = write_for(world, clients, 50_000)
    return replies, sum(log.last_index for log in logs) - before


@pytest.mark.ci
def test_groups_in_step_make_fewer_entries_for_as_many_writes(monkeypatch) -> None:
    monkeypatch.setattr("eraft.node.shards.pacing.SHARE_WINDOW_S", 0.005)
    replies, entries = load(30)
    monkeypatch.setattr("eraft.node.shards.pacing.SHARE_COMMANDS", 0)
    replies_alone, entries_alone = load(30)
    assert replies > 0.9 * replies_alone
    assert replies / entries > 1.1 * replies_alone / entries_alone


@pytest.mark.slow
def test_scripts_run_while_other_groups_keep_the_log_writer_busy(monkeypatch) -> None:
    world = opened(len(GROUPS), conditions=Conditions(fast_path=1.0))
    monkeypatch.setattr("tests.sim.world.FLUSH_SHARE", 1.0)  # as the shell does
    conditions = world.conditions
    conditions.network_us, conditions.disk_us = (50, 150), (2000, 4000)
    conditions.client_us = (20, 200)
    script = f"EVAL \"return redis.call('SET', KEYS[1], 1)\" 1 {keys_by_group(world)[1]}"
    conversation = world.connect(world.leader(1))
    conversation.on_data = partial(conversation.send, script)
    conversation.send(script)
    write_for(world, 20, 200_000)
    assert conversation.received.count(b"+OK") >= 20


def test_each_replica_lingers_for_its_own_time() -> None:
    turn = Turn(0, 100.0)
    soon, late, drained = (SimpleNamespace(gid=gid, drain=lambda: None) for gid in GROUPS)
    for replica, until_s in ((soon, 101), (soon, 105), (late, 103), (drained, 101)):
        turn.linger(replica, until_s)
    turn.touch(drained)
    turn.drain_replicas()
    turn.now_s = 101
    turn.end_linger()
    assert (turn.to_drain, turn.linger_until_s) == ({1: soon}, 103)
    turn.now_s = 103
    turn.end_linger()
    assert (turn.to_drain, turn.linger_until_s) == ({1: soon, 2: late}, inf)
