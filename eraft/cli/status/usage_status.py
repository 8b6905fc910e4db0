"""The part of `eraft status` about queues, databases and disks."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from eraft.cli import admin
from eraft.cli.status.status_report import STATUS_S, Status, columns, size
from eraft.databases import STANDALONE
from eraft.diagnosis.advice import duration
from eraft.errors import EraftError

NONE: Final[Status] = {"queues": [], "more_queues": False, "databases": [], "disks": []}
"""The usage of a cluster whose nodes tell none."""
_HIDDEN: Final = "(you may not read it)"
_NAME_CHARS: Final = 60


def ask(report: Status) -> Status:
    """Return the usage as the node with the most peers sees it; earlier releases tell none."""
    nodes = [it for it in report["nodes"] if "error" not in it]
    for node in sorted(nodes, key=lambda it: (len(it.get("unconnected", ())), -it["uptime_s"])):
        with suppress(EraftError):
            found: Status = admin.ask(node["asked"], "STATUS", "USAGE", answer_s=STATUS_S)
            return found
    return NONE


def describe(report: Status) -> list[str]:
    """Return the tables, each behind an empty line."""
    usage, standalone = NONE | report, report["mode"] == STANDALONE
    tables = [
        _databases(usage) if standalone else [],
        _queues(usage, standalone),
        _disks(usage),
    ]
    return [line for table in tables if len(table) > 1 for line in ("", *table)]


def _databases(usage: Status) -> list[str]:
    rows = [
        (
            f"db{it['database']}",
            f"{it['keys'] or 0:,}",
            "-" if it["size_bytes"] is None else f"~{size(it['size_bytes'])}",
            str(it["clients"]),
        )
        for it in usage["databases"]
    ]
    return columns(("database", "keys", "size", "clients"), rows)


def _queues(usage: Status, standalone: bool) -> list[str]:
    rows = []
    for queue in usage["queues"]:
        change = f"{queue['per_minute']:+,}" if queue["per_minute"] else "0"
        numbers = (f"{queue['length']:,}", change, str(queue["workers"]))
        database = f"db{queue['database']}"
        rows.append((database, _name(queue), queue["type"], *numbers, _remark(queue)))
        for group in queue["groups"]:
            remark = f"{group['pending']:,} pending {_remark(group)}"
            lag = f"lag {group['lag']:,}"
            rows.append(("", f"  {_name(group)}", "group", lag, "", str(group["workers"]), remark))
    titles = ("database", "queue", "type", "length", "per minute", "waiting", "")
    first = int(not standalone)
    more = ["only the stuck and the longest queues are shown"] * usage["more_queues"]
    return columns(titles[first:], [row[first:] for row in rows]) + (more if rows else [])


def _name(it: Status) -> str:
    name: str | None = it["name"]
    return (
        _HIDDEN if name is None else f'"{name[:_NAME_CHARS]}"' + "..." * (len(name) > _NAME_CHARS)
    )


def _remark(it: Status) -> str:
    return "" if it["stuck_s"] is None else f"STUCK for {duration(it['stuck_s'])}"


def _disks(usage: Status) -> list[str]:
    rows = [
        (
            f"node {it['node_id']}",
            size(it["log_bytes"]),
            size(it["data_bytes"]),
            "-" if it["full_in_s"] is None else duration(it["full_in_s"]),
        )
        for it in usage["disks"]
    ]
    return columns(("disk of", "log", "data", "full in"), rows)
