"""The plan of a world: its cluster, and the crowds and faults that follow each other in it.

A plan has only a few operations, forms and sizes. In a mix of everything, pops would keep
each list short, and one script would send each batch down the same path.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from eraft import limits
from tests.sim.portable_random import PortableRandom
from tests.sim.swarm.cluster import Setup
from tests.sim.swarm.crowds import Call, Crowd, Form
from tests.sim.swarm.faults import FAULTS, Fault
from tests.sim.swarm.operations import (
    REFERENCES,
    TYPES,
    KeyType,
    Operation,
)
from tests.sim.swarm.small_limits import boundaries

FORMS = (*Form, Form.BARE, Form.MULTI)
CROWDS = (8, 30, 60)
TINY_BYTES = (40, 100)
STOCK_ELEMENTS = 2400
STOCK_REQUESTS = 8
CROWD_COMMANDS = 120
CROWD_ELEMENTS = 20_000
CROWD_INPUT_BYTES = 2 * limits.REPLY_SIZE_BYTES
CROWD_OUTPUT_BYTES = 6 * limits.ENTRY_REPLY_BYTES
"""These bound the work of a crowd, so that worlds are cheap."""


@dataclass(frozen=True)
class Plan:
    """Everything that is drawn for a world."""

    setup: Setup
    types: tuple[KeyType, ...]
    steps: tuple[Crowd | Fault, ...]

    def __str__(self) -> str:
        return "\n".join(f"    {it}" for it in (self.setup, *self.steps))


def draw_plan(rng: PortableRandom, is_outdated: bool) -> Plan:
    """Draw a plan. A cluster that `is_outdated` does not count returns yet."""
    setup = _draw_setup(rng, is_outdated)
    # As in Redis, SORT takes no patterns in cluster mode.
    usable = [it for it in TYPES if it is not REFERENCES or setup.mode == "standalone"]
    types = tuple(dict.fromkeys(rng.sample(usable, rng.choice((1, 1, 1, 2)))))
    workload = _Workload(rng, types, setup)
    stock = [workload.stock(it) for it in types if rng.random() < 0.75]
    waves = range(rng.choice((0, 0, 1, 1, 1, 3)))
    steps: list[Crowd | Fault] = [it for _ in waves for it in workload.wave()]
    steps = steps or [workload.workers()]
    faults = rng.sample(FAULTS[setup.nodes], rng.choice((0, 0, 1, 2)))
    if is_outdated and rng.random() < 0.5:
        faults.append("upgrade")
    for name in faults:
        lasts_us = rng.choice((10_000, 300_000, 1_200_000))
        fault = Fault(name, workload.node(), lasts_us, workload.pause_us())
        steps.insert(rng.randint(0, len(steps)), fault)
    return Plan(setup, types, (*stock, *steps))


def _draw_setup(rng: PortableRandom, is_outdated: bool) -> Setup:
    settings = (
        rng.choice(("", "", "", "redeliver all", "redeliver never")),
        rng.choice(("", "", "", "lease-reads yes")),
        rng.choice(("", "", "", "notify-keyspace-events KEA")),
    )
    return Setup(
        seed=rng.getrandbits(32),
        mode=rng.choice(("standalone", "standalone", "cluster")),
        nodes=rng.choice((1, 1, 1, 1, 3, 4)),
        is_outdated=is_outdated,
        latency_us=rng.choice((200, 3000)),
        has_short_log=rng.random() < 0.2,
        settings=tuple(filter(None, settings)),
    )


class _Workload:
    """Draws the crowds of one world."""

    def __init__(self, rng: PortableRandom, types: tuple[KeyType, ...], setup: Setup) -> None:
        self._rng, self._types, self._latency_us = rng, types, setup.latency_us
        self._nodes = rng.sample((0, 0, 1, 2, 3), rng.randint(1, 2))
        self._is_reversed = False
        """Whether data has last gone to the second key. Most calls follow it."""
        self._elements = self._stored_bytes = 0
        """How much the crowds so far may have added."""

    def node(self) -> int:
        return self._rng.choice(self._nodes)

    def pause_us(self) -> int:
        """Return the time until the next step, which mostly finds this one under way."""
        return self._rng.randint(0, self._latency_us * self._rng.choice((0, 0, 0, 0, 2, 4)))

    def stock(self, kind: KeyType) -> Crowd:
        """Return a producer that fills a key to about some limit, before anything else happens."""
        rng = self._rng
        size_bytes = self._element_bytes()
        limit_bytes = rng.choice((rng.choice(boundaries()), *[limits.REPLY_SIZE_BYTES] * 2))
        total_bytes = min(rng.randint(limit_bytes // 2, 2 * limit_bytes), CROWD_INPUT_BYTES)
        elements = min(total_bytes // size_bytes + 1, STOCK_ELEMENTS)
        calls = (Call(kind.name, kind.add, is_reversed=False),)
        requests = min(elements, STOCK_REQUESTS)
        width = -(-elements // requests)
        if not calls[0].adds_several:
            size_bytes, width = size_bytes * width, 1
        return self._counted(Crowd(calls, Form.BARE, requests, size_bytes, width, pause_us=None))

    def wave(self) -> list[Crowd]:
        """Return a crowd or two that change a key, and one that fetches from it meanwhile."""
        rng, crowds = self._rng, []
        kind = rng.choice(self._types)
        blocking = [it for it in kind.fetches if it.blocks]
        if blocking and rng.random() < 0.4:
            workers = self._crowd([self._call(kind, rng.choice(blocking))], Form.BARE, CROWDS)
            pause_us = rng.randint(0, 3 * self._latency_us)
            crowds.append(replace(workers, hangs_up=rng.random() < 0.5, pause_us=pause_us))
        if not (crowds and self._elements) or rng.random() < 0.3:
            crowds.append(self._crowd([self._change(kind)], rng.choice(FORMS), (1, 8, 30)))
        calls = [self._fetch(kind)]
        for _ in range(rng.choice((0, 0, 0, 1, 2))):
            other = rng.choice(self._types)
            operation = rng.choice((other.add, *other.changes, *other.fetches))
            calls.insert(rng.randint(0, len(calls)), self._call(other, operation))
        fetchers = self._crowd(calls, rng.choice(FORMS), CROWDS)
        return [*crowds, replace(fetchers, pause_us=None) if rng.random() < 0.7 else fetchers]

    def workers(self) -> Crowd:
        """Return a crowd in which each client changes a key, and then fetches from it."""
        kind = self._rng.choice(self._types)
        calls = [self._change(kind), self._fetch(kind)]
        return self._crowd(calls, self._rng.choice(FORMS), CROWDS)

    def _change(self, kind: KeyType) -> Call:
        changes = kind.changes if self._elements else ()
        call = self._call(kind, self._rng.choice((kind.add, *changes)))
        self._is_reversed = call.is_reversed != call.operation.fills_other
        return call

    def _fetch(self, kind: KeyType) -> Call:
        rng = self._rng
        return self._call(kind, rng.choice((rng.choice(kind.fetches), kind.read_all)))

    def _call(self, kind: KeyType, operation: Operation) -> Call:
        if self._rng.random() < 0.7:
            operation = operation.logged()
        return Call(kind.name, operation, self._is_reversed != (self._rng.random() < 0.1))

    def _crowd(self, calls: list[Call], form: Form, sizes: tuple[int, ...]) -> Crowd:
        rng = self._rng
        waits = form is Form.BARE and any(it.operation.blocks for it in calls)
        repeats = (1,) if waits else (1, 1, 1, 1, 1, 1, 6, 30)
        crowd = Crowd(
            tuple(it for it in calls for _ in range(rng.choice(repeats))),
            form,
            requests=rng.choice(sizes),
            size_bytes=self._element_bytes(),
            width=rng.choice((1, 1, 4)),
            count=rng.choice((2, 30, *[self._elements] * 4)),
            node=self.node(),
            is_pipeline=not waits and rng.random() < 0.5,
            pause_us=self.pause_us(),
        )
        return self._counted(self._affordable(crowd))

    def _around(self, limit_bytes: int) -> int:
        rng = self._rng
        near_bytes = limit_bytes + rng.randint(-64, 16)
        return rng.choice((near_bytes, rng.randint(limit_bytes // 2, limit_bytes * 3 // 2)))

    def _element_bytes(self) -> int:
        rng = self._rng
        limit_bytes = rng.choice([it for it in boundaries() if it <= limits.LARGEST_VALUE_BYTES])
        small_bytes = rng.randint(limits.CACHED_ROW_BYTES // 2, limits.CACHED_ROW_BYTES)
        return rng.choice((rng.within(TINY_BYTES), *[small_bytes, self._around(limit_bytes)] * 2))

    def _affordable(self, crowd: Crowd) -> Crowd:
        """Halve a crowd until it is cheap."""
        while self._is_dear(crowd) and (crowd.requests > 1 or len(crowd.calls) > 1):
            if crowd.requests > 1:
                crowd = replace(crowd, requests=crowd.requests // 2)
            else:
                crowd = replace(crowd, calls=crowd.calls[::2])
        return crowd

    def _is_dear(self, crowd: Crowd) -> bool:
        added_bytes = crowd.added * crowd.size_bytes
        ranges = crowd.requests * sum(it.operation.is_range for it in crowd.calls)
        return (
            crowd.requests * len(crowd.calls) > CROWD_COMMANDS
            or added_bytes > CROWD_INPUT_BYTES
            or ranges * (self._elements + crowd.added) > CROWD_ELEMENTS
            or ranges * (self._stored_bytes + added_bytes) > CROWD_OUTPUT_BYTES
        )

    def _counted(self, crowd: Crowd) -> Crowd:
        self._elements += crowd.added
        self._stored_bytes += crowd.added * crowd.size_bytes
        return crowd
