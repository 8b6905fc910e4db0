"""`eraft bench`: throughput, latency and CPU time of a running cluster."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from dataclasses import fields, replace
from math import nan
from pathlib import Path

import orjson

from eraft import limits
from eraft.cli.arguments import (
    Commands,
    add_command,
    add_count,
    add_path,
    add_switch,
    add_value,
    seconds,
)
from eraft.cli.flags import cluster_flags
from eraft.cli.flags.cluster_flags import add_nodes
from eraft.errors import ConfigError
from eraft.tools.bench import operations, reports
from eraft.tools.bench.measuring import DEFAULT_SECONDS, Load, compare, measure, on_keys
from eraft.tools.cluster_client import redundancy
from eraft.tools.files.replacing import replace_file

MAX_KEYS = 10_000_000
MAX_RATE = 100_000_000
MAX_CLIENTS = 100_000
MAX_UNANSWERED = 5_000_000
"""The max number of commands in flight over all clients. Each takes about 300 bytes and its
value."""

TEXT = """
Benchmarks a running cluster. By default it measures SET and GET, and in standalone mode also a
job queue. It runs each operation of --ops in turn, and reports the throughput and the latency
percentiles. If the nodes run on this machine, it also reports their CPU time per operation, in
total and for the busiest node. The busiest node limits the throughput when each node has its
own machine. If a node is down before or after the run, the report says so.

An operation can be a command, a ratio of SETs to GETs such as 1:10, or a YCSB workload. The
YCSB workloads use a zipfian key distribution and one value of 1000 bytes per record:

  ycsb-a  50% GET, 50% SET      ycsb-c  only GET
  ycsb-b  95% GET, 5% SET       ycsb-f  50% GET, 50% GET and then SET of that key

An operation can also be a job workload. With list and stream, each client uses two
connections, one as a producer and one as a blocked worker:

  list     LPUSH, BRPOP         stream   XADD, XREADGROUP, XACK
  zset     ZADD, ZPOPMIN        scripts  two scripts like those of BullMQ
  limiter  a rate limiter as a script

The benchmark uses only keys of its own. They begin with `key:`, `counter:`, `hits:` or
`{bench}:`, followed by `eraft-bench-` and a random name of the run. Before it runs a command
that reads, or a ratio, it writes as many keys as --keys says. It deletes its keys at the end,
also after an error or Ctrl-C. Before that, it waits until none of its popped jobs can return
to a queue. That takes 10 s or more if a node has failed. A leader of a release before 0.30.0
cannot tell, so the benchmark then warns, and `keys_deleted` is null in its JSON. It also warns
if a command has got no reply, because a node may still write its key later. If a node is
silent for 60 s, the operation ends with errors.

With --tls-ca, the clients connect to the TLS ports. In standalone mode, they use database 0,
on the node that leads it. If that database has a size, the benchmark's keys count against it,
so a cache may evict your keys for them.

Each client waits for the replies to one pipeline before it sends the next. After MOVED,
TRYAGAIN or CLUSTERDOWN, it sends the command again and counts a retry. Latency is measured
from the first attempt. With --rate, it is measured from the time at which the command was
scheduled, even if no client was free. A command that has no reply after 60 s counts as an error.

--compare needs no running cluster. It starts a cluster of compiled nodes and then one of
pure-Python nodes, in a new subdirectory of the current directory, and removes both afterwards.

The benchmark refuses a build with line tracing, because the results would be misleading. The
exit status is 1 if any command ended in an error, or if the keys could not be deleted.
"""
EXAMPLES = """
  eraft bench --dir ./try                         a cluster of `eraft cluster start --dir ./try`
  eraft bench --node 127.0.0.1:26379 --clients 256 --ops set
  eraft bench --dir ./try --pipeline 16 --requests 1000000 --json figures.json
  eraft bench --dir ./try --ops 1:10,ycsb-a --keys 1000000 --seconds 60
  eraft bench --dir ./try --ops 1:1 --zipf 0.99 --rate 10000
  eraft bench --dir ./try --ops list,stream,scripts --clients 32
  eraft bench --compare                           compare compiled and pure-Python nodes
