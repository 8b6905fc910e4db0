"""The source code that `eraft learn` shows with a lesson: the function that decides it.

A lesson plays a scene with the real Raft core. Its `code` is the function of that core whose rule
it teaches, and its `line` is a text in the decisive line.
"""

from __future__ import annotations

import ast
import inspect
import sys
import textwrap
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from eraft.errors import ConfigError
from eraft.learn import Lesson


def code_of(lesson: Lesson) -> dict[str, str]:
    """Return the code that decides a lesson, and where it is; nothing if the lesson names none."""
    if not lesson.code:
        return {}
    source = _source_of(lesson.code)
    if lesson.line not in source:
        raise ConfigError(f"no line of {lesson.code.__qualname__} has {lesson.line!r}")
    return {
        "name": lesson.code.__qualname__,
        "where": f"{lesson.code.__module__.replace('.', '/')}.py",
        "source": source,
        "line": lesson.line,
    }


def _source_of(function: Callable[..., Any]) -> str:
    """Return the source of a function; `inspect` finds none for one that is compiled in place."""
    with suppress(OSError, TypeError):
        return textwrap.dedent(inspect.getsource(function))
    path = Path(inspect.getfile(sys.modules[function.__module__]))
    text = path.with_name(path.name.partition(".")[0] + ".py").read_text()
    node: Any = ast.parse(text)
    for name in function.__qualname__.split("."):
        node = next(it for it in node.body if getattr(it, "name", "") == name)
    first = min(it.lineno for it in (node, *node.decorator_list))
    return textwrap.dedent("".join(text.splitlines(keepends=True)[first - 1 : node.end_lineno]))
