"""Moments and durations as users write and read them. A moment is in Unix ms."""

import re
import time
from datetime import UTC, datetime, timedelta
from typing import Final

from eraft.errors import ConfigError

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MS: Final = timedelta(milliseconds=1)
_DURATION: Final = re.compile(r"([0-9]{1,6})([smhd]) ?")
_ISO_8601: Final = re.compile(
    r"(\d{4}-\d\d-\d\d|\d{8}|\d{4}-?W\d\d-?\d)"
    r"([^\d+](?!\d\d-\d\d$)\d\d(:?\d\d(:?\d\d([.,]\d+)?)?)? ?(Z|[+-]\d\d(:?[0-5]\d){0,2})?)?"
)
"""The accepted forms. Python's own parser guesses: it reads 14.05 as 14:00:00.05, and skips PM."""
_UNIT_MS: Final = {"s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}


def now_ms() -> int:
    """Return the wall clock of this machine."""
    return time.time_ns() // 1_000_000


def shown(time_ms: int) -> str:
    """Return a moment as `read_moment` takes it."""
    return (_EPOCH + time_ms * _MS).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def read_duration(text: str) -> int:
    """Return a duration such as 90s, 1h30m or 7d in ms."""
    text = text.strip()
    total_ms = sum(int(count) * _UNIT_MS[unit] for count, unit in _DURATION.findall(text))
    if not total_ms or _DURATION.sub("", text):
        raise ConfigError(f"{text!r} is not a duration such as 90s, 1h30m or 7d")
    return total_ms


def read_moment(text: str, now_ms: int) -> int:
    """Return a moment in ISO 8601 with a zone, or one such as "10m ago"."""
    text = text.strip()
    if text.endswith("ago"):
        return max(now_ms - read_duration(text.removesuffix("ago")), 0)
    try:
        found = _ISO_8601.fullmatch(re.sub(" ?UTC$", "Z", text))
        moment = datetime.fromisoformat(re.sub(" (?=[Z+-])", "", found[0]) if found else "")
    except ValueError:
        raise ConfigError(f'{text!r} is not a time such as {shown(now_ms)} or "10m ago"') from None
    if moment.tzinfo is None:
        raise ConfigError(f"{text!r} has no time zone: add Z for UTC, or an offset such as +02:00")
    if moment > datetime.max.replace(tzinfo=UTC):
        raise ConfigError(f"{text!r} is too far in the future")
    return max((moment - _EPOCH) // _MS, 0)
