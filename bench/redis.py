"""`make bench-redis`: eraft against Redis and against the floor, on this machine and disk.

The mixed loads (`--only mixed`, about 20 minutes, or 10 with `--short`) compare eraft with Redis+2:
reads and writes on a million keys, pipelines, TLS, scripts, large values and a fixed rate.
`python -m bench.mix_report FILE.json` prints their saved results as Markdown, and draws them.

`--only steady` (a minute for each of four loads, each system and each round) has jobs and values of
real sizes in standalone mode, with their latencies. Beside Redis+2 there is `defaults`, one Redis
with its default settings. `steady-jobs` and so on are single loads.

`--only queues` (about 5 minutes with 5 rounds, and 2 more for each further system) has the job
queues in standalone mode, at the leader and at another node. They are compared with Redis+2, and
with Valkey and Kvrocks if these are installed and --only names no system. `queue-list` and so on
are single loads. `bullmq`, `celery` and `rq` add these libraries, which npm and pip install.
`celery-16` has 16 workers, each with a producer. `--redisraft FILE` adds three nodes of RedisRaft.
`python -m bench.delayed` runs any of this with the delays of a real network and a real disk.

`--only library-commands` records what Celery, RQ, Sidekiq, BullMQ, Django and a rate limiter send
to Redis, and lists the cost of each such command. `--only cliffs` (about 5 minutes) does that for
all forms that follow from the command table. `--commands` chooses some.

Then come only SETs and only GETs, on 10,000 keys.
These systems run at the same time, and are loaded in turn:

- Redis, which syncs every write;
- Redis+2, the same with two asynchronous replicas;
- Redis+WAIT, where each client also waits until one replica has received its write. That is the
  nearest that Redis has to eraft's guarantee. A pipeline has one WAIT at its end;
- eraft with three nodes and one group that owns every bucket;
- eraft pure, the same in pure Python;
- the floor, `bench/native/floor.c`: three processes that exchange the same messages as eraft's and
  do nothing else. It shows how fast eraft could become on this machine.

Every measurement is the median of the rounds. Every ratio is the median of the ratios within a
round, because the machine may change between rounds.

Then eraft, Redis and Redis+2 run many other commands, with pipelines. These
runs are short: `--only eraft,redis,commands --rounds 9` tells more about them.

`--only types` has the goals for hashes, lists, sets, sorted sets and streams. Its parts are:

- `small`: those of the other commands that work on small collections;
- `list` and `zset`: commands on a million elements, and the disk space after a DEL;
- `memory`: a node's memory with a list of one million elements, and of four;
- `blocked`: the time from a push to the reply of a blocked pop;
- `bullmq`, as above.

`--only standalone` has the goals for standalone mode. Its parts are:

- `leader` and `relayed`: SET, GET and mixed pipelines at the leader and at another node, beside
  cluster mode;
- `failover`: how much longer than the election a reply takes when the leader is killed;
- `pubsub`: the CPU time of a PUBLISH to one subscriber, and to 1,000;
- `celery` and `rq`, as above.

With `--against DIR` the eraft that was built in an older checkout gets the job queues, the steady
and mixed loads and the commands too, to see whether eraft has become slower.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping, Sequence
from dataclasses import fields
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench import (
    cliffs,
    commands,
    forms,
    library_commands,
    mix_report,
    mix_rounds,
    mixes,
    part_rounds,
    queue_rounds,
    steady,
)
from bench.clients import KEYS, VALUE_BYTES, Point
from bench.commands import Cost, Costs, number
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
from bench.loads import Measurement
from bench.mix_rounds import MixRounds
from bench.mixes import Mix, Setup
from bench.queue_rounds import QueueRounds
from bench.redisraft import REDISRAFT, RedisRaft
from bench.standalone import Standalone
from bench.systems import DEFAULTS, OLDER, DefaultRedis, Eraft, Redis, Store, all_systems, built
from eraft.cli.arguments import positive
from eraft.errors import ConfigError
from eraft.tools.bench import chart
from eraft.tools.bench.chart import Panel
from eraft.tools.terminal.layout import columns

BASES = {"SET": "replicas", "GET": "redis"}
"""The Redis with which eraft is compared: for writes one that has replicas too."""
CPU_GROWTH = 1.05
"""The maximum CPU time per operation for eraft, as a multiple of the older tree's."""


