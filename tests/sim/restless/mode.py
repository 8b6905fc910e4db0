"""The restless mode: the cluster changes before each command that a test sends."""

from collections import Counter
from collections.abc import Callable
from random import Random

import pytest

from eraft.errors import InvariantViolation
from eraft.shardkv.transactions import split
from tests.sim.conversation import Conversation, encoded
from tests.sim.restless import changes, exceptions
from tests.sim.world import World

KINDS = LEADERS, RESTARTS, MOVES = "leaders", "restarts", "moves"
RETURNS = "changes back, for a test that knows the leader"
SPARED = "commands without a change, during a fault of the test or in a flood"
FLOOD = 30
"""More connections than this test a limit. So does a longer pipeline of a few kinds of commands."""
FLOOD_KINDS = 6
LATEST_STEP = 12
"""A change meets the previous command after up to this many steps of its way."""


class Restless:
    """Disturbs the standalone clusters of one test, with changes of one kind where it can."""

    def __init__(self, kind: str, seed: str, patch: pytest.MonkeyPatch) -> None:
        self.counts: Counter[str] = Counter()
        self._kind = kind
        self._rng = Random(seed)
        self._is_busy = False
        """Whether the caller is an event or a change, and not the test."""
        self._pinned: set[World] = set()
        """The worlds whose test has asked for a leader. Each change is followed by its reverse."""
        _wrap(patch, Conversation, "send", self._send)
        _wrap(patch, World, "leader", self._leader)
        _wrap(patch, World, "ready", self._while_busy)
        _wrap(patch, World, "run_one", self._while_busy)

    def _while_busy(self, function: Callable, *args: object) -> object:
        was_busy, self._is_busy = self._is_busy, True
        try:
            return function(*args)
        finally:
            self._is_busy = was_busy

    def _leader(self, leader: Callable, world: World, gid: int) -> int:
        if not self._is_busy:
            self._pinned.add(world)
        return leader(world, gid)

    def _send(self, send: Callable, client: Conversation, *writes: str | bytes) -> None:
        world = client._world
        if self._is_busy or not world.standalone:
            send(client, *writes)
            return
        commands = [command for it in writes for command in _commands_of(it)]
        if _has_fault(world) or _is_flood(world, commands):
            self.counts[SPARED] += len(commands)
            send(client, *writes)
            return
        for command in commands:
            self._while_busy(self._change, world, client)
            send(client, command)
            exceptions.await_flags(world, command)

    def _change(self, world: World, client: Conversation) -> None:
        database = client.client.session.database
        for _ in range(0 if client.client.idle else self._rng.randrange(LATEST_STEP)):
            world.step()
        with exceptions.caches_kept(world):
            kind = LEADERS if exceptions.has_watch(world) else self._kind
            if kind == MOVES:
                self._move(world, database)
            else:
                self._replace_leader(world, changes.owner_of(world, database), kind)
            changes.tick(world)  # some parts of a node look for leaders only then
        if world in self._pinned:
            self.counts[RETURNS] += 1

    def _move(self, world: World, database: int) -> None:
        if 2 not in world.table.groups:
            changes.add_group(world, 2)
        source = changes.owner_of(world, database)
        changes.move(world, database, 2 if source == 1 else 1)
        self.counts[MOVES] += 1
        if world in self._pinned:
            changes.move(world, database, source)

    def _replace_leader(self, world: World, gid: int, kind: str) -> None:
        old, groups = world.leader(gid), world.table.groups
        restarts = kind == RESTARTS and not world.conversations[old]
        gids = [it for it in groups if world.leader(it) == old] if restarts else [gid]
        for it in gids:
            others = [node_id for node_id in groups[it].node_ids if node_id != old]
            changes.elect(world, it, self._rng.choice(others or [old]))
        if restarts:
            exceptions.report_progress(world)
            changes.restart(world, old)
        self.counts[RESTARTS if restarts else LEADERS] += 1
        if world in self._pinned:
            for it in gids:
                changes.elect(world, it, old)


def _wrap(patch: pytest.MonkeyPatch, owner: type, name: str, wrapper: Callable) -> None:
    method = getattr(owner, name)
    patch.setattr(owner, name, lambda *args: wrapper(method, *args))


def _has_fault(world: World) -> bool:
    """Return whether the test itself disturbs or slows the cluster, so that no change could end."""
    network, table, nodes = world.network, world.table, world.nodes.values()
    conditions = world.conditions
    return (
        any((world.stalled, world.paused, world.slow_us, network.blocked, network.filter))
        or any((*conditions.turn_us, *conditions.network_us, *conditions.disk_us))
        or any((table.moves, table.wanted, len(nodes) < len(world.ids)))
        or any(it.disk_space.full or it.leadership.leaving for it in nodes)
        or world.has_lost_frames
        or not all(it.up for it in network.links.values())
        or not (table.opened and all(map(world.ready, table.groups)))
    )


def _is_flood(world: World, commands: list[str | bytes]) -> bool:
    if sum(map(len, world.conversations.values())) > FLOOD:
        return True
    return len(commands) > FLOOD and len(set(map(_name_of, commands))) <= FLOOD_KINDS


def _name_of(command: str | bytes) -> tuple[str | bytes, ...]:
    words = command.split(None, 3)
    return tuple(words[:1] if isinstance(command, str) else words[2:3])


def _commands_of(data: str | bytes) -> list[str | bytes]:
    """Split the data of one write, if that consists of whole commands."""
    if isinstance(data, str):
        return [data]
    try:
        commands = [encoded(*it) for it in split(data)]
    except InvariantViolation:
        return [data]
    return commands if b"".join(commands) == data else [data]
