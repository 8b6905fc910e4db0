"""Log lines for work that the archiver retries. A short failure is not logged."""

import logging
import time
from typing import Final

logger = logging.getLogger("eraft.archive")

_QUIET_S: Final = 5.0
"""A fault is first logged once it has lasted this long."""
REPEAT_S: Final = 60.0
"""The interval at which a lasting fault is logged again."""


class Fault:
    """The state of one activity. Call `note` after each failure, and `end` after a success."""

    def __init__(self, what: str) -> None:
        self._what = what
        self._due_s: float | None = None
        self._is_logged = False

    def note(self, why: object) -> None:
        now_s = time.monotonic()
        if self._due_s is None:
            self._due_s = now_s + _QUIET_S
        elif now_s >= self._due_s:
            self._due_s = now_s + REPEAT_S
            self._is_logged = True
            logger.warning("cannot %s: %s", self._what, why)

    def end(self) -> None:
        if self._is_logged:
            logger.info("can %s again", self._what)
        self._due_s = None
        self._is_logged = False
