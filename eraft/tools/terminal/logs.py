"""Log formatters of `eraft serve` and `eraft up`: text, JSON, and systemd's journal."""

from __future__ import annotations

import logging
import os
import time
from logging.handlers import WatchedFileHandler
from typing import Final

import orjson

TIME: Final = "%Y-%m-%dT%H:%M:%S"

SPEAKER: Final = "ERAFT_LOG_NODE"
"""The environment variable in which `eraft up` gives a node its number: all nodes share one log."""

_STDERR: Final = 2
_CONTROLS: Final = {n: f"\\x{n:02x}" for n in (*range(0x20), *range(0x7F, 0xA0)) if n != 0x0A}
_ONE_LINE: Final = {**_CONTROLS, 0x0A: "\\n"}
"""Escapes against log injection: a message may contain untrusted input."""

_PRIORITIES: Final = {logging.CRITICAL: 2, logging.ERROR: 3, logging.WARNING: 4, logging.INFO: 6}
"""Syslog priorities, by log level."""


class TextFormatter(logging.Formatter):
    """One line for each event: time in UTC, level, the node if several share the log, text."""

    def __init__(self, node: str = "") -> None:
        super().__init__(datefmt=TIME)
        self.converter = time.gmtime
        self._node = node

    def format(self, record: logging.LogRecord) -> str:
        """Return the line of an event, and those of its traceback."""
        node = f"[node {self._node}] " if self._node else ""
        message = record.getMessage().translate(_ONE_LINE)
        line = f"{self._when(record)} {record.levelname} {node}{message}"
        if record.exc_info:
            line += "\n" + self.formatException(record.exc_info).translate(_CONTROLS)
        return line

    def _when(self, record: logging.LogRecord) -> str:
        return f"{self.formatTime(record, TIME)}.{int(record.msecs):03d}Z"


class JsonFormatter(TextFormatter):
    """One JSON object for each event, and nothing else: a traceback is in its field `error`."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the line of an event."""
        event: dict[str, object] = {
            "time": self._when(record),
            "level": record.levelname.lower(),
            "message": _encodable(record.getMessage()),
            "part": record.name,
        }
        if self._node:
            event["node"] = int(self._node)
        if record.exc_info:
            event["error"] = _encodable(self.formatException(record.exc_info))
        return orjson.dumps(event, default=str).decode()


class JournalFormatter(logging.Formatter):
    """Lines that tell systemd's journal their priority, for `journalctl -p`."""

    def __init__(self, lines: logging.Formatter) -> None:
        super().__init__()
        self._lines = lines

    def format(self, record: logging.LogRecord) -> str:
        """Prefix each line with its priority, which the journal strips."""
        priority = f"<{_PRIORITIES.get(record.levelno, 6)}>"
        return priority + self._lines.format(record).replace("\n", f"\n{priority}")


def start(log_format: str, level: int = logging.INFO, file: str = "") -> None:
    """Log to a file, which logrotate may replace, or for "" to standard error."""
    handler = WatchedFileHandler(file, encoding="utf-8") if file else logging.StreamHandler()
    lines = _formatter(log_format)
    handler.setFormatter(JournalFormatter(lines) if not file and _goes_to_journal() else lines)
    logger = logging.getLogger("eraft")
    logger.addHandler(handler)
    logger.setLevel(level)


def _formatter(log_format: str) -> logging.Formatter:
    node = os.environ.get(SPEAKER, "")
    node = node if node.isdecimal() else ""
    return JsonFormatter(node) if log_format == "json" else TextFormatter(node)


def _goes_to_journal() -> bool:
    """Whether standard error is the stream that systemd has connected to its journal."""
    stream = os.environ.get("JOURNAL_STREAM")
    if stream is None:
        return False
    stat = os.fstat(_STDERR)
    return stream == f"{stat.st_dev}:{stat.st_ino}"


def _encodable(text: str) -> str:
    """Escape surrogates, which JSON refuses. File names that are not UTF-8 have them."""
    return text.encode(errors="backslashreplace").decode()
