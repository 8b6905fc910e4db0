"""`eraft log show`: the unapplied entries in the log of a stopped node."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator
from typing import Final

import orjson

from eraft.cli.arguments import Commands, add_command, add_json, add_operations, add_path, add_value
from eraft.tools.log_reader import Shown, read_log

TEXT = """
Lists the Raft log entries that a stopped node will apply at its next start. Each command has a
position, GROUP:INDEX:NUMBER, which you can put into the setting skip_commands.
docs/runbooks/stuck-group.md explains when to skip a command.

To narrow the list, give GROUP or GROUP:INDEX. If you give a full position, the output has the
whole command, and explains the consequences of skipping it.
"""
EXAMPLES = """
  eraft log show --data-dir ./n1
  eraft log show --data-dir ./n1 1:5012      show entry 5012 of group 1
  eraft log show --data-dir ./n1 1:5012:3    show one command of that entry
"""
_SELECTION: Final = re.compile(r"[1-9][0-9]{0,18}(:[1-9][0-9]{0,18}){0,2}")


def add_parser(commands: Commands) -> None:
    inner = add_operations(
        commands, "log", "inspect the Raft log of a stopped node", examples=EXAMPLES
    )
    show = add_command(
        inner, "show", run, "list the log entries that the node has not applied yet", TEXT, EXAMPLES
    )
    add_path(show, "--data-dir", "DIR", "the node's data directory", required=True)
    summary = "show only this group, entry or command"
    add_value(
        show, "selection", "GROUP[:INDEX[:NUMBER]]", _selection, summary, nargs="?", default=()
    )
    add_json(show)


def _selection(text: str) -> tuple[int, ...]:
    if not _SELECTION.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not GROUP[:INDEX[:NUMBER]] of a data group")
    return tuple(map(int, text.split(":")))


def run(args: argparse.Namespace) -> int:
    groups = read_log(args.data_dir, args.selection)
    if args.json:
        print(orjson.dumps({"groups": groups}, option=orjson.OPT_INDENT_2).decode())
    else:
        for group in groups:
            print(*_lines(group), sep="\n")
    return 0


def _lines(group: Shown) -> Iterator[str]:
    if group["quarantined"]:
        yield f"group {group['gid']} is quarantined here: {group['quarantined']}"
        return
    yield (
        f"group {group['gid']}: applied up to {group['applied']},"
        f" committed at least up to {group['commit']}, logged up to {group['last_index']}"
    )
    for entry in group["entries"]:
        rest = entry["problem"] or ("" if entry["commands"] else "no commands")
        yield f"entry {entry['index']}, term {entry['term']}{rest and ': '}{rest}"
        for command in entry["commands"]:
            # A command that is nested in others is indented by its depth.
            yield f"  {command['position']}  {'  ' * len(command['within'])}{command['text']}"
            yield from (f"  !! {warning}" for warning in command["warnings"])
