"""META requests from the command line, and the output of their replies."""

from __future__ import annotations

import argparse
from typing import Any

import orjson

from eraft.cli.arguments import Run
from eraft.cli.flags.cluster_flags import named_nodes, runnable
from eraft.tools.cluster_client.status_report import ask_metaserver


def change(args: argparse.Namespace, name: str, *words: str | int) -> int:
    """Send a META command that changes the config table, and print its answer."""
    return show(args, name.lower(), ask_metaserver(named_nodes(args), name, *words))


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
