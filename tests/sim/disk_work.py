"""The work of simulated disks: it takes time, and waits while a disk stalls."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Any

from eraft.errors import StorageError
from eraft.node.peers import handshake
from eraft.node.prefetches import PrefetchBatch
from eraft.storage.segments import Preparation
from eraft.storage.write_ahead_log import WriteRequest
from tests.sim.disk import PowerFails

if TYPE_CHECKING:
    from tests.sim.world import World

ANSWERS_SHARE = 0.5
"""Of the records whose answers the log writer sends itself."""

SLOW_SHARE = 0.3
"""Of the seconds in which a node finds its reads slow, if prefetches take time."""
WARM_SHARE = 0.3
"""Of the batches whose rows count as cached until the next second."""

PREPARATION_STEPS = (0, 8)
"""How many changes an interrupted preparation of a segment has made."""

Action = tuple[Callable[..., None], tuple[Any, ...]]


class DiskWork:
    """The log writers, segment preparers, flushes and prefetches of all nodes, as events."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._stuck: dict[int, list[Action]] = {}
        self._preparing: dict[int, Preparation] = {}

    def started(self, node_id: int) -> None:
        """Called when a node starts: nothing that it asked for before its stop goes on."""
        self._stuck[node_id] = []
        self._preparing.pop(node_id, None)
        self.check(node_id)

    def interrupted(self, node_id: int) -> None:
        """Called when a node stops: the segment that it prepares stays as it is at that moment."""
        if node_id in self._preparing:
            files = self._world.disks[node_id].files
            files.steps_left = self._world.rng.within(PREPARATION_STEPS)
            with suppress(PowerFails, OSError):
                self._preparing.pop(node_id).run(files)
            files.steps_left = inf

    def resume(self, node_id: int) -> None:
        """Continue the work that waits, if the disk no longer stalls."""
        if self._stuck[node_id] and node_id not in self._world.stalled:
            stuck, self._stuck[node_id] = self._stuck[node_id], []
            for action, details in stuck:
                self._world.later(0, node_id, action, *details)

    def check(self, node_id: int) -> None:
        """Do what the shell does every second: report free space and retry failed preparations."""
        node, disk = self._world.nodes[node_id], self._world.disks[node_id]
        if disk.free_bytes:
            node.on_free_disk(disk.free_bytes)
        if not node.quarantined:
            node.log.retry_preparation()
        if self._world.conditions.read_us[1]:
            disk.store.warm.clear()
            disk.store.read_times.slow |= self._world.rng.random() < SLOW_SHARE

    def write(self, node_id: int, request: WriteRequest) -> None:
        """Write a record and sync it."""
        world = self._world
        world.disks[node_id].write(request)
        if world.on_record is not None:
            world.on_record(node_id, len(request.data))
        answers: dict[int, list[bytes]] = {}
        flight = world.nodes[node_id].journal.flight
        if flight is not None and flight.answers and world.rng.random() < ANSWERS_SHARE:
            answers, flight.answers = flight.answers, answers
        delay_us = world.rng.within(world.conditions.disk_us) + world.slow_us.get(node_id, 0)
        world.later(delay_us, node_id, self._written, node_id, request, answers)

    def flush(self, node_id: int) -> None:
        """Flush the batches that the state store has now."""
        world = self._world
        batches = world.disks[node_id].store.batches
        delay_us = world.rng.within(world.conditions.flush_us)
        world.later(delay_us, node_id, self._flushed, node_id, batches)

    def prefetch(self, node_id: int, batch: PrefetchBatch) -> None:
        """Prefetch a batch of rows; batches may overtake each other."""
        world = self._world
        delay_us = world.rng.within(world.conditions.read_us)
        world.later(delay_us, node_id, self._prefetched, node_id, batch)

    def prepare(self, node_id: int, preparation: Preparation) -> None:
        """Prepare a segment of the log."""
        world = self._world
        self._preparing[node_id] = preparation
        if world.on_preparation is not None:
            world.on_preparation(node_id)
        delay_us = world.rng.within(world.conditions.disk_us)
        world.later(delay_us, node_id, self._prepare, node_id, preparation)

    def _answers(self, node_id: int, action: Callable[..., None], *details: Any) -> bool:
        """Whether the disk answers. If not, the action runs again when it does."""
        if node_id in self._world.stalled:
            self._stuck[node_id].append((action, (node_id, *details)))
            return False
        return True

    def _written(
        self, node_id: int, request: WriteRequest, answers: dict[int, list[bytes]]
    ) -> None:
        if not self._answers(node_id, self._written, request, answers):
            return
        world = self._world
        try:
            request.file.sync()
        except OSError as error:
            world.failed(node_id, StorageError(f"writing the log: {error}"))
            return
        world.checks.durable(node_id, request.position)
        if not answers:
            self._tell(node_id, request.position)
            return
        world.checks.leave(node_id, answers)
        for to, data in answers.items():
            world.network.send(node_id, to, handshake.MAIN, data)
        # Other events of the node may come before it hears that the record is durable.
        delay_us = world.rng.within(world.conditions.turn_us)
        world.later(delay_us, node_id, self._tell, node_id, request.position)

    def _tell(self, node_id: int, position: int) -> None:
        with self._world.acting(node_id) as node:
            node.journal.on_durable(position)

    def _flushed(self, node_id: int, batches: int) -> None:
        if self._answers(node_id, self._flushed, batches):
            self._world.disks[node_id].store.flushed(batches)
            with self._world.acting(node_id) as node:
                node.on_store_flushed()

    def _prefetched(self, node_id: int, batch: PrefetchBatch) -> None:
        if self._answers(node_id, self._prefetched, batch):
            world = self._world
            if not world.conditions.read_us[1] or world.rng.random() < WARM_SHARE:
                world.disks[node_id].store.warm.update(batch.keys)
            with world.acting(node_id) as node:
                node.prefetching.on_prefetched(batch)

    def _prepare(self, node_id: int, preparation: Preparation) -> None:
        if not self._answers(node_id, self._prepare, preparation):
            return
        log = self._world.nodes[node_id].log
        del self._preparing[node_id]
        try:
            preparation.run(self._world.disks[node_id].files)
        except OSError as error:
            log.on_prepare_failed(preparation, error)
            return
        with self._world.acting(node_id):
            log.on_prepared(preparation)
