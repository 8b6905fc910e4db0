"""Interleaved benchmark rounds that compare several systems."""

from __future__ import annotations

import os
import shutil
import signal
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import orjson

from bench.clients import KEYS, VALUE_BYTES, Point
from bench.loads import Measurement, attempt, load
from bench.programs import BUILD, python_build, say
from bench.systems import System, fsync_us, stop
from eraft.errors import ConfigError, EraftError
from eraft.tools.terminal.layout import columns

RUN_S, QUICK_RUN_S = 1.0, 0.6

POINTS = [
    Point(op, clients, pipeline)
    for op in ("SET", "GET")
    for clients, pipeline in ((1, 1), (64, 1), (256, 1), (64, 16))
]

Measurements = dict[str, dict[Point, list[Measurement]]]
"""The measurements of all rounds, by system and point."""


DATA = f"values of {VALUE_BYTES} bytes, {KEYS} keys"
FILL = Point("SET", 64, 16)


class Comparison:
    """The rounds, each of which measures all systems at all points."""

    def __init__(self, systems: list[System], points: list[Point], run_s: float) -> None:
        self.systems = systems
        self.points = points
        self.measurements: Measurements = {
            it.name: {point: [] for point in points if it.client.can(point)} for it in systems
        }
        self.repeated: list[str] = []
        self._run_s = run_s
        self._rates: dict[tuple[str, Point], float] = {}

    def prepare(self) -> None:
        """Write every key, and measure how many requests a run of the wanted length needs."""
        for system in self.systems:
            if system.client.can(FILL):
                self._attempt(system, FILL, 8 * KEYS)
            for point in self.measurements[system.name]:
                requests = max(500, 20 * point.clients * point.pipeline)
                rate = self._attempt(system, point, requests).ops_per_s
                # The first run is too short to measure a fast system: repeat it with more requests.
                requests = max(requests, int(rate * self._run_s / 4))
                self._rates[system.name, point] = self._attempt(system, point, requests).ops_per_s
            say(f"{system.title} is ready")

    def round(self, number: int, rounds: int) -> None:
        """Measure all systems at each point, one directly after the other."""
        # The order alternates, so that no system always comes first.
        systems = self.systems if number % 2 else self.systems[::-1]
        for point in self.points:
            line = [f"round {number} of {rounds}, {point}:"]
            for system in systems:
                if point not in self.measurements[system.name]:
                    continue
                requests = max(500, int(self._rates[system.name, point] * self._run_s))
                measurement = self._attempt(system, point, requests)
                self._rates[system.name, point] = measurement.ops_per_s
                self.measurements[system.name][point].append(measurement)
                line.append(f"{system.title} {measurement.ops_per_s:,.0f}/s")
            say("  ".join(line))

    def _attempt(self, system: System, point: Point, requests: int) -> Measurement:
        return attempt(
            f"{system.title} {point}", lambda: load(system, point, requests), self.repeated
        )

    def title(self, name: str) -> str:
        return next(system.title for system in self.systems if system.name == name)

    def ops_per_s(self, name: str, point: Point) -> float:
        return median(measurement.ops_per_s for measurement in self.measurements[name][point])

    def cpu_us(self, name: str, point: Point) -> float:
        return median(measurement.cpu_us_per_op for measurement in self.measurements[name][point])

    def leader_us(self, name: str, point: Point) -> float:
        return median(
            measurement.leader_cpu_us_per_op for measurement in self.measurements[name][point]
        )

    def latencies(self, name: str, point: Point) -> str:
        measurements = self.measurements[name][point]
        p50_ms, p99_ms = (
            median(it.p50_ms for it in measurements),
            median(it.p99_ms for it in measurements),
        )
        return f"{p50_ms:.2f} / {p99_ms:.2f}"

    def ratio(self, name: str, other: str, point: Point) -> float | None:
        """Return the ratio of the throughputs of two systems, None if one of them did not run."""
        ours, others = (self.measurements.get(it, {}).get(point) for it in (name, other))
        if ours is None or others is None:
            return None
        pairs = zip(ours, others, strict=True)
        return median(one.ops_per_s / two.ops_per_s for one, two in pairs)


def tables(comparison: Comparison) -> list[str]:
    """Return the throughput, the latency and the CPU time of all systems."""
    titles = ("", *(system.title for system in comparison.systems))
    names = [system.name for system in comparison.systems]

    def table(cell: Callable[[str, Point], str]) -> list[str]:
        measurements = comparison.measurements
        rows = [
            (str(it), *(cell(name, it) if it in measurements[name] else "-" for name in names))
            for it in comparison.points
        ]
        return columns(titles, rows)

    lines = ["operations per second", *table(lambda n, it: f"{comparison.ops_per_s(n, it):,.0f}")]
    lines += ["", "latency in ms: median / 99% are below", *table(comparison.latencies)]
    lines += ["", "CPU us per operation: all servers of the system / the one that gets the load"]
    return lines + table(
        lambda n, it: f"{comparison.cpu_us(n, it):.1f} / {comparison.leader_us(n, it):.1f}"
    )


@contextmanager
def running(systems: Sequence[System], parent: str | None) -> Iterator[str]:
    """Start the systems, and stop them at the end; yield a line on this machine."""
    where = Path(parent) if parent else BUILD
    where.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="bench-", dir=where.absolute()))
    started: list[System] = []
    try:
        sync_us = fsync_us(directory)
        for system in systems:
            started.append(system)
            system.start(directory)
        yield (
            f"{len(os.sched_getaffinity(0))} cores; "
            f"fdatasync of 4 KiB on this disk: {sync_us:.0f} us; {python_build()}"
        )
    finally:
        # Another signal, or one that comes only now, must not leave servers behind.
        handlers = {it: signal.signal(it, signal.SIG_IGN) for it in (signal.SIGINT, signal.SIGTERM)}
        for system in reversed(started):
            stop(system)
        shutil.rmtree(directory, ignore_errors=True)
        for number, handler in handlers.items():
            signal.signal(number, handler)


def save(file: str | None, results: dict[str, object]) -> None:
    """Write the results as JSON, if --json names a file."""
    if file:
        Path(file).write_bytes(orjson.dumps(results, option=orjson.OPT_INDENT_2))


def exit_code(work: Callable[[], None]) -> int:
    """Do the work of a command, and return its exit code."""
    # SIGTERM has to stop the systems too, as Ctrl-C does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        work()
    except (EraftError, OSError) as error:
        say(f"bench: {error}")
        return 2 if isinstance(error, ConfigError) else 1
    except KeyboardInterrupt:
        say("bench: interrupted")
        return 1
    return 0
