"""`python -m bench.watching`: the share of a leader's CPU time that watching its queues takes.

Three nodes have a million keys and some queues of Celery, which get pipelined pushes. Two runs
differ by more than that share, so the nodes time their samples and their filters of rows
themselves. The counter of arrivals is timed apart, on a state machine without a node.
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from array import array
from collections import Counter
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

from redis import Redis

from bench.pipelines import send, windows
from bench.programs import BUILD
from bench.scale import SET, ScaledSystem
from bench.systems import stop, wait_until
from eraft._impl import row_codec
from eraft.cli.arguments import positive
from eraft.node.monitoring.queues.queue_sampler import QueueSampler
from eraft.storage.replica_rows import ReplicaRows
from eraft.tools.bench.measuring import cpu_s
from tests.shardkv.group import Group

JOB = b"j" * 100
PUSH = b"*3\r\n$5\r\nLPUSH\r\n$4\r\nq%03d\r\n$100\r\n" + JOB + b"\r\n"
PARTS = ("samples", "filters")


def instrument() -> None:
    """Let the node of this process count the CPU time of each part, which INFO then shows."""
    used_ns, sample, note = Counter[str](), QueueSampler._sample, ReplicaRows._note

    def timed(part: str, function: Callable[..., Any], *args: Any) -> None:
        began_ns = time.thread_time_ns()
        try:
            function(*args)
        finally:
            used_ns[part] += time.thread_time_ns() - began_ns

    def timed_sample(sampler: QueueSampler) -> Generator[None, None, float]:
        steps = sample(sampler)
        try:
            while True:
                yield timed("samples", next, steps)
        except StopIteration as end:
            for part in PARTS:
                sampler._node.counters[f"watching_{part}"] = used_ns[part]
            return end.value

    QueueSampler._sample = timed_sample
    ReplicaRows._note = lambda *args: timed("filters", note, *args)


def counter_ns() -> float:
    """Return how much longer a push takes if its key is watched."""
    group, pushes, best_ns = Group(), [[b"LPUSH", b"q", JOB]] * 200, [10**12] * 2
    group.configure()
    for is_watched in (False, True) * 1000:
        group.entry([b"DEL", b"q"])
        group.rows.arrivals.clear()
        if is_watched:
            group.rows.arrivals[row_codec.data_key(group.rows.data_prefix, b"q")] = array("q", [0])
        began_ns = time.thread_time_ns()
        group.entry(*pushes)
        best_ns[is_watched] = min(best_ns[is_watched], time.thread_time_ns() - began_ns)
    return (best_ns[True] - best_ns[False]) / len(pushes)


def measure(system: ScaledSystem, keys: int, queues: int, pushes: int) -> dict[str, float]:
    """Return the leader's nanoseconds for a push: in all, and in each part."""
    system.send(SET, range(keys))
    target = system.target()
    with Redis(port=target.port) as client:
        client.sadd("_kombu.binding.q", *(b"\6\26\6\26q%03d" % it for it in range(queues)))

        def counters() -> dict[str, float]:
            info = client.info("everything")
            return {it: sum(info[n] for n in info if n.endswith(f"watching_{it}")) for it in PARTS}

        def used_ns() -> dict[str, float]:
            last = counters()
            wait_until(lambda: counters() != last, 60, lambda: "the next sample")
            return counters() | {"all": cpu_s([target.pid]) * 1e9}

        wait_until(lambda: system.ask("STATUS", "USAGE")["job_queues"], 60, lambda: "the queues")
        before = used_ns()
        send(target.port, windows(PUSH, [it % queues for it in range(pushes)]), b":")
        return {part: (it - before[part]) / pushes for part, it in used_ns().items()}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.watching", description=__doc__)
    for name, default in (("keys", 1_000_000), ("queues", 8), ("pushes", 3_000_000)):
        parser.add_argument(f"--{name}", type=positive, default=default, help=f"default {default}")
    args, system = parser.parse_args(), ScaledSystem("eraft")
    BUILD.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-watching-", dir=BUILD) as directory:
        Path(directory, "sitecustomize.py").write_text(
            "import bench.watching as it; it.instrument()"
        )
        os.environ["PYTHONPATH"] = f"{directory}:{Path(__file__).parents[1]}"
        try:
            system.start(Path(directory))
            found = measure(system, args.keys, args.queues, args.pushes)
        finally:
            stop(system)
    for part, cost_ns in ({"counter": counter_ns()} | found).items():
        print(f"{part:8} {cost_ns:6.0f} ns a push  {cost_ns / found['all']:7.2%}")


if __name__ == "__main__":
    main()
