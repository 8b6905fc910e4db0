"""Writes the tables of docs/reference/commands.md from the declarations of the commands.

Usage: python -m tests.docs.commands_page
"""

import re
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import eraft.node.node  # noqa: F401  declares all commands
from eraft.shardkv.command_table.missing_commands import MISSING
from eraft.shardkv.command_table.specs import CommandSpec, Kind, in_order

PAGE = Path(__file__).parents[2] / "docs/reference/commands.md"
MARK = "<!-- The rest is made by `python -m tests.docs.commands_page` from the declarations. -->\n"
EXECUTED = {
    Kind.READ: "the leader of the bucket's group, or a follower after READONLY",
    Kind.WRITE: "every replica of the bucket's group, from its log",
    Kind.SCRIPT: "the leader of the bucket's group, which logs the writes",
    Kind.ONCE: "as the command that it contains",
    Kind.KEYSPACE: "all groups that the node leads",
    Kind.PUBLISH: "the nodes of the subscribers, from a group's log",
}


FORWARDED = {
    "the leader of the bucket's group, as one read or one log entry": ("EXEC",),
    "the metaserver, to which any node forwards them": (
        *("ACL DELUSER", "ACL SETUSER"),
        *("FUNCTION DELETE", "FUNCTION FLUSH", "FUNCTION LOAD", "FUNCTION RESTORE"),
    ),
}
"""Commands that are declared as server commands, but take effect elsewhere."""

OTHERS = (
    "generic",
    "pubsub",
    "server",
    "connection",
    "cluster",
    "sentinel",
    "transactions",
    "scripting",
)
"""Redis's groups that are about no type of values."""


UPGRADE = """\
A cluster that was upgraded from commit 040397c or b6acc8a uses protocol version 1 until
[`eraft upgrade finish`](operations.md#upgrading). Until then EXEC refuses every transaction,
and these commands are refused:"""
UPGRADE_TO_3 = """\
One that was upgraded from commit fe358ae uses version 2. Until `finish` both lack all commands on
hashes, lists, sets, sorted sets and streams, and these:"""
UPGRADE_TO_4 = """\
One that was upgraded from commit 35ac6e2f uses version 3. Until `finish` all of them lack the
options that came after Redis 7.0, strings of more than 8 MiB, and these:"""
MISSING_TOO = """\
Nor does eraft have eviction, selectors of ACL rules, or the parts of Redis 8 not listed below."""


def page() -> str:
    """Return the page as it should be: its own beginning, then the tables."""
    text, mark, _ = PAGE.read_text().partition(MARK)
    return text + mark + "\n".join(_tables())


def _tables() -> Iterator[str]:
    commands = [spec for spec in in_order() if not spec.contains or spec.name == b"COMMAND"]
    commands = [spec for spec in commands if not spec.name.endswith(b"|HELP")]
    yield from ("", "| executed by | commands |", "|-|-|")
    for kind, executor in EXECUTED.items():
        names = ", ".join(_name(spec) for spec in commands if spec.kind is kind)
        yield f"| {executor} | {names} |"
    for executor, forwarded in FORWARDED.items():
        yield f"| {executor} | {', '.join(forwarded)} |"
    yield "| the node that is asked | all others |"
    newer = ", ".join(_name(spec) for spec in commands if spec.protocol == 2)
    yield from ("", "## Commands that wait for `upgrade finish`", "", UPGRADE, "", f"{newer}.")
    newer = ", ".join(_name(it) for it in commands if it.protocol == 3 and it.group in OTHERS)
    yield from ("", f"{UPGRADE_TO_3} {newer}.")
    newer = ", ".join(_name(spec) for spec in commands if spec.protocol == 4)
    yield from ("", f"{UPGRADE_TO_4} {newer}.")
    yield from ("", "## Missing commands", "", "| commands | the way out |", "|-|-|")
    for names, way_out in MISSING:
        yield f"| {', '.join(names.split()).replace('|', ' ')} | {way_out} |"
    yield from ("", MISSING_TOO)
    for group, found in groupby(sorted(commands, key=_place), key=lambda spec: spec.group):
        yield from ("", f"## {group.capitalize().replace('-', ' ')}", "")
        yield from ("| command | what it does | difference from Redis |", "|-|-|-|")
        for spec in found:
            yield f"| `{_syntax(spec)}` | {spec.summary} | {spec.differs} |"
    yield ""


def _place(spec: CommandSpec) -> tuple[int, str, bytes]:
    """Types of values come first."""
    rank = OTHERS.index(spec.group) if spec.group in OTHERS else -1
    return rank, spec.group, spec.name


def _name(spec: CommandSpec) -> str:
    return spec.name.decode().replace("|", " ")


def _syntax(spec: CommandSpec) -> str:
    """Return its line of syntax as users know it from Redis."""
    line = re.sub(r"(?<=\w):\w+", "", spec.syntax.line)
    return re.sub(r"^(\w+) \.\.\.$", r"\1", line).replace("|", r"\|")


if __name__ == "__main__":
    PAGE.write_text(page())
