"""Lets compiled code call the declared functions of commands, without leaving its loops.

Only the compiled twin does that. Here all commands go to their functions anyway.
"""

from collections.abc import Callable, Iterable
from typing import Any, TypeAlias

__all__ = ["declare"]

Declared: TypeAlias = tuple[Any, bool]
"""The `CommandSpec` of a command, and whether it writes."""


def declare(
    commands: Iterable[Declared],
    failures: tuple[type[Exception], ...],
    type_of: Callable[[int], Any],
    least_budget: Callable[[Any], Any],
    notify_changes: Callable[..., None],
    read_pieces: Callable[..., bytes],
) -> None:
    """Register the declared functions as fallbacks, for all forms that lack a compiled handler.

    `failures` are the exceptions that Python turns into error replies. The other arguments are the
    functions of `eraft.shardkv.types` that the view needs, and this layer cannot import.
    """
