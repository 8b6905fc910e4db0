"""`eraft queues`: list the job queues, look into one, find a job, and name a queue."""

from __future__ import annotations

import argparse
import os
import re
import sys
from collections.abc import Iterator
from itertools import islice
from typing import Final

import orjson

from eraft import limits, quoting
from eraft.cli.arguments import Commands, add_command, add_count, add_database, add_json, add_value
from eraft.cli.flags.cluster_flags import add_nodes, named_nodes
from eraft.cli.status import usage_status
from eraft.databases import STANDALONE
from eraft.diagnosis.advice import duration
from eraft.errors import ConfigError
from eraft.jobs.libraries import LIBRARIES
from eraft.jobs.sources import State
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.nodes import Nodes, mode_of
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import progress_line

TEXT = """
Lists the job queues, one row for each queue as its library means it. eraft finds the queues
of Celery, RQ, Sidekiq, BullMQ, Bull, Laravel, Asynq, dramatiq, huey and arq, the consumer groups
of streams, and each key on which a pop blocks. A dash means that a figure is unknown. The row "*"
has the figures that a library keeps for all of its queues together.
"""
EXAMPLES = """
  eraft queues --node 10.0.0.1:26379
  eraft queues show celery --dir ./try
  eraft queues find celery customer-4711 --dir ./try
  eraft queues watch nightly --max-age 2h --dir ./try
"""
_SHOW = """
Prints the jobs of a queue, the next one first. The node reads them with ordinary commands as
your user, who needs the right to read the queue's keys. To retry or delete a job, use the tools
of its library.
"""
_FIND = """
Prints the jobs that contain a text, such as an id or a customer's name. The search is literal,
and begins with the newest jobs. It also covers the keys that the queue shares with others. The
exit status is 0 even if no job is found, and 1 if the search could not cover the whole queue.
The running jobs of Sidekiq, dramatiq and huey have left their queue, and are not searched.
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
    show = add_command(operations, "show", _show, "print the jobs of a queue", _SHOW)
    find = add_command(operations, "find", _show, "find jobs by an id or a text", _FIND)
    watch = add_command(operations, "watch", _watch, "name a queue and its greatest age", _WATCH)
    unwatch = add_command(operations, "unwatch", _watch, "take the name of a queue back")
    for each in (show, find, watch, unwatch):
        add_value(each, "queue", "QUEUE", _word, "the name or key of the queue")
        add_database(each, "its database (default: the only one that has such a queue, or else 0)")
    add_value(find, "text", "TEXT", _word, "the text to search for")
    show.set_defaults(text=b"")
    for each, default in ((show, "waiting"), (find, "all")):
        summary = f"only jobs in this state (default: {default})"
        each.add_argument("--state", choices=[it.value for it in State], help=summary)
        each.add_argument("--library", choices=[*LIBRARIES], help="if two have such a queue")
        summary = f"print at most so many jobs (default {limits.JOBS_SHOWN})"
        add_count(each, "--limit", summary, default=limits.JOBS_SHOWN)
    summary = "such as 90s, 10m (default), 1h30m or 1d; `off` silences the queue's age and workers"
    add_value(watch, "--max-age", "AGE", _age, summary, default=limits.QUEUE_MAX_AGE_S)
    unwatch.set_defaults(max_age="NONE")
    for each in (show, find, watch, unwatch):
        each.argument_default = argparse.SUPPRESS  # these flags may come before the operation too
        add_nodes(each, required=False)
    add_json(show)
    add_json(find)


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


def _usage(nodes: Nodes) -> Status:
    try:
        usage: Status = nodes.ask("STATUS", "USAGE")
    except admin.Refused as error:
        if not str(error).startswith("unknown command"):
            raise
        usage = {}
    if "job_queues" not in usage:
        raise CommandFailed(f"{nodes.first}: {admin.EARLIER}")
    return usage


def _list(args: argparse.Namespace) -> int:
    nodes = named_nodes(args)
    usage = _usage(nodes)
    if args.json:
        found = {"queues": usage["job_queues"], "omitted": usage["omitted_queues"]}
        print(orjson.dumps(found).decode())
    else:
        lines = usage_status.job_queues(usage, mode_of(nodes) == STANDALONE)
        print("\n".join(lines) or "no job queue is known; name one with `eraft queues watch`")
    return 0


def _matching(usage: Status, args: argparse.Namespace) -> list[Status]:
    """Return the queues with the given name, or else with that key. It may have escapes."""
    names = {quoting.escaped(args.queue).replace("`", "\\x60"), os.fsdecode(args.queue)}
    queues = [it for it in usage["job_queues"] if args.database in (None, it["database"])]
    return [it for it in queues if it["name"] in names] or [
        it for it in queues if it["key"] in names
    ]


def _ambiguous(args: argparse.Namespace, queues: list[Status]) -> ConfigError:
    those = ", ".join(f'"{it["name"]}" of {it["library"]} in db{it["database"]}' for it in queues)
    advice = "choose one by its name, --database or --library"
    return ConfigError(f"{quoting.shown(args.queue)} can mean {those}: {advice}")


def _show(args: argparse.Namespace) -> int:
    nodes = named_nodes(args)
    queues = [it for it in _matching(_usage(nodes), args) if args.library in (None, it["library"])]
    if len(queues) > 1:
        raise _ambiguous(args, queues)
    if not queues:
        within = " there" * (args.database is not None or bool(args.library))
        raise CommandFailed(
            f"no queue {quoting.shown(args.queue)} is known{within}: see `eraft queues`, or name"
            " its key with `eraft queues watch`"
        )
    search = _Search(nodes, queues[0], args)
    jobs = list(islice(search.jobs(), args.limit))
    progress_line.clear()
    if args.json:
        fields = {
            "searched": search.searched,
            "total": search.total,
            "complete": search.is_complete,
            "omits_active": search.omits_active,
        }
        print(orjson.dumps({"jobs": jobs, **fields}).decode())
    else:
        for job in jobs:
            print("  ".join(filter(None, (job["state"], job["id"], job["name"], job["text"]))))
        print(search.summary(len(jobs)), file=sys.stderr)
    if search.is_partial:
        print("you may not read the keys that it shares with other queues", file=sys.stderr)
    return int(search.is_outrun or search.is_partial)


class _Search:
    """The pages of a queue, as one sequence of jobs."""

    def __init__(self, nodes: Nodes, queue: Status, args: argparse.Namespace) -> None:
        self.searched = self.total = 0
        self.is_complete = self.is_outrun = self.is_partial = self._has_moved = False
        self.omits_active = False
        self._text: bytes = args.text
        self._request = queue["database"], queue["library"], queue["name"], args.state or ""
        table = nodes.ask("STATUS", "TABLE")
        # In cluster mode, only the leader reads a key.
        is_relayed = table.get("mode") == STANDALONE
        self._where = nodes.first if is_relayed else table["nodes"][str(queue["node_id"])]["admin"]

    def jobs(self) -> Iterator[Status]:
        """Yield each job once, although a push lets a search read some of them again."""
        cursor, seen, allowed = "", set[bytes](), 0
        with admin.Connection(self._where) as connection:
            while not (self.is_complete or self.is_outrun):
                page = connection.json("JOBS", *self._request, self._text, cursor)
                self._has_moved |= bool(cursor) and page["total"] != self.total
                self.searched, self.total = self.searched + page["searched"], page["total"]
                self.is_partial = page["is_partial"]
                self.omits_active = page.get("omits_active", False)  # 0.18.0 does not tell
                allowed = allowed or 4 * self.total + 10 * limits.JOBS_SEARCHED
                if self._text and sys.stderr.isatty():
                    progress_line.show(f"searched {self.searched:,} of {self.total:,} jobs")
                for job in page["jobs"]:
                    if not (self._text and job["id"] and orjson.dumps(job) in seen):
                        seen.add(orjson.dumps(job))
                        yield job
                cursor = page["cursor"]
                self.is_complete = cursor is None
                self.is_outrun = not self.is_complete and self.searched > allowed

    def summary(self, found: int) -> str:
        """Return what was read, and whether that was all."""
        jobs = quoting.counted(found, "job", grouped=True)
        if not self._text:
            return (
                jobs if self.is_complete else f"{jobs} of {max(self.total, found):,}; see --limit"
            )
        of = "" if self.is_complete else f" of {max(self.total, self.searched):,}"
        moved = "; the queue has changed meanwhile" * self._has_moved
        end = "; see --limit" * (not self.is_complete)
        end = "; it grows faster than the search proceeds" if self.is_outrun else end
        omitted = "; jobs in progress cannot be searched" * self.omits_active
        return f"found {jobs} in {self.searched:,}{of}{moved}{omitted}{end}"


def _watch(args: argparse.Namespace) -> int:
    nodes = named_nodes(args)
    queues = _matching(_usage(nodes), args)
    if len({it["database"] for it in queues}) > 1:
        raise _ambiguous(args, queues)
    database = args.database or (queues[0]["database"] if queues else 0)
    standalone = mode_of(nodes) == STANDALONE
    if database and not standalone:
        raise ConfigError("--database: in cluster mode there is only database 0")
    raw = args.queue
    if any(os.fsdecode(raw) in (it["name"], it["key"]) for it in queues):  # as it was printed
        raw = _ESCAPE.sub(lambda it: it[2] or bytes.fromhex(it[1].decode()), raw)
    status_report.ask_metaserver(nodes, "WATCH", database, raw, args.max_age)
    name = quoting.shown(raw) + f" in db{database}" * standalone
    if args.max_age == "NONE":
        print(f"{name} is no longer named")
    elif args.max_age == "OFF":
        print(f"{name} is watched, without alerts for its age and its workers")
    else:
        print(f"{name} is watched: its jobs may wait for {duration(args.max_age)}")
    if not queues and args.max_age != "NONE":
        print("no queue has this name yet, so it counts as the key of a list or sorted set")
    return 0
