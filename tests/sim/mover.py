"""An operator who lets buckets move between groups during all other faults."""

from __future__ import annotations

from collections.abc import Callable

from eraft._impl import hashing
from eraft.types import BUCKETS
from tests.sim.asking import Asking, Work
from tests.sim.faults import Nemesis
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

MAX_GROUPS = 4
REPLICAS = 3
REACHES = (0, 10, 300, 3000)
"""How many buckets on either side of a key's bucket move with it."""
HASTE_US = (50_000, 150_000)


class Mover(Asking):
    """Gives buckets to other groups at random, founds groups and dissolves them.

    Most moves concern buckets with keys that clients use.
    """

    def __init__(
        self, world: World, nemesis: Nemesis, rng: PortableRandom, keys: list[bytes], speed: int
    ) -> None:
        """`speed` is a factor for all limits on the rate of moves."""
        super().__init__(world, nemesis, rng)
        self._speed = speed
        self._buckets = [hashing.bucket_of(key) for key in keys]
        self._over = False
        self._gid = max(world.table.groups)
        """The last gid that was given to a group."""
        self._pause_us = rng.choice(((50_000, 400_000), (300_000, 1_500_000)))
        kinds: list[Callable[[], Work]] = [
            self._join,
            self._leave,
            self._rebalance,
            self._weigh,
            self._cancel,
            self._cancel,
            self._stop_for_a_while,
            self._slow_down,
        ]
        kinds = [kind for kind in kinds if rng.random() < 0.5]
        self._kinds = [*kinds, *[self._move] * max(2, len(kinds))]
        self._work = self._run()

    def begin(self) -> None:
        """Ask for some moves before the first fault: later the metaserver may be away for long.

        In half of the seeds they are slow, so that much happens to the buckets on their way.
        """
        if self.rng.random() < 0.5:
            self.world.meta(1, "RATE", str(self._speed * self.rng.choice((100, 500))))
        for _ in range(self.rng.randint(2, 5)):
            self.world.meta(self.rng.choice(self.world.ids), *self._order())
        self._wake_later()

    def finish(self) -> None:
        """Begin nothing new, and let what was begun go on at full speed."""
        self._over = True
        self._pause_us = HASTE_US

    @property
    def idle(self) -> bool:
        """Whether every bucket is where it is wanted."""
        table = self.world.table
        return self._rested and not (table.moves or table.wanted)

    def _wake_later(self) -> None:
        self.world.later(self.rng.within(self._pause_us), 0, self._wake)

    def _wake(self) -> None:
        next(self._work)
        self._wake_later()

    def _run(self) -> Work:
        self._rested = False
        if self.rng.random() < 0.3:  # while the first moves are under way
            yield from self._cancel()
        while not self._over:
            kind: Callable[[], Work] = self.rng.choice(self._kinds)
            yield from kind()
            yield
        while True:  # a request can take effect long after the node that was asked has crashed
            if self.world.table.paused:
                yield from self.ask("RESUME")
            if self.world.table.move_bytes_per_s:
                yield from self.ask("RATE", 0)
            self._rested = True
            yield

    # Tasks

    def _range(self) -> str:
        """Return a range of buckets around one that clients use."""
        bucket, reach = self.rng.choice(self._buckets), self.rng.choice(REACHES)
        first = max(0, bucket - self.rng.within((0, reach)))
        last = min(BUCKETS - 1, bucket + self.rng.within((0, reach)))
        return f"{first}-{last}"

    def _gids(self) -> list[int]:
        """Return the data groups. A formatted node that runs alone does not know any."""
        return [gid for gid in sorted(self.world.table.groups) if gid] or [1]

    def _move(self) -> Work:
        """Give some buckets to a group."""
        yield from self.ask(*self._order())

    def _order(self) -> tuple[str, ...]:
        return ("MOVE", str(self.rng.choice(self._gids())), self._range())

    def _join(self) -> Work:
        """Found a group."""
        staying = [it for it in self.nemesis.good() if it not in self.nemesis.outgoing]
        if len(self._gids()) < MAX_GROUPS and len(staying) >= REPLICAS:
            self._gid += 1
            node_ids = sorted(self.rng.sample(staying, REPLICAS))
            yield from self.ask("JOIN", self._gid, *node_ids)

    def _leave(self) -> Work:
        """Dissolve a group, which gives all its buckets away first."""
        if len(self._gids()) > 1:
            yield from self.ask("LEAVE", self.rng.choice(self._gids()))

    def _rebalance(self) -> Work:
        yield from self.ask("REBALANCE")

    def _weigh(self) -> Work:
        """Give a group another weight, which counts when buckets are spread the next time."""
        yield from self.ask("WEIGHT", self.rng.choice(self._gids()), self.rng.randint(1, 4))

    def _cancel(self) -> Work:
        """Cancel moves, the newest of them or all."""
        yield from self.ask("CANCEL", self.rng.choice((self._range(), f"0-{BUCKETS - 1}")))

    def _stop_for_a_while(self) -> Work:
        """Let no new moves begin for a while."""
        yield from self.ask("PAUSE")
        for _ in range(self.rng.randint(1, 5)):
            yield
        yield from self.ask("RESUME")

    def _slow_down(self) -> Work:
        """Limit how many bytes move in a second."""
        yield from self.ask("RATE", self._speed * self.rng.choice((0, 100, 10_000)))
