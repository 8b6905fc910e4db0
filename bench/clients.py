"""Load generators (redis-benchmark, and programs of `native/`) behind one interface."""

from __future__ import annotations

import csv
import subprocess
from dataclasses import dataclass
from typing import NamedTuple, Protocol

import orjson

from bench.programs import compiled, program

HOST = "127.0.0.1"
VALUE_BYTES = 64
KEYS = 10_000


@dataclass(slots=True, frozen=True)
class Point:
    """One kind of load: an operation, the number of clients, and their pipeline."""

    op: str
    clients: int
    pipeline: int = 1

    @property
    def load(self) -> str:
        return f"{self.clients}xP{self.pipeline}" if self.pipeline > 1 else str(self.clients)

    def __str__(self) -> str:
        return f"{self.op}@{self.load}"


class Speed(NamedTuple):
    """The throughput and the latency of one run."""

    ops_per_s: float
    p50_ms: float
    p99_ms: float


class LoadFailed(Exception):
    """A run that does not count: a client got an error reply, or the leader changed."""


class Client(Protocol):
    """A program that loads a system."""

    def can(self, point: Point) -> bool:
        """Return whether the program has this kind of load."""

    def run(self, port: int, point: Point, requests: int) -> Speed:
        """Send so many requests; LoadFailed if one fails."""


class RedisBenchmark:
    """redis-benchmark."""

    def can(self, point: Point) -> bool:
        return True

    def run(self, port: int, point: Point, requests: int) -> Speed:
        command = [program("redis-benchmark"), "-h", HOST, "-p", str(port), "--csv"]
        command += ["-t", point.op.lower(), "-n", str(requests), "-c", str(point.clients)]
        command += ["-P", str(point.pipeline), "-d", str(VALUE_BYTES), "-r", str(KEYS)]
        return speed(output(command), point.op)


class SetAndWait:
    """SETs, followed by a WAIT for replicas, which redis-benchmark cannot send."""

    def __init__(self, replicas: int = 1) -> None:
        self._replicas = replicas

    def can(self, point: Point) -> bool:
        return point.op == "SET"

    def run(self, port: int, point: Point, requests: int) -> Speed:
        numbers = (port, self._replicas, requests, point.clients, point.pipeline, VALUE_BYTES, KEYS)
        return speed(output([compiled("set_and_wait"), *map(str, numbers)]), point.op)


class EtcdLoad:
    """Puts or linearizable Ranges, from `native/mix.c`. etcd has no pipelines."""

    def can(self, point: Point) -> bool:
        return point.pipeline == 1

    def run(self, port: int, point: Point, requests: int) -> Speed:
        command = [compiled("mix"), "--etcd", f"--route=0-0:{port}", f"--requests={requests}"]
        command += [f"--clients={point.clients}", f"--keys={KEYS}", f"--value-bytes={VALUE_BYTES}"]
        command += ["1 SET KEY VALUE" if point.op == "SET" else "1 GET KEY"]
        found = orjson.loads(output(command))
        return Speed(*(found[name] for name in Speed._fields))


def output(command: list[str]) -> str:
    """Run a program and return what it prints; LoadFailed if it fails."""
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        last = (done.stdout + done.stderr).strip().splitlines()[-1:]
        raise LoadFailed(f"{command[0]} ended with {done.returncode}: {' '.join(last)}")
    return done.stdout


def speed(text: str, op: str) -> Speed:
    """Return the speed from the output of `redis-benchmark --csv`."""
    for row in csv.reader(text.splitlines()):
        if row and row[0] == op:
            return Speed(*(float(row[column]) for column in (1, 4, 6)))
    raise LoadFailed(f"no figures for {op} in: {text.strip()[-200:]}")
