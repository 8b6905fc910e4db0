"""`eraft check-redis`: the command, and its report as text and as JSON."""

from __future__ import annotations

import argparse
import shlex
import textwrap
from typing import Any, Final

import orjson

from eraft.cli.arguments import Commands, add_command, add_json, add_value, seconds
from eraft.cli.flags import source_flags
from eraft.diagnosis.advice import duration
from eraft.quoting import counted, escaped
from eraft.tools.importer import source
from eraft.tools.importer.check import findings, survey
from eraft.tools.importer.check.findings import Level
from eraft.tools.importer.check.job_libraries import GUIDES
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.layout import size
from eraft.tools.terminal.progress_bar import ProgressBar

TEXT = """
Inspects a running Redis, Valkey or Redis Cluster without changing it. The report tells you
whether your application will work on eraft, which mode to choose, and how much disk space
each node needs. The exit status is 1 if something will not work.

The check reads the server's command statistics, so it sees which commands have run since the
server started, but not their options. It also scans the types and sizes of keys for up to
--seconds, and inspects the elements of very large keys. If it finds the queues of a job library,
it names the guide with the settings that this library needs.

The URL takes the same options as that of `eraft import`.
"""
EXAMPLES = """
  eraft check-redis redis://10.0.9.9:6379
  eraft check-redis rediss://admin@redis.internal:6380 --source-password-file ./secret --json
"""
_TITLES: Final = {
    Level.FAILS: "Will not work",
    Level.DIFFERS: "Needs your attention",
    Level.UNKNOWN: "Could not be checked",
}
_WIDTH: Final = 100
_SHOWN_CHARS: Final = 40
"""The max length at which the name of a key is shown."""


def add_parser(commands: Commands) -> None:
    summary = "check whether an application that uses Redis will work on eraft"
    parser = add_command(commands, "check-redis", run, summary, TEXT, EXAMPLES)
    parser.add_argument(
        "source", metavar="redis://HOST:PORT", help="the URL of the server to check"
    )
    summary = "scan keys for at most this many seconds (default %(default)s)"
    add_value(parser, "--seconds", "S", seconds, summary, default=10.0)
    source_flags.add_flags(parser)
    add_json(parser)


def run(args: argparse.Namespace) -> int:
    server = source.parse(args.source, args.source_password_file)
    bar = ProgressBar("check")
    # The survey reports the share of its work that is done, which `progress_line.bar` draws.
    facts = survey.take(
        server, args.seconds, lambda it: bar.show(lambda: progress_line.bar(it, bar.elapsed_s))
    )
    progress_line.clear()
    report = _report(facts)
    url = shlex.join(source_flags.words(args, server))
    print(orjson.dumps(report).decode() if args.json else "\n".join(describe(report, url)))
    return 0 if report["works"] else 1


def _report(facts: survey.Survey) -> dict[str, Any]:
    found = findings.find(facts)
    return {
        "works": all(it.level is not Level.FAILS for it in found),
        "server": escaped(facts.infos[0].name.encode()),
        "masters": len(facts.infos),
        "uptime_s": min(it.number("uptime_in_seconds") for it in facts.infos),
        "mode": findings.mode_for(facts),
        "data_bytes": findings.data_bytes(facts),
        "disk_bytes": findings.disk_bytes(facts),
        "cannot_follow": findings.why_not_followed(facts) or None,
        "databases": [{"database": it, "keys": keys} for it, keys in sorted(facts.sizes.items())],
        "types": {escaped(it.encode()): count for it, count in facts.types.most_common()},
        "largest": [
            {**it._asdict(), "key": escaped(it.key), "type": escaped(it.type.encode())}
            for it in sorted(facts.largest, reverse=True)
        ],
        "commands": {
            escaped(name.encode()): {"calls": calls, "works": findings.is_known(name)}
            for name, calls in facts.calls.most_common()
        },
        "users": [escaped(it[0]) for it in facts.users],
        "job_libraries": [
            {"library": library, "database": database, "guide": GUIDES[library].page}
            for library, database in sorted(facts.job_libraries)
        ],
        "findings": [it._asdict() for it in found],
    }


def describe(report: dict[str, Any], url: str) -> list[str]:
    """Return the report as lines of text."""
    levels = [it["level"] for it in report["findings"]]
    verdict = "No blockers were found" if report["works"] else "There are blockers"
    lines = [f"{verdict} for moving from this {report['server']} to eraft."]
    for level in filter(levels.__contains__, Level):
        lines += ["", f"{_TITLES[level]}:"]
        for it in report["findings"]:
            if it["level"] == level:
                lines += _wrapped("  - ", f"{it['what']}: {it['advice']}")
    lines += _job_libraries(report["job_libraries"])
    lines.append("")
    for title, text in _summary(report, url):
        lines += _wrapped(f"{title:<10}", text)
    return lines


def _job_libraries(found: list[dict[str, Any]]) -> list[str]:
    lines = (
        ["", "Job libraries, which need some settings to keep their jobs through a failure:"]
        if found
        else []
    )
    for it in found:
        title = GUIDES[it["library"]].title
        lines.append(f"  - {title} in database {it['database']}: see {it['guide']}")
    return lines


def _summary(report: dict[str, Any], url: str) -> list[tuple[str, str]]:
    works = [it["works"] for it in report["commands"].values()]
    keys = sum(it["keys"] for it in report["databases"])
    types = ", ".join(f"{name} {count:,}" for name, count in report["types"].items())
    largest = ", ".join(
        f'"{it["key"][:_SHOWN_CHARS]}" ({it["type"]}, {size(it["size_bytes"])})'
        for it in report["largest"]
    )
    why = report["cannot_follow"]
    disk = size(report["disk_bytes"])
    data = size(report["data_bytes"])
    flags = f"{'' if why else ' --follow'} --users --node HOST:26379"
    databases = counted(len(report["databases"]), "database")
    rows = {
        "commands": (
            f"{len(works)} called in the last {duration(report['uptime_s'])},"
            f" of which eraft supports {sum(works)}"
        ),
        "keys": f"{keys:,} in {databases}{types and f'; by type: {types}'}",
        "largest": largest,
        "mode": f"--mode {report['mode']}",
        "disk": f"{disk} on each node, for {data} of data",
        # How long the application has to stop for the switch to eraft.
        "pause": f"the whole copy, as --follow will not work: {why}" if why else "a few seconds",
        "next": f"eraft import {url}{flags}",
    }
    return [it for it in rows.items() if it[1]]


def _wrapped(start: str, text: str) -> list[str]:
    wrapper = textwrap.TextWrapper(_WIDTH, start, " " * len(start), break_long_words=False)
    wrapper.break_on_hyphens = False
    return wrapper.wrap(text)