"""


COMPARED = Load(ops=("set", "get", "1:10"), pipeline=16)
"""The default load of --compare. Without pipelines, the kernel's work would hide the difference."""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "bench", run, "measure the throughput and latency of a cluster", TEXT, EXAMPLES
    )
    add_switch(add_nodes(parser), "--compare", "compare compiled nodes with pure-Python nodes")
    add_count(parser, "--clients", "the number of concurrent clients (default 64)")
    add_count(
        parser, "--pipeline", "the number of commands per pipeline (default 1; 16 with --compare)"
    )
    summary = (
        f"the operations to run: {', '.join(operations.NAMES)}, or SETS:GETS"
        " (default set,get; standalone mode adds list, and --compare adds 1:10)"
    )
    add_value(parser, "--ops", "OP,...", operation_names, summary)
    length = parser.add_mutually_exclusive_group()
    add_count(length, "--requests", "run each operation for N commands")
    summary = f"run each operation for S seconds (default {DEFAULT_SECONDS:g})"
    add_value(length, "--seconds", "S", seconds, summary)
    summary = "run each operation for S seconds before measuring (default 1; 0 with --requests)"
    add_value(parser, "--warm-up", "S", up_to(86400), summary)
    add_count(
        parser,
        "--rate",
        "send N operations per second over all clients (default: as many as possible)",
    )
    add_count(parser, "--keys", "the number of keys (default 10000)")
    summary = (
        f"the skew of the key distribution, from 0 (uniform) to {operations.MAX_ZIPF}"
        " (default 0; 0.99 for YCSB)"
    )
    add_value(parser, "--zipf", "X", up_to(operations.MAX_ZIPF), summary)
    add_count(
        parser,
        "--value-bytes",
        "the size of each value (default 64; 1000 if --ops has a YCSB workload)",
    )
    add_path(parser, "--json", "FILE", "also write the results to this file, as JSON")
    add_path(parser, "--chart", "FILE", "draw the results as an SVG chart in this file")
    parser.add_argument(
        "--impl",
        choices=("cython", "python"),
        help="refuse to run unless the nodes use this implementation",
    )


def operation_names(text: str) -> list[str]:
    names = text.lower().split(",")
    try:
        on_keys(names)  # only for its error about an unknown name
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return names


def up_to(maximum: float) -> Callable[[str], float]:
    """Return the argument type of the numbers from 0 to `maximum`."""

    def parse(text: str) -> float:
        try:
            number = float(text)
        except ValueError:
            number = nan
        if not 0 <= number <= maximum:
            raise argparse.ArgumentTypeError(f"{text} is not a number from 0 to {maximum:g}")
        return number

    return parse


def run(args: argparse.Namespace) -> int:
    load = given_load(args)
    for path in filter(None, (args.json, args.chart)):  # now, not after a long run
        if not Path(path).parent.is_dir():
            raise ConfigError(f"cannot write {path}: there is no directory {Path(path).parent}")
        if Path(path).is_dir():
            raise ConfigError(f"cannot write {path}: it is a directory")
    if args.compare:
        if args.impl:
            raise ConfigError("--compare measures both implementations: leave --impl out")
        figures = compare(load)
        measured = list(figures.values())
        picture = reports.draw_comparison(figures)
        print("\n".join(reports.describe_comparison(figures)))
    else:
        figures = measure(
            redundancy.settled(lambda: cluster_flags.find_status(args)), load, args.impl
        )
        measured = [figures]
        picture = reports.draw(figures)
        print("\n".join(reports.describe(figures)))
    if args.json:
        replace_file(Path(args.json), orjson.dumps(figures, option=orjson.OPT_INDENT_2))
    if args.chart:
        replace_file(Path(args.chart), picture.encode())
    return 1 if any(map(reports.has_errors, measured)) else 0


def given_load(args: argparse.Namespace) -> Load:
    """Return the load that the flags describe; ConfigError if a number is too large."""
    given = {it.name: value for it in fields(Load) if (value := getattr(args, it.name)) is not None}
    maxima = {
        "clients": MAX_CLIENTS,
        "keys": MAX_KEYS,
        "value_bytes": limits.LARGEST_VALUE_BYTES,
        "rate": MAX_RATE,
    }
    for name, maximum in maxima.items():
        if given.get(name, 0) > maximum:
            raise ConfigError(f"--{name.replace('_', '-')} {given[name]}: at most {maximum}")
    load = replace(COMPARED if args.compare else Load(), **given)
    if load.clients * load.pipeline > MAX_UNANSWERED:
        raise ConfigError(
            f"--pipeline {load.pipeline} with {load.clients} clients:"
            f" at most {MAX_UNANSWERED} commands at a time in all"
        )
    return load
