"""META requests from the command line, and the output of their replies."""

from __future__ import annotations

import argparse
import contextlib
from typing import Any

import orjson

from eraft.cli.arguments import CommandFailed, Run
from eraft.errors import EraftError
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.nodes import Nodes, named_nodes, runnable
from eraft.types import METASERVER_GID


def ask(nodes: Nodes, *words: str | bytes | int) -> Any:
    """Send a META command; if the metaserver has no leader, the error names the silent nodes."""
    try:
        return nodes.ask("META", *words)
    except admin.Refused as error:
        raise CommandFailed(f"{error}{why_silent(nodes)}") from error


def why_silent(nodes: Nodes) -> str:
    """Return the end of a sentence about the metaserver, if it has no leader."""
    with contextlib.suppress(EraftError):
        report = status_report.gather(nodes.addresses)
        if not any(
            group["gid"] == METASERVER_GID and status_report.leader_of(group)
            for group in report["groups"]
        ):
            return f": it has no leader{status_report.silent_nodes(report)}"
    return ""


def change(args: argparse.Namespace, name: str, *words: str | int) -> int:
    """Send a META command that changes the config table, and print its answer."""
    return show(args, name.lower(), ask(named_nodes(args), name, *words))


def sends(name: str, *fields: str) -> Run:
    """Return a subcommand that only sends META `name` with these fields of its arguments."""
    return lambda args: change(args, name, *(getattr(args, field) for field in fields))


def show(args: argparse.Namespace, name: str, answer: Any) -> int:
    """Print the answer to a command: the new version, and the note if there is one."""
    if args.json:
        print(orjson.dumps(answer).decode())
        return 0
    fields = answer if isinstance(answer, dict) else {"version": answer}
    print(f"{name}: config table version {fields.get('version')}")
    if note := fields.get("note"):
        print(runnable(note, args))
    return 0
