"""One run of a load against one system."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from bench.clients import LoadFailed, Point
from bench.programs import say
from bench.systems import System
from eraft.tools.bench.measuring import cpu_s
from eraft.tools.failures import CommandFailed

T = TypeVar("T")

ATTEMPTS = 4


@dataclass(slots=True, frozen=True)
class Measurement:
    """One run of one system."""

    ops_per_s: float
    cpu_us_per_op: float
    leader_cpu_us_per_op: float
    """The CPU time of the process that gets the load."""
    p50_ms: float
    p99_ms: float


def load(system: System, point: Point, requests: int) -> Measurement:
    """Load a system once; LoadFailed if a request fails or the leader changes."""
    before = system.target()
    cpu_before_s, leader_before_s = cpu_s(system.pids()), cpu_s([before.pid])
    speed = system.client.run(before.port, point, requests)
    system.settle()
    used_s, leader_s = cpu_s(system.pids()) - cpu_before_s, cpu_s([before.pid]) - leader_before_s
    if system.target() != before:
        raise LoadFailed("the leader changed")
    costs_us = used_s / requests * 1e6, leader_s / requests * 1e6
    return Measurement(speed.ops_per_s, *costs_us, speed.p50_ms, speed.p99_ms)


def attempt(what: str, run: Callable[[], T], repeated: list[str]) -> T:
    """Return the result of the first run that counts; add why others did not to `repeated`."""
    for _ in range(ATTEMPTS):
        try:
            return run()
        except LoadFailed as error:
            repeated.append(f"{what}: {error}")
            say(f"invalid run, repeated: {repeated[-1]}")
    raise CommandFailed(f"none of {ATTEMPTS} runs was valid: {repeated[-1]}")
