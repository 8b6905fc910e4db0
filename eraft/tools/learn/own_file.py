"""User-written lesson files, and error reports for them."""

from __future__ import annotations

import contextlib
import runpy
import signal
import traceback
from collections.abc import Iterator

from eraft import limits
from eraft.learn import LESSONS, Lesson, play
from eraft.tools.failures import CommandFailed
from eraft.tools.learn.deciding_code import code_of


def first_lesson(path: str) -> Lesson:
    """Add the lessons of a user's file, and return the first one.

    Each lesson is played once, so that an error appears in the terminal and not as an empty page.
    """
    known = {*LESSONS.values()}
    with mistakes_in(path):
        runpy.run_path(path)
        own = [lesson for lesson in LESSONS.values() if lesson not in known]
        for lesson in own:
            play(lesson)
            code_of(lesson)
    if not own:
        raise CommandFailed(f"{path} has no function with the decorator `lesson`")
    return own[0]


@contextlib.contextmanager
def mistakes_in(path: str) -> Iterator[None]:
    """Report an error or an endless loop in a lesson file with its line number.

    Signals reach only the main thread of a process, so this works only there.
    """

    def give_up(*_: object) -> None:
        raise TimeoutError(
            f"still running after {limits.LEARN_SCENE_S} s: is there an endless loop?"
        )

    signal.signal(signal.SIGVTALRM, give_up)
    signal.setitimer(signal.ITIMER_VIRTUAL, limits.LEARN_SCENE_S)
    try:
        yield
    except Exception as error:
        steps = traceback.extract_tb(error.__traceback__)
        lines = [f", line {step.lineno}" for step in steps if step.filename == path]
        where = path + "".join(lines[-1:])
        raise CommandFailed(f"{where}: {type(error).__name__}: {error}") from error
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
