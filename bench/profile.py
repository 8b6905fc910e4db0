"""`make profile`: the CPU time of a command, by node and by part of the code.

Three nodes serve the loads of `make bench-redis`. Each load runs twice. The first run measures how
much CPU time each thread takes for a command. In the second one py-spy samples the stacks of
the nodes' event loops, and their time is divided as these show. The samples are kept in files that
viewers of flame graphs read, for example speedscope.
"""

from __future__ import annotations

import argparse
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean

from bench.clients import KEYS, Point
from bench.loads import attempt, load
from bench.programs import BUILD, python_build, say
from bench.redis import chosen
from bench.systems import Eraft
from eraft.cli.arguments import positive
from eraft.errors import ConfigError, EraftError
from eraft.tools.bench.measuring import stat_cpu_s
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns

SAMPLES_PER_S = 100
"""py-spy halts the node for each sample."""
REQUESTS = 20_000
EVENT_LOOP = "event loop"

_WAITS = re.compile(r"epoll_p?wait|_queue_SimpleQueue_get|sem_wait")
_TRANSFER = re.compile(r"(write|writev|sendmsg|send|read|recv|recvfrom) \(libc")
_PART = re.compile(r"\((eraft/(?:_core/[\w/]+|node/\w+(?=/)|\w+)|rocksdict)")
_UVLOOP = re.compile(r"\((loop|linux|core|stream|timer|loop-watcher)\.[cx]")

Times = dict[str, float]
"""CPU time by part of the code, or by kind of thread."""


def part_of(stack: str) -> str:
    """Return which part of a node was at work, "" if the thread waited.

    It is the innermost one on the stack: it has called the C functions further in. Only system
    calls that send and receive count as parts of their own.
    """
    frames = stack.split(";")
    if any(_WAITS.match(frame) for frame in frames):
        return ""
    if _TRANSFER.match(frames[-1]) and ("uv__" in stack or "UVStream" in stack):
        if "PeerLink.send" in stack:
            return "system calls: send to nodes"
        return "system calls: " + ("send to clients" if "Connection.flush" in stack else "receive")
    for frame in reversed(frames):
        found = _PART.search(frame)
        if found:
            return "RocksDB" if found[1] == "rocksdict" else found[1]
        if _UVLOOP.search(frame):
            return "uvloop"
    return "Python"


def shares(lines: Iterable[str]) -> Times:
    """Return which share of the samples shows which part at work; a line is a stack and a count."""
    samples: Counter[str] = Counter()
    for line in lines:
        stack, _, count = line.rpartition(" ")
        samples[part_of(stack)] += int(count)
    del samples[""]
    return {part: count / samples.total() for part, count in samples.items()}


def threads_s(pid: int) -> Times:
    """Return how much CPU time a node has used so far, by kind of thread."""
    used: Times = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        stat = (task / "stat").read_text()
        name = stat.partition("(")[2]
        kind = "other threads"
        if int(task.name) == pid:
            kind = EVENT_LOOP
        elif name.startswith("rocksdb"):
            kind = "RocksDB's threads"
        elif name.startswith("eraft-log)"):
            kind = "log writer"
        used[kind] = used.get(kind, 0.0) + stat_cpu_s(stat)
    return used


class Profiler:
    """Loads a cluster, and measures its nodes meanwhile."""

    def __init__(self, system: Eraft, directory: Path, run_s: int) -> None:
        self._system = system
        self._directory = directory
        self._run_s = run_s

    def measure(self, point: Point) -> list[Times]:
        """Return the microseconds for a command, by part: of the leader, and of the other nodes."""
        return attempt(str(point), lambda: self._measure(point), [])

    def _measure(self, point: Point) -> list[Times]:
        system, pids = self._system, self._system.pids()
        rate = load(system, point, REQUESTS).ops_per_s
        requests = max(REQUESTS, int(rate * self._run_s))
        before = [threads_s(pid) for pid in pids]
        load(system, point, requests)
        after = [threads_s(pid) for pid in pids]
        files = self._sample(point, 2 * requests)
        nodes = []
        for pid, old, new in zip(pids, before, after, strict=True):
            times = {kind: (new[kind] - old.get(kind, 0.0)) / requests * 1e6 for kind in new}
            loop_us = times.pop(EVENT_LOOP)
            divided = shares(files[pid].read_text().splitlines())
            nodes.append(times | {part: share * loop_us for part, share in divided.items()})
        leader = nodes.pop(self._system.target().leadership[0] - 1)
        parts = {part for node in nodes for part in node}
        return [leader, {part: mean(it.get(part, 0.0) for it in nodes) for part in parts}]

    def _sample(self, point: Point, requests: int) -> dict[int, Path]:
        """Sample the stacks of all nodes under load; return the files by process id."""
        files = {
            pid: self._directory / f"{point}-node{number}.txt"
            for number, pid in enumerate(self._system.pids(), 1)
        }
        with ThreadPoolExecutor(1) as executor:
            loaded = executor.submit(load, self._system, point, requests)
            command = [str(Path(sys.executable).with_name("py-spy")), "record", "--native"]
            command += ["--format", "raw", "--rate", str(SAMPLES_PER_S)]
            command += ["--duration", str(self._run_s)]
            samplers = [
                subprocess.Popen(
                    [*command, "--pid", str(pid), "--output", str(path)],
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.PIPE,
                )
                for pid, path in files.items()
            ]
            for sampler in samplers:
                complaint = sampler.communicate()[1].decode().strip()
                if sampler.returncode:
                    raise CommandFailed(f"py-spy: {complaint}")
            loaded.result()
        return files


def report(point: Point, nodes: Sequence[Times]) -> list[str]:
    """Return the table of one load, the most expensive parts of the leader first."""
    totals = [sum(times.values()) for times in nodes]
    parts = sorted({part for times in nodes for part in times})
    parts.sort(key=lambda part: -sum(times.get(part, 0.0) for times in nodes))
    rows = [(part, *(f"{times.get(part, 0.0):.1f}" for times in nodes)) for part in parts]
    rows.append(("all", *(f"{total:.1f}" for total in totals)))
    return columns((f"{point}, us for a command", "leader", "each other node"), rows)


def parse(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.profile",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--run-s", type=positive, default=4, help="length of a run (default 4)")
    parser.add_argument(
        "--only",
        type=chosen,
        default=chosen("64,64xP16"),
        metavar="WORD,...",
        help="the loads, as for bench.redis (default 64,64xP16)",
    )
    args = parser.parse_args(argv)
    if not args.only.points:
        parser.error("only SET and GET can be profiled")
    return args


def main(argv: Sequence[str] | None = None) -> int:
    args = parse(argv)
    # SIGTERM has to stop the nodes too, as Ctrl-C does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(python_build(), flush=True)
    kept = BUILD / "profile"
    kept.mkdir(parents=True, exist_ok=True)
    data = Path(tempfile.mkdtemp(prefix="profile-", dir=BUILD))
    system = Eraft("eraft", "eraft", "cython")
    try:
        system.start(data)
        load(system, Point("SET", 64, 16), 8 * KEYS)
        profiler = Profiler(system, kept, args.run_s)
        for point in args.only.points:
            print("\n".join(report(point, profiler.measure(point))), end="\n\n", flush=True)
        print(f"the stacks are in {kept}")
    except (EraftError, OSError) as error:
        say(f"profile: {error}")
        return 2 if isinstance(error, ConfigError) else 1
    except KeyboardInterrupt:
        say("profile: interrupted")
        return 1
    finally:
        system.stop()
        shutil.rmtree(data, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
