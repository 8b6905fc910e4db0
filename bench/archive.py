"""`python -m bench.archive`: what an archiver costs the leader, and how much memory it takes.

Three nodes serve one group. In each round, the same jobs go through a list without an archiver,
with one, and with one whose store hangs. Then an archiver takes a base of some keys, and another
one of ten times as many.
"""

from __future__ import annotations

import argparse
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from random import Random
from statistics import median

from bench.pipelines import ANY, send, windows
from bench.programs import BUILD, python_build, say
from bench.scale import GROWTH, SET, WAIT_S, ScaledSystem
from bench.systems import stop, wait_until
from eraft.cli import main as cli
from eraft.cli.arguments import positive
from eraft.errors import EraftError
from eraft.limits import MIB
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.stores import open_store
from eraft.tools.archive.stores.directory import DirectoryStore
from eraft.tools.archive.stores.listing import Listing
from eraft.tools.bench.measuring import cpu_s
from eraft.tools.terminal.layout import columns
from eraft.tools.times import now_ms

JOBS = 100_000
PIPELINE = 8
JOB = b"*3\r\n$5\r\nLPUSH\r\n$4\r\njobs\r\n$1024\r\n%b\r\n*2\r\n$4\r\nRPOP\r\n$4\r\njobs\r\n"
CASES = ("no archiver", "archiver", "hung store")
HANG = "hang"
"""While this file is in the archive, its store takes nothing."""


def archive_with_hangs(argv: Sequence[str]) -> int:
    """Run the command line, on a store that can be made to hang."""
    create = DirectoryStore.create

    def create_unless_hung(store: DirectoryStore, name: str, data: bytes) -> bool:
        if Path(store.url, HANG).exists():
            threading.Event().wait()
        return create(store, name, data)

    DirectoryStore.create = create_unless_hung
    return cli.main(argv)


@contextmanager
def archiver(system: ScaledSystem, directory: Path, *, hangs: bool = False) -> Iterator[int]:
    """Yield the process id of an archiver that has stored its first base."""
    url = Path(tempfile.mkdtemp(dir=directory))
    program = "import sys, bench.archive as it; sys.exit(it.archive_with_hangs(sys.argv[1:]))"
    words = ["archive", "run", url, "--spool", directory, "--node", system.node(1).admin]
    process = subprocess.Popen([sys.executable, "-c", program, *words], stderr=subprocess.DEVNULL)
    store, began_ms = open_store(str(url)), now_ms()

    def is_ready() -> bool:
        if process.poll() is not None:
            raise EraftError(f"the archiver has ended with status {process.returncode}")
        return bool(Listing(store).first) and Archive(store).newest.archived_ms > began_ms

    try:
        wait_until(is_ready, WAIT_S, lambda: "the first base")
        if hangs:
            (url / HANG).touch()
        yield process.pid
    finally:
        process.kill()
        process.wait()
        shutil.rmtree(url)


def peak_mib(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def run_jobs(system: ScaledSystem, archiver_pid: int | None, jobs: int) -> tuple[float, ...]:
    """Return the CPU time of the leader, all nodes and the archiver for a job, and its memory."""
    rng, target = Random(1), system.target()
    bodies = [rng.randbytes(512).hex().encode() for _ in range(jobs)]
    measured = ([target.pid], system.pids(), [archiver_pid] if archiver_pid else [])
    system.rest()
    before_s = [*map(cpu_s, measured)]
    send(target.port, ((data, 2 * count) for data, count in windows(JOB, bodies, PIPELINE)), ANY)
    system.rest()
    costs_us = [(cpu_s(it) - was) / jobs * 1e6 for it, was in zip(measured, before_s, strict=True)]
    return *costs_us, peak_mib(archiver_pid) if archiver_pid else 0.0


def measure_costs(system: ScaledSystem, directory: Path, rounds: int, jobs: int) -> list[str]:
    found: dict[str, list[tuple[float, ...]]] = {case: [] for case in CASES}
    for number in range(rounds):
        for case in (*CASES[number % 3 :], *CASES[: number % 3]):
            running = archiver(system, directory, hangs=case == CASES[2])
            with nullcontext() if case == CASES[0] else running as pid:
                found[case].append(run_jobs(system, pid, jobs))
    rows = []
    for case, results in found.items():
        ratio = median(it[0] / plain[0] for it, plain in zip(results, found[CASES[0]], strict=True))
        figures = (f"{median(column):.1f}" for column in zip(*results, strict=True))
        rows.append((case, f"{ratio:.3f}", *figures))
    return columns(("", "leader, x", "leader us", "nodes us", "archiver us", "its MiB"), rows)


def measure_memory(system: ScaledSystem, directory: Path, keys: int) -> list[str]:
    rows, stored = [], 0
    for count in (keys, GROWTH * keys):
        system.send(SET, range(stored, stored := count))
        with archiver(system, directory) as pid:
            (url,) = directory.glob("tmp*")
            base = Archive(open_store(str(url))).newest.tracks[0].base
            rows.append((f"{count:,}", f"{base.size_bytes / MIB:.0f}", f"{peak_mib(pid):.0f}"))
    return columns(("keys", "base, MiB", "archiver's peak, MiB"), rows)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.archive", description=__doc__)
    parser.add_argument("--rounds", type=positive, default=6, help="default 6")
    parser.add_argument("--jobs", type=positive, default=JOBS, help=f"in a round (default {JOBS})")
    parser.add_argument("--keys", type=positive, default=300_000, help="default 300000")
    args = parser.parse_args(argv)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(python_build(), flush=True)
    BUILD.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="bench-archive-", dir=BUILD))
    system = ScaledSystem("eraft")
    try:
        system.start(directory)
        print(*measure_costs(system, directory, args.rounds, args.jobs), sep="\n", flush=True)
        print(*measure_memory(system, directory, args.keys), sep="\n")
    except (EraftError, OSError, KeyboardInterrupt) as error:
        say(f"bench: {error or 'interrupted'}")
        return 1
    finally:
        stop(system)
        shutil.rmtree(directory, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
