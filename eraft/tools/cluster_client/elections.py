"""Retries that outlast a change of leader. The balancer causes those even in a healthy cluster."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, TypeVar

from eraft.errors import EraftError
from eraft.tools.cluster_client import admin
from eraft.tools.failures import Cancelled

ELECTION_S: Final = 10.0
"""How long an attempt is repeated by default."""
_POLL_S: Final = 0.05
_FORBIDDEN: Final = ("NOAUTH", "NOPERM", "DENIED")
"""The error codes that are never retried. WRONGPASS is retried, because a node may not yet know the
user that a restore has just created.
"""

T = TypeVar("T")


def through_elections(
    attempt: Callable[[], T],
    until: Callable[[T], bool] = lambda _: True,
    timeout_s: float | None = None,
    retried: type[EraftError] = EraftError,
) -> T:
    """Repeat an idempotent attempt until it has an acceptable result or a permanent error.

    After the timeout, ELECTION_S by default, the outcome of one last attempt stands.
    """
    deadline_s = time.monotonic() + (ELECTION_S if timeout_s is None else timeout_s)
    while time.monotonic() < deadline_s:
        try:
            if until(result := attempt()):
                return result
        except retried as error:
            if is_permanent(error):
                raise
        time.sleep(_POLL_S)
    return attempt()


def is_permanent(error: EraftError) -> bool:
    """Return whether waiting is sure to be useless. A deposed leader's refusals have no code."""
    return isinstance(error, admin.WrongPort | admin.Unsupported | Cancelled) or (
        isinstance(error, admin.Refused) and str(error).startswith(_FORBIDDEN)
    )
