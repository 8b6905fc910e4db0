"""The split of `eraft dev`'s command line into its own flags and Redis's directives.

Like redis-server, the command takes any directive of redis.conf as `--name value ...`. argparse
cannot parse those, so the parser in `cli/main.py` calls `split` first.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from typing import Final

from eraft._impl import inline_commands
from eraft.tools.dev.directives import COMMAND_LINE, Directive, directive_of

_ABBREVIATED: Final = ("port", "dir", "json", "help")
"""The flags that may be abbreviated. Earlier releases had only these, and took any prefix of
them."""


def split(words: Sequence[str], own: Collection[str]) -> tuple[list[str], list[Directive]]:
    """Return the words for argparse, and the directives. `own` names the flags of argparse."""
    kept: list[str] = []
    # Each group is a directive with its values. `current` is the list that took the last word.
    groups: list[list[str]] = []
    current = kept
    for word in words:
        if current is not kept and _is_value(word, current):
            current.append(word)
        elif not word.startswith("--") or word == "--":
            kept.append(word)
            current = kept
        else:
            name, *values = _words_of(word)
            name = next((it for it in _ABBREVIATED if name and it.startswith(name)), name)
            if name in own:
                kept += [f"--{name}={values[0]}", *values[1:]] if values else [f"--{name}"]
                current = kept
            else:
                current = [name, *values]
                groups.append(current)
    return kept, [directive_of([*map(os.fsencode, it)], COMMAND_LINE) for it in groups]


def _is_value(word: str, group: list[str]) -> bool:
    """Return whether a word belongs to a directive. Its first value may look like a flag."""
    # Only `save` may stand without a value: Redis reads `--save --port 1` as `--save "" --port 1`.
    if len(group) == 1 and group[0] != "save":
        return True
    # `-` and `-h` are for argparse: a redis.conf on standard input, and the help.
    return not word.startswith("--") and word not in ("-", "-h")


def _words_of(flag: str) -> list[str]:
    """Return name and values of `--name`, of `--name=value`, or of `--name value` in one word."""
    name, equals, value = flag[2:].partition("=")
    if " " not in name:
        return [name.lower(), value] if equals else [name.lower()]
    name, _, value = flag[2:].partition(" ")
    values = inline_commands.split(os.fsencode(value))
    # With an unbalanced quote there is no value, for which the directive is refused.
    return [name.lower(), *map(os.fsdecode, values or ())]
