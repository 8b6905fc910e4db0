"""The pages of docs/runbooks, and the commands on them."""

from __future__ import annotations

import re
from typing import NamedTuple

from tests.docs.pages import DOCS, blocks

RUNBOOKS = DOCS / "runbooks"


class Example(NamedTuple):
    """A command of a page, and the lines of its output that the page shows."""

    command: str
    lines: list[str]


def examples(page: str) -> list[Example]:
    """Return the commands in the console blocks of a runbook."""
    parts = re.split(r"^\$ ", "".join(blocks(RUNBOOKS / page, "console")), flags=re.MULTILINE)[1:]
    return [
        Example(command, [it for it in lines if it != "..."])
        for command, *lines in map(str.splitlines, parts)
    ]