def report(comparison: Comparison, costs: Costs) -> list[str]:
    """Return the measurements as tables."""
    lines = [*report_of_points(comparison), ""] if comparison.points else []
    if costs.points:
        lines += ["CPU us of all nodes for a command at 64xP16, as a multiple of a SET or GET"]
        lines += [*commands.report(costs), ""]
    if repeated := comparison.repeated + costs.repeated:
        lines += ["invalid runs, which were repeated:", *repeated]
    return lines


def report_of_points(comparison: Comparison) -> list[str]:
    names = comparison.measurements
    lines = []
    if "eraft" in names:
        lines += ["throughput of eraft as a multiple of the others'"]
        lines += columns(RATIO_TITLES, [ratios(comparison, point) for point in comparison.points])
        lines += [""]
    lines += tables(comparison)
    if OLDER in names:
        lines += ["", f"CPU us per operation against the older tree, at most x{CPU_GROWTH:g}"]
        lines += columns(GROWTH_TITLES, [growth(comparison, it) for it in comparison.points])
    return lines


RATIO_TITLES = (
    "",
    "in short",
    "x Redis",
    "x Redis+2",
    "x pure",
    "x floor",
    "x Redis+WAIT",
    "CPU us",
)


def ratios(comparison: Comparison, point: Point) -> tuple[str, ...]:
    base = comparison.ratio("eraft", BASES[point.op], point)
    return (
        str(point),
        "-" if base is None else f"{base:.2f} x {comparison.title(BASES[point.op])}",
        *(number(comparison.ratio("eraft", it, point)) for it in NAMES if it != "eraft"),
        f"{comparison.cpu_us('eraft', point):.1f}",
    )


GROWTH_TITLES = ("", "eraft", "older", "x older", "")


def growth(comparison: Comparison, point: Point) -> tuple[str, ...]:
    cpu_us, older_us = comparison.cpu_us("eraft", point), comparison.cpu_us(OLDER, point)
    missed = "SLOWER" if cpu_us > CPU_GROWTH * older_us else ""
    return str(point), f"{cpu_us:.1f}", f"{older_us:.1f}", number(cpu_us / older_us), missed


def draw(comparison: Comparison) -> str:
    """Return the throughput and the CPU time at each point as a chart."""
    panels = []
    for point in comparison.points:
        for title, measurement in (
            (f"{point}: operations per second", comparison.ops_per_s),
            (f"{point}: CPU us per operation", comparison.cpu_us),
        ):
            bars = [
                (it.title, measurement(it.name, point))
                for it in comparison.systems
                if point in comparison.measurements[it.name]
            ]
            panels.append(Panel(title, bars))
    return chart.draw(f"values of {VALUE_BYTES} bytes, {KEYS:,} keys, 3 nodes", panels)


def results(comparison: Comparison, costs: Costs) -> dict[str, object]:
    """Return the measurements in a form for JSON."""
    return {
        **by_system(comparison.measurements, Measurement),
        "commands": by_system(costs.measurements, Cost),
        "void_runs": comparison.repeated + costs.repeated,
    }


def by_system(
    measurements: Mapping[str, Mapping[Point, Sequence[object]]],
    kind: type[Measurement] | type[Cost],
) -> dict[str, object]:
    return {
        name: {
            str(point): {
                field.name: [getattr(measurement, field.name) for measurement in found]
                for field in fields(kind)
            }
            for point, found in by_point.items()
        }
        for name, by_point in measurements.items()
    }


NAMES = ("redis", "replicas", "eraft", "pure", "floor", "wait")
OPS = ("set", "get")
LOADS = tuple(dict.fromkeys(point.load for point in POINTS))
COMMANDS = [at for at in map(commands.point, commands.COMMANDS) if at not in POINTS]
TYPES, SMALL, STANDALONE, QUEUES, CLIFFS = "types", "small", "standalone", "queues", "cliffs"
STEADY, SENT = "steady", "library-commands"


class Choice(NamedTuple):
    """The selection made by --only."""

    names: list[str]
    points: list[Point]
    commands: list[Point]
    mixes: list[Mix]
    parts: list[str]
    """The names of `steady.LOADS` and `part_rounds.PARTS`, SENT and CLIFFS."""
    queues: list[str]
    """The names of `queue_rounds.LOADS`."""


