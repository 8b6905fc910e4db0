"""The nodes, caches and budgets that fit the CPU and memory limits of a machine or container.

`eraft up` takes its default number of nodes from here, and each node's share of the memory. A
single node gets its share through `with_shares`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from eraft import limits
from eraft.node.options import NodeOptions
from eraft.tools.settings import environment, node_settings
from eraft.tools.supervisor.machines import cgroups


@dataclass(slots=True, frozen=True)
class Capacity:
    """The CPUs and the memory that this process may use, each with the source of its limit."""

    cpus: int
    cpus_limit: str
    memory_bytes: int
    memory_limit: str
    """The source of `memory_bytes` in words. If none is known, `memory_bytes` is COUNT_LIMIT."""

    def nodes(self, client_memory_bytes: int, cache_bytes: int = 0) -> int:
        """Return one node for every CPU, or as many as there is memory for; at least one."""
        fitting = self.memory_bytes // node_bytes(client_memory_bytes, cache_bytes)
        return max(1, min(self.cpus, fitting, limits.MACHINE_NODES))

    def cache_bytes(self, nodes: int, client_memory_bytes: int) -> int:
        """Return the default size of the caches of each of so many nodes."""
        if self.memory_bytes >= limits.COUNT_LIMIT:  # unknown, as in a chroot
            return limits.MIN_CACHE_BYTES
        spare_bytes = max(0, self.memory_bytes // nodes - node_bytes(client_memory_bytes))
        size_bytes = limits.MIN_CACHE_BYTES + int(spare_bytes * limits.CACHE_SHARE)
        return min(size_bytes, limits.MAX_CACHE_BYTES)

    def shares(self, nodes: int, client_memory_bytes: int) -> dict[str, int]:
        """Return the settings that are shares of the memory by default, for each of the nodes."""
        is_known = self.memory_bytes < limits.COUNT_LIMIT
        budget_bytes = int(self.memory_bytes // nodes * limits.BUDGET_SHARE) if is_known else 0
        return {
            "cache_bytes": self.cache_bytes(nodes, client_memory_bytes),
            "command_memory_bytes": min(budget_bytes, limits.MAX_CACHE_BYTES),
        }

    def io_thread(self, nodes: int, given: str = "") -> str:
        """Return the setting `io_thread` for each of so many nodes, with `auto` decided."""
        if (wanted := wanted_io_thread(given)) != "auto":
            return wanted
        return "on" if self.cpus >= nodes * limits.IO_THREAD_CPUS else "off"

    def shortage(self, nodes: int, client_memory_bytes: int, cache_bytes: int = 0) -> str:
        """Return why so many nodes can run out of memory, "" if there is enough."""
        needed_bytes = nodes * node_bytes(client_memory_bytes, cache_bytes)
        if needed_bytes <= self.memory_bytes:
            return ""
        return (
            f"the nodes here may use up to {needed_bytes >> 20} MiB of memory, but have only"
            f" {self.memory_bytes >> 20} MiB ({self.memory_limit}): lower `client_memory_bytes`"
            + (" or `cache_bytes`" if cache_bytes > limits.MIN_CACHE_BYTES else "")
        )

    def __str__(self) -> str:
        return (
            f"{self.cpus} CPUs ({self.cpus_limit}) and {self.memory_bytes >> 20} MiB of memory"
            f" ({self.memory_limit})"
        )


def node_bytes(client_memory_bytes: int, cache_bytes: int = 0) -> int:
    """Return how much memory a node takes under high load, by default with the smallest caches."""
    more_cache_bytes = max(0, cache_bytes - limits.MIN_CACHE_BYTES)
    return limits.NODE_BYTES + max(0, client_memory_bytes) + more_cache_bytes


def with_shares(options: NodeOptions) -> NodeOptions:
    """Return the settings of the only node here, with its shares of the memory and the CPUs."""
    room = measure()
    shares = room.shares(1, options.client_memory_bytes)
    unset: dict[str, Any] = {name: it for name, it in shares.items() if not getattr(options, name)}
    return replace(options, **unset, io_thread=room.io_thread(1, options.io_thread))


def wanted_io_thread(given: str) -> str:
    """Return `io_thread`, or for `auto` the value of its environment variable, if that is set."""
    if given in ("", "auto"):
        given = environment.text("io_thread") or "auto"
        named = {"io_thread": environment.variable("io_thread")}
        node_settings.check(NodeOptions("", io_thread=given), named)
    return given


def measure(machine: Path = cgroups.MACHINE) -> Capacity:
    """Return the CPU and memory limits of this process; the kernel's files are below `machine`."""
    allowed = len(os.sched_getaffinity(0))
    cpus, cpus_limit = min([(float(allowed), "CPU affinity"), *_quotas(machine)])
    memory_bytes, memory_limit = min([*_memory(machine)], default=(limits.COUNT_LIMIT, "unknown"))
    return Capacity(max(1, int(cpus)), cpus_limit, memory_bytes, memory_limit)


def _quotas(machine: Path) -> Iterator[tuple[float, str]]:
    """Yield the CPU quota of each cgroup, in CPUs."""
    for group in cgroups.groups("cpu", machine):
        words = [
            *(word for line in cgroups.lines(group / "cpu.max") for word in line.split()),
            *cgroups.lines(group / "cpu.cfs_quota_us"),
            *cgroups.lines(group / "cpu.cfs_period_us"),
        ]
        with suppress(ValueError):  # no files, or "max"
            quota_us, period_us = map(int, words)
            if quota_us > 0 and period_us > 0:
                yield quota_us / period_us, f"the quota of {group}"


def _memory(machine: Path) -> Iterator[tuple[int, str]]:
    """Yield the machine's total memory, and the memory limit of each cgroup."""
    for line in cgroups.lines(machine / "proc/meminfo"):
        if line.startswith("MemTotal:"):
            yield int(line.split()[1]) * limits.KIB, "the machine's total"
    for group in cgroups.groups("memory", machine):
        for file in ("memory.max", "memory.high", "memory.limit_in_bytes"):
            for line in cgroups.lines(group / file):
                if line.isdecimal():  # not "max"
                    yield int(line), str(group / file)
