"""`eraft learn --export`: all lessons as pages that need no server."""

from __future__ import annotations

import html
import re
from pathlib import Path
from urllib.parse import quote

from eraft.learn import LESSONS
from eraft.net.http import document
from eraft.tools.failures import CommandFailed
from eraft.tools.learn.page_content import FOLDER, page_of, run_of

INDEX = "index.html"
GENERATOR = b'<meta name="generator" content="eraft learn">'
"""Each exported page has this near its beginning. A file without it is never replaced."""


def export(directory: Path) -> Path:
    """Write a page for each lesson, and an index. Return the path of the index.

    Raises:
        CommandFailed: a lesson does not work, or the pages cannot be written there.
    """
    lessons = {_file_of(name): lesson for name, lesson in LESSONS.items()}
    try:
        _check(directory, [directory / name for name in (*lessons, INDEX)])
        pages = {name: page_of(run_of(lesson)) for name, lesson in lessons.items()}
        pages[INDEX] = _index()
        directory.mkdir(parents=True, exist_ok=True)
        for name, page in pages.items():
            (directory / name).write_text(page, "utf-8", errors="replace")
    except OSError as error:
        raise CommandFailed(
            f"cannot write {error.filename or directory}: {error.strerror}"
        ) from None
    return directory / INDEX


def _file_of(name: str) -> str:
    if not re.fullmatch(r"[\w-]+", name) or f"{name.lower()}.html" == INDEX:
        raise CommandFailed(f"a lesson named {name!r} cannot be exported: rename its function")
    return f"{name}.html"


def _check(directory: Path, paths: list[Path]) -> None:
    """Refuse before the first page is written, so that a refusal changes nothing."""
    if directory.exists() and not directory.is_dir():
        raise CommandFailed(f"{directory} is not a directory")
    for path in paths:
        if path.exists() and not (path.is_file() and GENERATOR in path.read_bytes()):
            raise CommandFailed(
                f"{path} is not from an earlier export: remove it, or choose another directory"
            )


def _index() -> str:
    links = (
        f'<li><a href="{quote(_file_of(name))}">{html.escape(lesson.question)}</a></li>'
        for name, lesson in LESSONS.items()
    )
    page = document.assemble(FOLDER / INDEX, FOLDER / "style.css").decode()
    return page.replace("<!-- lessons -->", "\n".join(links))
