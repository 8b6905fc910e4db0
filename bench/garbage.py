"""`python -m bench.garbage`: how fast deleted keys free the disk, and what clients notice.

Nine tenths of a node's data are deleted. Clients read and write a few other keys at a fixed rate,
for the same time before and after that. Their latencies count from the planned moments, so a stall
weighs with all the requests that it holds up.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from bench import mix_client
from bench.clients import output
from bench.comparison import exit_code
from bench.mix_client import Run
from bench.mixes import FEW_KEYS, SETS, Mix, Setup, ratio
from bench.systems import Eraft, alone
from eraft import limits
from eraft.cli.arguments import positive
from eraft.tools.terminal.layout import columns

KEPT = Mix("kept", "", SETS, Setup(1, 60_000, 1000), prefix="kept:")
DELETED = replace(KEPT, setup=replace(KEPT.setup, keys=540_000), prefix="deleted:")
LOAD = Mix("load", "", ratio(1, 1), Setup(1, FEW_KEYS), clients=16, rate=1000)
WARM_UP_S = 0.5
POLL_S = 1.0


class Compacting(Eraft):
    """A cluster whose disk space is watched."""

    def compact(self) -> None:
        """Do now what the disk has left to do after a bulk load."""
        for node in self._nodes():
            output([self._python, "-P", "-m", "eraft", "compact", "--node", node["admin"]])
        os.sync()

    def stored_mib(self) -> float:
        """Return the size of the state store's files, on the node that has most."""
        return float(max(node["stats"]["files_bytes"] for node in self._nodes()) / limits.MIB)


class OneNode(Compacting):
    """A cluster of one node. Three would share the one disk, and all compact at once."""

    def start(self, directory: Path) -> None:
        self._directory = directory / self.name
        self._run("start", "--nodes", "1", "--groups", "1", "--replicas", "1", "--mode", "cluster")
        self._check_build()


def watch(node: OneNode, seconds: float) -> tuple[Run, list[tuple[float, float]]]:
    """Run the load; return it, and the stored size at moments of the run."""
    sizes, began_s = [], time.monotonic()
    with ThreadPoolExecutor(1) as threads:
        load = threads.submit(mix_client.run, node, LOAD, seconds, WARM_UP_S)
        while not load.done():
            sizes.append((time.monotonic() - began_s, node.stored_mib()))
            time.sleep(POLL_S)
        return load.result(), sizes


def measure(node: OneNode, seconds: float) -> list[str]:
    """Return the table of the two runs, and a sentence on the disk."""
    for mix in (DELETED, KEPT, LOAD):
        mix_client.each_key(node, replace(mix, requests=SETS))
    node.compact()
    before, sizes = watch(node, seconds)
    full_mib = sizes[-1][1]
    mix_client.each_key(node, replace(DELETED, requests=("1 DEL KEY",)))
    after, sizes = watch(node, seconds)
    rows = []
    for name, run in (("before", before), ("after", after)):
        figures = run.p50_ms, run.p99_ms, run.p999_ms, run.p99_ms / before.p99_ms
        rows.append((name, *(f"{it:.2f}" for it in figures)))
    freed_s = [at_s for at_s, size_mib in sizes if size_mib <= full_mib / 5]
    when = f"after {freed_s[0]:.0f} s" if freed_s else "never"
    return [
        *columns((f"{seconds:g} s", "p50 ms", "p99 ms", "p99.9 ms", "p99 x before"), rows),
        f"{sizes[-1][1]:.0f} of {full_mib:.0f} MiB are left; four fifths were free {when}.",
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.garbage", description=__doc__)
    parser.add_argument("--seconds", type=positive, default=120, help="of each run (default 120)")
    parser.add_argument("--checkout", type=Path, metavar="DIR", help="another one, which is built")
    args = parser.parse_args(arguments)

    def work() -> None:
        with alone(OneNode, args.checkout) as node:
            print("\n".join(measure(node, args.seconds)))

    return exit_code(work)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
