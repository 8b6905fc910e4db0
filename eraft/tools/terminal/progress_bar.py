"""The progress bar and the rate limit of backups, exports and imports."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable

from eraft.tools.failures import Cancelled
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.layout import size

_SHOW_S = 0.2
"""The shortest interval between two updates on a terminal."""
_LINE_S = 10.0
"""The same without a terminal, where each update is a line of its own."""


class ProgressBar:
    """A thread-safe byte counter that shows progress on standard error."""

    def __init__(self, name: str, total_bytes: int = 0, bytes_per_s: int = 0) -> None:
        """`total_bytes` is 0 if it is unknown, and `bytes_per_s` is 0 for no rate limit."""
        self.done_bytes = 0
        self.stopped = False
        """Set by a thread that has failed, to end the work of the others."""
        self._name = name
        self.share: Callable[[], float] | None = None
        """Returns how much of the work is done."""
        if total_bytes:
            self.share = lambda: self.done_bytes / total_bytes
        self._bytes_per_s = bytes_per_s
        self._lock = threading.Lock()
        self._began_s = time.monotonic()
        self._shown_s = self._began_s

    @property
    def elapsed_s(self) -> float:
        """Time since the beginning."""
        return time.monotonic() - self._began_s

    def check(self) -> None:
        """Raise Cancelled once another thread has failed."""
        if self.stopped:
            raise Cancelled("stopped, because another part failed")

    def add(self, size_bytes: int) -> None:
        """Count data; wait if it came too fast. Raises as `check`."""
        self.check()
        with self._lock:
            self.done_bytes += size_bytes
            self.show(self._progress)
            ahead_s = (
                self.done_bytes / self._bytes_per_s - self.elapsed_s if self._bytes_per_s else 0
            )
        if ahead_s > 0:
            time.sleep(ahead_s)

    def wait(self, duration_s: float) -> None:
        """Sleep. Raises as `check`."""
        end_s = time.monotonic() + duration_s
        while time.monotonic() < end_s:
            self.check()
            time.sleep(_SHOW_S)

    def say(self, line: str) -> None:
        """Print a line of its own."""
        progress_line.clear()
        print(f"{self._name}: {line}", file=sys.stderr, flush=True)

    def rate(self) -> str:
        """Return the size and the speed of all data."""
        speed = size(int(self.done_bytes / max(self.elapsed_s, 0.001)))
        return f"{size(self.done_bytes)}, {speed}/s"

    def show(self, text: Callable[[], str]) -> None:
        """Show how far the work is, unless that was just done; without a terminal, as a line."""
        now_s = time.monotonic()
        terminal = sys.stderr.isatty()
        if now_s - self._shown_s < (_SHOW_S if terminal else _LINE_S):
            return
        self._shown_s = now_s
        if terminal:
            progress_line.show(f"{self._name}: {text()}")
        else:
            self.say(text())

    def _progress(self) -> str:
        if self.share is None:
            return self.rate()
        return f"{progress_line.bar(self.share(), self.elapsed_s)}, {self.rate()}"
