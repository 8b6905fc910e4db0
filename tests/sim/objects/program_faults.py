"""The simulator's faults, adapted to a group of replicated objects."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from eraft.errors import RequestError
from eraft.objects import Dict
from tests.sim.faults import Nemesis
from tests.sim.objects.programs import Program, ProgramWorld
from tests.sim.portable_random import PortableRandom

DAY_MS: Final = 86_400_000
FILLER_BYTES: Final = 2000


class ProgramNemesis(Nemesis):
    """Destroys no disk, and leaves a majority of the wall clocks right."""

    world: ProgramWorld

    def __init__(self, world: ProgramWorld, rng: PortableRandom) -> None:
        super().__init__(world, rng)
        self.kinds = [kind for kind in self.kinds if kind != self.destroy]
        self.kinds += [self.leave_behind, self.jump_clock]
        self.gap_us = min(self.gap_us, 1_500_000)
        self.wrong_clocks = rng.sample(world.ids, (len(world.ids) - 1) // 2)
        """The only nodes whose wall clocks are ever wrong."""
        self._holder_chance = rng.choice((0.0, 0.05, 0.2))

    def jump_clock(self) -> None:
        """Set the wall clock of a node of the minority to another time."""
        max_ms = self.rng.choice((10_000, DAY_MS))
        self.set_clock(self.rng.choice(self.wrong_clocks), self.rng.randint(-max_ms, max_ms))

    def set_clock(self, node_id: int, offset_ms: int) -> None:
        """Make the wall clock of a node wrong by so much."""
        self.world.wall_offset_ms[node_id] = offset_ms
        self._trace(f"the clock of node {node_id} is {offset_ms} ms off")

    def leave_behind(self) -> None:
        """Write much while a node is away. If it keeps running, a snapshot meets waiting calls."""
        node_id = self._node()
        if self.rng.random() < 0.3:
            self.crash(node_id, power=self.rng.random() < 0.5)
        else:
            self.cut_off({node_id})
        if writers := [it for it in self.world.programs.values() if it.node_id != node_id]:
            writer = self.rng.choice(writers)
            self._trace(f"much is written on node {writer.node_id}")
            writer.loop.create_task(self._fill(writer, self.rng.randint(10, 40)))

    async def _fill(self, program: Program, count: int) -> None:
        filler = Dict[int, bytes](program, "filler")
        with suppress(RequestError):
            for number in range(count):
                if not self.over:
                    await filler.set.aio(number % 3, bytes([number]) * FILLER_BYTES)

    def strike_holder(self, node_id: int) -> None:
        """Called when a node holds a lock and is about to write: it may pause beyond its lease."""
        if self.rng.random() < self._holder_chance:
            self.world.later(0, node_id, self._pause_holder, node_id)

    def _pause_holder(self, node_id: int) -> None:
        if not self.over:
            self._pause(node_id)
