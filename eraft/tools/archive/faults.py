"""The archiver's log of work that it retries."""

import logging
import time
from typing import Final

logger = logging.getLogger("eraft.archive")

_QUIET_S: Final = 5.0
"""A fault is logged once it has lasted so long, and then each minute."""
REPEAT_S: Final = 60.0


class Fault:
    """The log lines of something that fails for a while."""

    def __init__(self, what: str) -> None:
        self._what = what
        self._due_s: float | None = None
        self._is_logged = False

    def note(self, why: object) -> None:
        now_s = time.monotonic()
        if self._due_s is None:
            self._due_s = now_s + _QUIET_S
        elif now_s >= self._due_s:
            self._due_s, self._is_logged = now_s + REPEAT_S, True
            logger.warning("cannot %s: %s", self._what, why)

    def end(self) -> None:
        if self._is_logged:
            logger.info("can %s again", self._what)
        self._due_s, self._is_logged = None, False