def chosen(text: str) -> Choice:
    """Return the systems, the points and the other loads that the words name, or else all.

    Of the points these are the union of each kind, then their intersection. Mixed loads and
    the parts take long, so words that name only systems do not choose them.
    """
    words = [word.lower() for word in text.split(",") if word]
    ops_of_commands = [at.op.lower() for at in COMMANDS]
    known = [*NAMES, *OPS, *LOADS, *map(str, POINTS), "commands", *ops_of_commands]
    known += [*map(str, COMMANDS), *mixes.WORDS, TYPES, SMALL, STANDALONE, *part_rounds.PARTS]
    known += [QUEUES, *queue_rounds.LOADS, CLIFFS, SENT, STEADY, *steady.LOADS, DEFAULTS]
    for word in words:
        if word not in map(str.lower, known):
            raise argparse.ArgumentTypeError(f"there is no {word!r}; there are {', '.join(known)}")

    names = [name for name in (*NAMES, DEFAULTS) if name in words] or list(NAMES)
    ops = [op for op in OPS if op in words]
    loads = [load for load in LOADS if load.lower() in words]
    exact = [point for point in POINTS if str(point).lower() in words]
    if TYPES in words:
        words += [SMALL, *part_rounds.ON_TYPES, "bullmq"]
    if STANDALONE in words:
        words += [*part_rounds.ON_STANDALONE, "celery", "rq"]
    if QUEUES in words:
        words += queue_rounds.GENERATED
    if STEADY in words:
        words += steady.LOADS
    if SMALL in words:
        words += map(str.lower, commands.ON_COLLECTIONS)
    named = [at for at in COMMANDS if {"commands", at.op.lower(), str(at).lower()} & {*words}]
    mixed = mixes.named(words or [mixes.ALL])
    all_parts = *steady.LOADS, *part_rounds.PARTS, SENT, CLIFFS
    parts = [name for name in all_parts if name in words or not words]
    queues = [name for name in queue_rounds.LOADS if name in words or not words]
    if not words or not (ops or loads or exact or named or mixed or parts or queues):
        return Choice(names, POINTS, COMMANDS, mixed, parts, queues)
    points = [
        point
        for point in POINTS
        if point.op.lower() in (ops or OPS)
        and point.load in (loads or LOADS)
        and point in (exact or POINTS)
    ]
    return Choice(names, points if ops or loads or exact else [], named, mixed, parts, queues)


def parse(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.redis",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rounds", type=positive, help="default 3")
    parser.add_argument("--quick", action="store_true", help="one round of short runs")
    parser.add_argument(
        "--only",
        type=chosen,
        default=chosen(""),
        metavar="WORD,...",
        help=f"some of {', '.join((*NAMES, *OPS, *LOADS))}, points such as SET@64, "
        "for the other commands `commands`, or INCR, SET-EX ..., "
        f"for collections {', '.join((TYPES, SMALL, *part_rounds.ON_TYPES))}, "
        f"for standalone mode {', '.join((STANDALONE, *part_rounds.ON_STANDALONE))}, "
        f"for real sizes {', '.join((STEADY, *steady.LOADS, DEFAULTS))}, "
        f"for job queues {', '.join((QUEUES, *queue_rounds.LOADS))}, {SENT}, {CLIFFS}, "
        f"and for the mixed loads {', '.join(mixes.WORDS)}",
    )
    parser.add_argument(
        "--commands",
        type=forms.named,
        default=forms.named("*"),
        metavar="NAME,...",
        help=f"the commands of {CLIFFS}, such as zadd,xgroup,h* (default all)",
    )
    mix_rounds.add_arguments(parser)
    parser.add_argument(
        "--against", type=Path, metavar="DIR", help="a checkout of an older eraft, built there"
    )
    parser.add_argument(
        "--redisraft", type=Path, metavar="FILE", help="RedisRaft's module, for the job queues"
    )
    parser.add_argument(
        "--redisraft-server",
        metavar="PROGRAM",
        help="the Redis 7.2 that loads this module (default redis-server)",
    )
    parser.add_argument("--dir", help="where all systems keep their data (default build/)")
    parser.add_argument("--json", metavar="FILE", help="write the figures to a file too")
    parser.add_argument(
        "--chart", metavar="FILE", help="draw SET and GET as SVG, or else the mixed loads"
    )
    return parser.parse_args(argv)


def main(argv: Sequence[str] | None = None) -> int:
    args = parse(argv)
    return exit_code(lambda: compare(args))


def stores(names: list[str], older: str | None, setup: Setup) -> list[Store]:
    """Return the systems for mixed loads: those that --only names, or else Redis+2 and eraft."""
    kind = EraftWithTls if setup.tls else Eraft
    known: list[Store] = [
        Redis("redis", "Redis", replicas=0, tls=setup.tls),
        Redis("replicas", "Redis+2", replicas=2, tls=setup.tls),
        kind("eraft", "eraft", "cython", groups=setup.groups),
        kind("pure", "eraft pure", "python", groups=setup.groups),
    ]
    wanted = ("replicas", "eraft") if names == list(NAMES) else names
    found = [it for it in known if it.name in wanted]
    return [*found, kind(OLDER, OLDER, "cython", older, setup.groups)] if older else found


