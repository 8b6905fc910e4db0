"""The same entries make the same rows and replies, with any implementation, store and hash seed."""

import os
import random
import subprocess
import sys
from pathlib import Path

import pytest

from eraft import limits
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage.replica_rows import ReplicaRows, RocksStore
from tests.shardkv.group import START_MS, WHOLE_SPACE, Group, encode
from tests.shardkv.random_commands import command, entry

ROOT = Path(__file__).parents[2]


def replay(seed: int, *, impl: str, hash_seed: int) -> str:
    """Return what replay.py prints, without the name of the implementation."""
    environment = {**os.environ, "ERAFT_IMPL": impl, "PYTHONHASHSEED": str(hash_seed)}
    done = subprocess.run(
        [sys.executable, "-m", "tests.shardkv.replay", str(seed), "150"],
        env=environment,
        check=True,
        capture_output=True,
        text=True,
        cwd=ROOT,
    )
    used, _, result = done.stdout.partition(" ")
    assert used == impl
    return result


@pytest.mark.ci
@pytest.mark.parametrize("seed", [1, 2])
def test_both_implementations_and_any_hash_seed(seed: int) -> None:
    expected = replay(seed, impl="python", hash_seed=0)
    assert int(expected.split()[0]) > 10
    assert replay(seed, impl="python", hash_seed=4242) == expected
    assert replay(seed, impl="cython", hash_seed=7) == expected


@pytest.mark.ci
def test_seeds_differ() -> None:
    assert replay(1, impl="python", hash_seed=0) != replay(3, impl="python", hash_seed=0)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_memory_and_rocks(seed: int, tmp_path: Path) -> None:
    """Also if rows go to the store at different times, and in another generation."""
    rng = random.Random(seed)
    rocks = RocksStore(str(tmp_path / "rocks"))
    groups = [Group(), Group(rocks, generation=7)]
    for _ in range(800):
        args = command(rng)
        now_ms = groups[0].wall_ms + rng.randrange(500)
        replies = []
        for group in groups:
            group.wall_ms = now_ms
            replies.append(group.execute(*args))
        assert replies[0] == replies[1]
        for group in groups:
            if rng.random() < 0.1:
                group.rows.write()
    assert groups[0].dump() == groups[1].dump()
    assert groups[0].execute(b"SCAN", b"0") == groups[1].execute(b"SCAN", b"0")
    rocks.close()


def test_replicas_that_do_not_answer_make_the_same_rows() -> None:
    rng = random.Random(5)
    leader, follower = Group(own=None), Group(own=None)
    payloads = [encode(START_MS, WHOLE_SPACE)]
    payloads += [encode(START_MS + 700 * n, *entry(rng)) for n in range(200)]
    for index, payload in enumerate(payloads, start=1):
        leader.state_machine.apply(leader.rows, index, 1, payload, [])
        follower.state_machine.apply(follower.rows, index, 1, payload, None)
    assert leader.dump() == follower.dump()
    assert leader.state_machine.ownership.runs == follower.state_machine.ownership.runs
    assert leader.state_machine.clock_ms == follower.state_machine.clock_ms == START_MS + 700 * 199


def test_restart_between_any_two_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    """A state machine made from the rows continues like the one that wrote them.

    It does so before it knows all keys.
    """
    rng = random.Random(6)
    steady, restarted = Group(), Group()
    monkeypatch.setattr(limits, "KEYS_LOADED", 5)
    for _ in range(60):
        commands = entry(rng)
        restarted.rows.write()
        restarted.rows = ReplicaRows(restarted.rows.store, 1)
        restarted.state_machine = ShardStateMachine(restarted.rows)
        for group in (steady, restarted):
            group.wall_ms += 900
        assert steady.entry(*commands) == restarted.entry(*commands)
        assert steady.rows.digest == restarted.rows.digest
        assert steady.state_machine.due(steady.wall_ms, 3) == restarted.state_machine.due(
            steady.wall_ms, 3
        )
    assert steady.dump() == restarted.dump()
    assert restarted.state_machine.clock_ms == steady.state_machine.clock_ms
