"""The pages of docs/runbooks, and the commands on them."""

from __future__ import annotations

import re
import textwrap
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
RUNBOOKS = ROOT / "docs/runbooks"


class Example(NamedTuple):
    """A command of a page, and the lines of its output that the page shows."""

    command: str
    lines: list[str]


def blocks(page: str, language: str) -> list[str]:
    """Return the code blocks of a runbook, also those within lists."""
    text = (RUNBOOKS / page).read_text()
    found = re.findall(rf"^ *```{language}\n(.*?)^ *```$", text, re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(block) for block in found]


def examples(page: str) -> list[Example]:
    """Return the commands in the console blocks of a runbook."""
    parts = re.split(r"^\$ ", "".join(blocks(page, "console")), flags=re.MULTILINE)[1:]
    return [
        Example(command, [it for it in lines if it != "..."])
        for command, *lines in map(str.splitlines, parts)
    ]
