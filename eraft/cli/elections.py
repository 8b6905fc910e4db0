"""Patience with changes of leader, which the balancer causes also in a healthy cluster."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeVar

from eraft.errors import EraftError

ELECTION_S: Final = 10.0

T = TypeVar("T")


def through_elections(attempt: Callable[[], T]) -> T:
    """Repeat an idempotent attempt that fails, for as long as an election may take."""
    deadline_s = time.monotonic() + ELECTION_S
    while time.monotonic() < deadline_s:
        with suppress(EraftError):
            return attempt()
        time.sleep(0.1)
    return attempt()