def queue_stores(names: list[str], older: str | None) -> list[Store]:
    """Return the systems for job queues: eraft, and those that --only names, or else all."""
    found = queue_rounds.erafts(older)
    if "replicas" in names:
        found.append(part_rounds.REPLICAS())
    if DEFAULTS in names or names == list(NAMES):
        found.append(DefaultRedis())
    return found + queue_rounds.peers() if names == list(NAMES) else found


def redisraft_stores(args: argparse.Namespace) -> list[Store]:
    """Return RedisRaft if its module is named; ConfigError if its flags would have no effect."""
    if args.redisraft is None:
        if args.redisraft_server:
            raise ConfigError("--redisraft-server needs --redisraft")
        return []
    if all(REDISRAFT in queue_rounds.LOADS[name].without for name in args.only.queues):
        raise ConfigError("RedisRaft runs none of these loads: name queues in --only")
    return [RedisRaft(args.redisraft, args.redisraft_server or "redis-server")]


def steady_stores(names: list[str], older: str | None) -> list[Store]:
    """Return the systems for loads of real sizes: those that --only names, or else all."""
    known: list[Store] = [Standalone(), part_rounds.REPLICAS(), DefaultRedis()]
    found = [it for it in known if it.name in names or names == list(NAMES)]
    return [*found, Standalone(OLDER, OLDER, older)] if older else found


def compare(args: argparse.Namespace) -> None:
    names, points, others, mixed, parts, queues = args.only
    if "eraft" not in names and (args.against or (others and not points)):
        raise ConfigError("--against and other commands need eraft: name it in --only too")
    if mixed and not stores(names, None, Setup()):
        raise ConfigError("mixed loads run on redis, replicas, eraft and pure: name one in --only")
    if (parts or queues) and "eraft" not in names:
        raise ConfigError(f"{(parts or queues)[0]} needs eraft: name it in --only too")
    older = built(args.against) if args.against else None
    rounds = args.rounds or (1 if args.quick else 3)
    mixing = MixRounds(args, rounds, partial(stores, names, older))
    found: dict[str, object] = {"mixed": mixing.results} if mixed else {}
    queue_systems = queue_stores(names, older) + redisraft_stores(args)
    queueing = QueueRounds(queue_systems, rounds, quick=args.quick)
    if queues:
        for name, figures in queueing.measure(queues, args.dir):
            found[name] = figures
            save(args.json, found)
    if mixed:
        mixing.measure(mixed, lambda: save(args.json, found))
    if points or others:
        comparison, costs = compare_points(args, older, rounds)
        found |= results(comparison, costs)
        save(args.json, found)
    for part in parts:
        if part == CLIFFS:
            found[part] = cliffs.compare(args.commands, rounds, args.dir)
        elif part == SENT:
            found[part] = library_commands.compare(rounds, args.dir)
        elif part in steady.LOADS:
            systems = partial(steady_stores, names, older)
            found[part] = steady.compare(part, systems, rounds, args.dir, quick=args.quick)
        else:
            found[part] = part_rounds.compare(part, names, rounds, args.dir, quick=args.quick)
        save(args.json, found)
    if args.chart and (points or mixing.results.rows):
        Path(args.chart).write_text(draw(comparison) if points else mix_report.draw(mixing.results))
    mixing.check()
    queueing.check()


def compare_points(
    args: argparse.Namespace, older: str | None, rounds: int
) -> tuple[Comparison, Costs]:
    """Measure SET, GET and the other commands, and print the report."""
    names, points, others, *_ = args.only
    if "eraft" not in names:
        others = []
    if not points:
        names = [name for name in names if name in commands.SYSTEMS]
    systems = [system for system in all_systems() if system.name in names]
    if older:
        systems.append(Eraft(OLDER, OLDER, "cython", older))
    comparison = Comparison(systems, points, QUICK_RUN_S if args.quick else RUN_S)
    costs = Costs([system for system in systems if system.name in commands.SYSTEMS], others)
    with running(systems, args.dir) as machine:
        comparison.prepare()
        for n in range(rounds):
            comparison.round(n + 1, rounds)
            if others:
                costs.round(n + 1, rounds)
    print(f"median of {rounds} rounds; {DATA}; {machine}\n")
    print("\n".join(report(comparison, costs)))
    return comparison, costs


if __name__ == "__main__":
    sys.exit(main())
