"""The document and the data of the lessons' page, for both the server and the export."""

from __future__ import annotations

import inspect
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import eraft
from eraft import limits
from eraft.learn import LESSONS, Click, Lesson, play
from eraft.learn.message_fields import glossary
from eraft.net.http import document
from eraft.tools.learn.deciding_code import code_of
from eraft.tools.learn.own_file import mistakes_in

FOLDER = Path(__file__).with_name("page")
PARTS = (
    "style.css",
    "ring.js",
    "letters.js",
    "fields.js",
    "client.js",
    "logs.js",
    "panel.js",
    "page.js",
)


def run_of(
    lesson: Lesson, seed: int = 1, clicks: Sequence[Click] = (), until_ms: int = 0
) -> dict[str, Any]:
    """Play a lesson, and return its trace and its texts.

    Raises:
        CommandFailed: the scene does not work, perhaps only with these random times.
    """
    with mistakes_in(inspect.getfile(lesson.scene)):
        world = play(lesson, seed, clicks, until_ms)
        code = code_of(lesson)
    return {
        **world.recording.trace(),
        "version": eraft.__version__,
        "most_clicks": limits.LEARN_CLICKS,
        "glossary": glossary(),
        "lesson": lesson.name,
        "question": lesson.question,
        "text": lesson.text,
        "try": lesson.try_this,
        "answer": lesson.answer,
        "exercise": world.exercise_ms,
        "timing": lesson.timing,
        "code": code,
        "rule": lesson.rule,
        "paper": lesson.paper,
        "lessons": [[item.name, item.question] for item in LESSONS.values()],
    }


def page_of(recorded: dict[str, Any] | None = None) -> str:
    """Return the page. With a `recorded` run it shows only that run, and needs no server."""
    parts = (FOLDER / name for name in PARTS)
    page = document.assemble(FOLDER / "page.html", document.ELEMENTS, *parts).decode()
    # Without a literal "<", no text of a lesson can end the script element.
    data = json.dumps(recorded, separators=(",", ":")).replace("<", "\\u003c")
    return page.replace("/* recorded */", data)
