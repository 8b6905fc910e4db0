"""`eraft queues`: list the job queues, look into one, requeue dead jobs, and name a queue."""

from __future__ import annotations

import argparse
import os
import re
import sys
from typing import Final

import orjson

from eraft import limits, quoting
from eraft.cli.arguments import Commands, add_command, add_count, add_database, add_json, add_value
from eraft.cli.flags.cluster_flags import add_nodes, named_nodes
from eraft.cli.queues import hints, lookup, requeue_command, show_command
from eraft.cli.status import usage_status
from eraft.databases import STANDALONE
from eraft.diagnosis.advice import duration
from eraft.errors import ConfigError
from eraft.jobs import dead_jobs
from eraft.jobs.libraries import LIBRARIES
from eraft.jobs.sources import State
from eraft.tools.cluster_client import config_table, status_report
from eraft.tools.cluster_client.nodes import mode_of
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.failures import CommandFailed

TEXT = """
Lists the job queues, one row for each queue as its library means it. eraft finds the queues
of Celery, RQ, Sidekiq, BullMQ, Bull, Laravel, Asynq, dramatiq, huey and arq, the consumer groups
of streams, and each key on which a pop blocks. A dash means that a figure is unknown. The row "*"
has the figures that a library keeps for all of its queues together. Hints on the setup of the
libraries go to standard error, and change no exit status.
"""
EXAMPLES = """
  eraft queues --node 10.0.0.1:26379
  eraft queues show celery --dir ./try
  eraft queues find celery customer-4711 --dir ./try
  eraft queues show celery --state dead --dir ./try
  eraft queues requeue celery --dir ./try
  eraft queues watch nightly --max-age 2h --dir ./try
"""
_SHOW = """
Prints the jobs of a queue, the next one first. The node reads them with ordinary commands as
your user, who needs the right to read the queue's keys. Dead jobs are those that eraft has set
aside, and `requeue` puts them back. To retry or delete other jobs, use the tools of their library.
"""
_FIND = """
Prints the jobs that contain a text, such as an id or a customer's name. The search is literal,
and begins with the newest jobs. It also covers the keys that the queue shares with others. The
exit status is 0 even if no job is found, and 1 if the search could not cover the whole queue.
Its last line says if the running jobs have left their queue, and so could not be searched.
"""
_REQUEUE = """
Puts the dead jobs of a queue back where they came from, in their order: all of them, or those with
one id. Each job moves atomically, so you can repeat the command after any failure. It connects to
a client port as your user, who needs the right to run scripts on the queue and its dead lists.
The exit status is 0 only if none of these jobs is dead any longer.
"""
_WATCH = """
Names a queue, and sets the greatest age of its jobs. A named queue is always watched, and its
alerts are critical. The name is one from `eraft queues`, or the key of a list or sorted set.
"""
_AGE: Final = re.compile(r"(\d{1,8})([smhd])", re.ASCII)
_ESCAPE: Final = re.compile(rb"\\(?:x([0-9a-f]{2})|(.))")
_UNITS_S: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_MAX_AGE_S: Final = 365 * 86400


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "queues", _list, "list and search job queues", TEXT, EXAMPLES)
    add_nodes(parser, required=False)
    add_json(parser)
    operations = parser.add_subparsers(title="operations", metavar="OPERATION")
    show = add_command(operations, "show", show_command.run, "print the jobs of a queue", _SHOW)
    find = add_command(operations, "find", show_command.run, "find jobs by an id or a text", _FIND)
    requeue = add_command(
        operations,
        "requeue",
        requeue_command.run,
        "put the jobs that eraft has set aside back into their queue",
        _REQUEUE,
    )
    watch = add_command(
        operations,
        "watch",
        _watch,
        "always monitor a queue, and set the max age of its jobs",
        _WATCH,
    )
    unwatch = add_command(operations, "unwatch", _watch, "undo `watch` for a queue")
    for each in (show, find, requeue, watch, unwatch):
        add_value(each, "queue", "QUEUE", _word, "the name or key of the queue")
        add_database(
            each, "the queue's database (default: the only one that has such a queue, or else 0)"
        )
    add_value(find, "text", "TEXT", _word, "the text to search for")
    show.set_defaults(text=b"")
    summary = (
        "the id that `show --state dead` prints, or the start of the SHA-1 (default: all jobs)"
    )
    add_value(requeue, "id", "ID", _word, summary, nargs="?")
    for each in (show, find, requeue):
        each.add_argument(
            "--library",
            choices=[*LIBRARIES],
            help="the queue's job library, if several libraries have a queue of this name",
        )
    for each, default in ((show, "waiting"), (find, "all")):
        summary = f"only jobs in this state (default: {default})"
        each.add_argument("--state", choices=[it.value for it in State], help=summary)
        summary = f"print at most so many jobs (default {limits.JOBS_SHOWN})"
        add_count(each, "--limit", summary, default=limits.JOBS_SHOWN)
    summary = (
        "how long a job may wait before it counts as too old, such as 90s, 10m (default),"
        " 1h30m or 1d; `off` turns off the queue's alerts for old jobs and missing workers"
    )
    add_value(watch, "--max-age", "AGE", _age, summary, default=limits.QUEUE_MAX_AGE_S)
    # The metaserver's WATCH takes an age in seconds, OFF for no alerts, or NONE to remove the name.
    unwatch.set_defaults(max_age="NONE")
    for each in (show, find, requeue, watch, unwatch):
        each.argument_default = argparse.SUPPRESS  # these flags may come before the operation too
        add_nodes(each, required=False)
    add_json(show)
    add_json(find)
    add_json(requeue)


