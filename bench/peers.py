"""`make bench-peers`: eraft against Redis, Valkey, KeyDB, Kvrocks and etcd.

Each has three members on this machine, or two replicas, and keeps its data on disk. Redis, Valkey,
KeyDB and Kvrocks sync every write on the primary and replicate afterwards; etcd has eraft's
guarantee. Missing programs are named and skipped. The rounds and the measurements are those of
`make bench-redis`: first the mixed loads, then only SETs and only GETs on 10,000 keys. Kvrocks and
etcd get the mixed loads that share a million keys, etcd only those without pipelines.
`python -m bench.mix_report FILE.json` prints their saved results as Markdown, and draws them.
"""

from __future__ import annotations

import argparse
import re
import shutil
import sys
from collections.abc import Sequence
from typing import NamedTuple

from bench import mix_client, mix_rounds, mixes
from bench.clients import KEYS, VALUE_BYTES, Point, SetAndWait, output
from bench.comparison import (
    DATA,
    POINTS,
    QUICK_RUN_S,
    RUN_S,
    Comparison,
    exit_code,
    running,
    save,
    tables,
)
from bench.eraft_tls import EraftWithTls
from bench.etcd import Etcd
from bench.kvrocks import Kvrocks
from bench.mix_rounds import MixRounds
from bench.mixes import Setup
from bench.programs import say
from bench.systems import Eraft, Redis, Store
from eraft.cli.arguments import positive
from eraft.tools.terminal.layout import columns


class Peer(NamedTuple):
    """A store, and its program."""

    system: Store
    program: str
    how: str
    """How to install the program."""

    @property
    def installed(self) -> bool:
        return shutil.which(self.program) is not None

    def version(self) -> str:
        found = re.search(r"\d+\.\d+\.\d+", output([self.program, "--version"]))
        return f"{self.program} {found[0] if found else 'of unknown version'}"


def peers(tls: bool = False) -> list[Peer]:
    """Return all stores that can be compared with eraft."""
    redis = "Debian's redis-server, or conda-forge's"
    return [
        Peer(Redis("wait", "Redis+WAIT", 2, SetAndWait()), "redis-server", redis),
        Peer(Redis("redis", "Redis+2", 2, tls=tls), "redis-server", redis),
        Peer(
            Redis("valkey", "Valkey+2", 2, server="valkey-server", tls=tls),
            "valkey-server",
            "conda-forge's valkey-server, or Debian's as of version 13",
        ),
        Peer(
            Redis("keydb", "KeyDB+2", 2, server="keydb-server", tls=tls),
            "keydb-server",
            "its makers' packages or source: github.com/Snapchat/KeyDB",
        ),
        Peer(Kvrocks(tls), "kvrocks", "conda-forge's kvrocks"),
        Peer(Etcd(tls), "etcd", "its makers' releases: github.com/etcd-io/etcd"),
    ]


def stores(setup: Setup) -> list[Store]:
    """Return eraft, and the installed systems that can serve mixed loads."""
    kind = EraftWithTls if setup.tls else Eraft
    others = [it.system for it in peers(setup.tls) if it.installed and it.system.name != "wait"]
    return [kind("eraft", "eraft", "cython", groups=setup.groups), *others]


def report(comparison: Comparison) -> list[str]:
    """Return the throughput of eraft, and that of the others as a multiple, then all results."""

    def cell(name: str, point: Point) -> str:
        if name == "eraft":
            return f"{comparison.ops_per_s(name, point):,.0f}/s"
        ratio = comparison.ratio(name, "eraft", point)
        return "-" if ratio is None else f"x{ratio:.2f}"

    points = comparison.points
    rows = [
        (system.title, *(cell(system.name, point) for point in points))
        for system in comparison.systems
    ]
    return [*columns(("", *map(str, points)), rows), "", *tables(comparison)]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.peers",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rounds", type=positive, default=3, help="default 3")
    parser.add_argument("--quick", action="store_true", help="short runs")
    parser.add_argument("--dir", help="where all systems keep their data (default build/)")
    parser.add_argument(
        "--only",
        type=mixes.chosen,
        metavar="WORD,...",
        help=f"only mixed loads: {', '.join(mixes.WORDS)}",
    )
    mix_rounds.add_arguments(parser)
    parser.add_argument("--json", metavar="FILE", help="save the results of the mixed loads")
    args = parser.parse_args(argv)
    return exit_code(lambda: compare(args))


def compare(args: argparse.Namespace) -> None:
    systems: list[Store] = [Eraft("eraft", "eraft", "cython")]
    for peer in peers():
        if peer.installed:
            systems.append(peer.system)
        else:
            say(f"{peer.system.title} is left out: no {peer.program} ({peer.how})")
    mixing = MixRounds(args, args.rounds, stores)
    versions = dict.fromkeys(peer.version() for peer in peers() if peer.installed)
    mixing.results.notes.append(f"Compared with: {', '.join(versions) or 'nothing'}.")
    if any(isinstance(it, Kvrocks) for it in systems):
        mixing.results.notes.append("With TLS, Kvrocks still replicates without it.")
    mixing.measure(args.only or mixes.MIXES, lambda: save(args.json, {"mixed": mixing.results}))
    if not args.only:
        compare_points(args, systems)
    mixing.check()


def compare_points(args: argparse.Namespace, systems: list[Store]) -> None:
    comparison = Comparison([*systems], POINTS, QUICK_RUN_S if args.quick else RUN_S)
    with running(systems, args.dir) as machine:
        for system in systems:
            if isinstance(system, Etcd):  # `prepare` writes the keys in pipelines
                mix_client.fill(system, Setup(keys=KEYS, value_bytes=VALUE_BYTES))
        comparison.prepare()
        for number in range(args.rounds):
            comparison.round(number + 1, args.rounds)
    print(f"median of {args.rounds} rounds; {DATA}; {machine}\n")
    print("\n".join(report(comparison)))


if __name__ == "__main__":
    sys.exit(main())
