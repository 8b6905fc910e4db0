"""The lists of docs/reference/commands.md, from the declarations of the commands."""

import re
from collections.abc import Iterable, Iterator
from itertools import groupby

import eraft.node.node  # noqa: F401  declares all commands
from eraft.shardkv.command_table.missing_commands import MISSING
from eraft.shardkv.command_table.specs import CommandSpec, in_order
from tests.docs import markup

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
TITLES = {"hyperloglog": "HyperLogLog", "pubsub": "Pub/sub", "sorted-set": "Sorted set"}


def parts() -> dict[str, str]:
    commands = [spec for spec in in_order() if not spec.contains or spec.name == b"COMMAND"]
    commands = [spec for spec in commands if not spec.name.endswith(b"|HELP")]
    groups = [
        (TITLES.get(group, group.capitalize()), list(specs))
        for group, specs in groupby(sorted(commands, key=_place), key=lambda spec: spec.group)
    ]
    links = (
        f"[{title}](#{title.lower().replace(' ', '-').replace('/', '')})" for title, _ in groups
    )
    missing = [
        (", ".join(names.split()).replace("|", " "), f"{markup.capitalized(way_out)}.")
        for names, way_out in MISSING
    ]
    return {
        "index": ",\n".join(links),
        "groups": "\n\n".join(part for group in groups for part in _section(*group)),
        "missing": markup.table(("Commands", "What to do instead"), missing),
        "protocol_2": _names(it for it in commands if it.protocol == 2),
        "protocol_3": _names(it for it in commands if it.protocol == 3 and it.group in OTHERS),
        "protocol_4": _names(it for it in commands if it.protocol == 4),
    }


def _section(title: str, specs: list[CommandSpec]) -> Iterator[str]:
    yield f"## {title}"
    yield "\n".join(f"- `{_syntax(spec)}`:\n{_description(spec)}" for spec in specs)


def _description(spec: CommandSpec) -> str:
    note = spec.differs and f" **Note:** {spec.differs}"
    return markup.paragraph(f"{spec.summary}.{note}", "  ")


def _place(spec: CommandSpec) -> tuple[int, str, bytes]:
    """Types of values come first."""
    rank = OTHERS.index(spec.group) if spec.group in OTHERS else -1
    return rank, spec.group, spec.name


def _names(specs: Iterable[CommandSpec]) -> str:
    names = ", ".join(spec.name.decode().replace("|", " ") for spec in specs)
    return markup.paragraph(f"{names}.")


def _syntax(spec: CommandSpec) -> str:
    """Return its line of syntax as users know it from Redis."""
    line = re.sub(r"(?<=\w):\w+", "", spec.syntax.line)
    return re.sub(r"^(\w+) \.\.\.$", r"\1", line)