def _word(text: str) -> bytes:
    if not text:
        raise argparse.ArgumentTypeError("must not be empty")
    return os.fsencode(text)


def _age(text: str) -> int | str:
    if text == "off":
        return "OFF"
    age_s = sum(int(count) * _UNITS_S[unit] for count, unit in _AGE.findall(text))
    if _AGE.sub("", text) or not 0 < age_s <= _MAX_AGE_S:
        raise argparse.ArgumentTypeError(f"{text!r} is not `off`, or an age from 1s to 365d")
    return age_s


def _list(args: argparse.Namespace) -> int:
    nodes = named_nodes(args)
    usage = lookup.ask_usage(nodes)
    table = nodes.ask("STATUS", "TABLE")
    standalone = config_table.mode(table) == STANDALONE
    advice = hints.find(usage, standalone=standalone, nodes=len(table["nodes"]))
    if args.json:
        found = {
            "queues": usage["job_queues"],
            "omitted": usage["omitted_queues"],
            "omitted_dead_jobs": usage["omitted_dead_jobs"],
            "unsearched_groups": usage["unsearched_groups"],
            "hints": advice,
        }
        print(orjson.dumps(found).decode())
        return 0
    parts = usage_status.job_queues(usage, standalone), usage_status.dead_jobs(usage, standalone)
    text = "\n\n".join("\n".join(it) for it in parts if it)
    print(text or _no_queues(usage), flush=True)
    for hint in advice:
        print(f"hint: {hint}", file=sys.stderr)
    return 0


def _no_queues(usage: Status) -> str:
    if usage["unsearched_groups"]:
        return "no job queue is known yet"
    return "no job queue is known; name one with `eraft queues watch`"


def _watch(args: argparse.Namespace) -> int:
    nodes = named_nodes(args)
    usage = lookup.ask_usage(nodes)
    queues = lookup.matching(usage, args)
    if len({it["database"] for it in queues}) > 1:
        raise lookup.ambiguous(args, queues)
    database = args.database or (queues[0]["database"] if queues else 0)
    standalone = mode_of(nodes) == STANDALONE
    if standalone and not queues and args.database is None and usage["unsearched_groups"]:
        raise CommandFailed(
            f"the database of {quoting.shown(args.queue)} cannot be found now: give --database"
        )
    if database and not standalone:
        raise ConfigError("--database: in cluster mode there is only database 0")
    raw = args.queue
    # The operator has given the name as `eraft queues` prints it, so undo its escapes.
    if any(os.fsdecode(raw) in (it["name"], it["key"]) for it in queues):
        raw = _ESCAPE.sub(lambda it: it[2] or bytes.fromhex(it[1].decode()), raw)
    if dead_jobs.is_own_key(raw) and args.max_age != "NONE":
        raise ConfigError(f"{quoting.shown(raw)} is a key of eraft itself, and no queue")
    status_report.ask_metaserver(nodes, "WATCH", database, raw, args.max_age)
    name = quoting.shown(raw)
    if standalone:
        name += f" in db{database}"
    if args.max_age == "NONE":
        print(f"{name} is no longer named")
    elif args.max_age == "OFF":
        print(f"{name} is watched, without alerts for its age and its workers")
    else:
        print(f"{name} is watched: its jobs may wait for {duration(args.max_age)}")
    if not queues and args.max_age != "NONE":
        print("no queue of this name is known, so it counts as the key of a list or sorted set")
    return 0
