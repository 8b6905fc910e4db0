"""`make bench-peers`: eraft against Redis, Valkey, KeyDB, Kvrocks and etcd.

Each has three members on this machine, or two replicas, and keeps its data on disk. Redis, Valkey,
KeyDB and Kvrocks sync every write on the primary and replicate afterwards; etcd has eraft's
guarantee. Missing programs are named and skipped. The rounds and the measurements are those of
`make bench-redis`: first mixed loads on a million keys, for the stores that speak Redis's protocol,
then only SETs and only GETs on 10,000 keys.
"""

from __future__ import annotations

import argparse
import shutil
import sys
from collections.abc import Sequence
from typing import NamedTuple

from bench import mix_rounds, mixes
from bench.clients import Point, SetAndWait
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
from bench.etcd import Etcd
from bench.kvrocks import Kvrocks
from bench.mix_rounds import MixRounds
from bench.mixes import Mix, Setup
from bench.programs import say
from bench.systems import Eraft, Redis, Store, System
from eraft.cli.arguments import positive
from eraft.cli.status.status_report import columns

MIXES = [mix for mix in mixes.MIXES if mix.setup == Setup()]
"""The mixed loads that share a million keys. They need nothing but SET and GET."""


class Peer(NamedTuple):
    """A store, and the programs that it needs."""

    system: System
    programs: tuple[str, ...]
    how: str
    """How to install the programs."""


def peers() -> list[Peer]:
    """Return all stores that can be compared with eraft."""
    redis = "Debian's redis-server, or conda-forge's"
    return [
        Peer(
            Etcd(),
            ("etcd", "benchmark"),
            "Debian's etcd-server; and etcd's own load, in a checkout of etcd: "
            "go build ./tools/benchmark",
        ),
        Peer(Redis("wait", "Redis+WAIT", 2, SetAndWait()), ("redis-server",), redis),
        Peer(Redis("redis", "Redis+2", 2), ("redis-server",), redis),
        Peer(
            Redis("valkey", "Valkey+2", 2, server="valkey-server"),
            ("valkey-server",),
            "conda-forge's valkey-server, or Debian's as of version 13",
        ),
        Peer(
            Redis("keydb", "KeyDB+2", 2, server="keydb-server"),
            ("keydb-server",),
            "its makers' packages or source: github.com/Snapchat/KeyDB",
        ),
        Peer(Kvrocks(), ("kvrocks",), "conda-forge's kvrocks"),
    ]


def missing(peer: Peer) -> list[str]:
    """Return the programs that are not installed."""
    return [name for name in peer.programs if shutil.which(name) is None]


def stores(setup: Setup) -> list[Store]:
    """Return the installed systems that can serve mixed loads, and eraft."""
    installed = [peer.system for peer in peers() if not missing(peer)]
    found = [it for it in installed if isinstance(it, Redis) and it.name != "wait"]
    return [*found, Eraft("eraft", "eraft", "cython", groups=setup.groups)]


def chosen(text: str) -> list[Mix]:
    """Return the mixed loads that --only names."""
    if found := [mix for mix in mixes.chosen(text) if mix in MIXES]:
        return found
    raise argparse.ArgumentTypeError(f"only `make bench-redis` has {text}")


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
        type=chosen,
        metavar="WORD,...",
        help=f"only mixed loads: {mixes.ALL}, ycsb, {', '.join(mix.name for mix in MIXES)}",
    )
    mix_rounds.add_arguments(parser)
    parser.add_argument("--json", metavar="FILE", help="save the results of the mixed loads")
    args = parser.parse_args(argv)
    return exit_code(lambda: compare(args))


def compare(args: argparse.Namespace) -> None:
    systems: list[System] = [Eraft("eraft", "eraft", "cython")]
    for peer in peers():
        if lacking := missing(peer):
            say(f"{peer.system.title} is left out: no {', '.join(lacking)} ({peer.how})")
        else:
            systems.append(peer.system)
    mixing = MixRounds(args, args.rounds, stores)
    mixing.measure(args.only or MIXES, lambda: save(args.json, {"mixed": mixing.results}))
    if not args.only:
        compare_points(args, systems)
    mixing.check()


def compare_points(args: argparse.Namespace, systems: list[System]) -> None:
    comparison = Comparison(systems, POINTS, QUICK_RUN_S if args.quick else RUN_S)
    with running(systems, args.dir) as machine:
        comparison.prepare()
        for number in range(args.rounds):
            comparison.round(number + 1, args.rounds)
    print(f"median of {args.rounds} rounds; {DATA}; {machine}\n")
    print("\n".join(report(comparison)))


if __name__ == "__main__":
    sys.exit(main())
