"""The lookup of a queue by its name or key, for the operations of `eraft queues`."""

from __future__ import annotations

import argparse
import os
import sys
import time
from typing import Final

from eraft import limits, quoting
from eraft.diagnosis.advice import listed
from eraft.errors import ConfigError
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.cluster_client.status_report import NO_USAGE, Status
from eraft.tools.failures import CommandFailed

_SEARCH_S: Final = 3 * limits.USAGE_SAMPLE_S
"""How long a command waits for the leaders to find their queues, as after a restart."""
_POLL_S: Final = 0.2


def ask_usage(nodes: Nodes) -> Status:
    """Return the usage once all queues are found. If that takes too long, print a warning.

    A command about one queue waits too, because another group may have a queue of the same name.
    A group that stays unsearched is no error, as the other groups' queues must stay within reach.
    """
    deadline_s = time.monotonic() + _SEARCH_S
    while (usage := _ask_once(nodes))["unsearched_groups"]:
        if time.monotonic() >= deadline_s:
            print(
                f"warning: some queues of {listed('group', usage['unsearched_groups'])} may be"
                " missing, as a leader is still looking for them, or there is none."
                " If that lasts, see `eraft status`.",
                file=sys.stderr,
            )
            break
        time.sleep(_POLL_S)
    return usage


def _ask_once(nodes: Nodes) -> Status:
    """Return the reply to STATUS USAGE, with defaults for the fields that an older node lacks."""
    try:
        usage: Status = nodes.ask("STATUS", "USAGE")
    except admin.Refused as error:
        if not str(error).startswith("unknown command"):
            raise
        usage = {}
    if "job_queues" not in usage:
        raise CommandFailed(f"{nodes.first}: {admin.EARLIER}")
    return NO_USAGE | usage


def matching(usage: Status, args: argparse.Namespace) -> list[Status]:
    """Return the queues with the given name, or else those with that key.

    The operator may give the name either raw, or with the escapes that `eraft queues` prints.
    """
    # The nodes escape backticks too, because those mark commands in the texts of problems.
    names = {quoting.escaped(args.queue).replace("`", "\\x60"), os.fsdecode(args.queue)}
    queues = [it for it in usage["job_queues"] if args.database in (None, it["database"])]
    return [it for it in queues if it["name"] in names] or [
        it for it in queues if it["key"] in names
    ]


def ambiguous(args: argparse.Namespace, queues: list[Status]) -> ConfigError:
    """Return the error for a name that several queues have."""
    those = ", ".join(f'"{it["name"]}" of {it["library"]} in db{it["database"]}' for it in queues)
    flags = ", --database or --library" if "library" in args else " or --database"
    advice = f"choose one by its name{flags}"
    return ConfigError(f"{quoting.shown(args.queue)} can mean {those}: {advice}")


def chosen(usage: Status, args: argparse.Namespace) -> Status | None:
    """Return the queue that the arguments name, None if there is none."""
    queues = [it for it in matching(usage, args) if args.library in (None, it["library"])]
    if len(queues) > 1:
        raise ambiguous(args, queues)
    return queues[0] if queues else None


def not_known(args: argparse.Namespace) -> str:
    """Return the start of the error for a name that no queue has."""
    within = " there" if args.database is not None or args.library else ""
    name = quoting.shown(args.queue)
    return f"no queue {name} is known{within}, or you may not read its key: see `eraft queues`"
