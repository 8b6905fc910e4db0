"""The retry policy of the clients: after which errors, and for how long.

The clients pass each command to `Retries` with one of three predicates. A write with an idempotency
token uses `unanswered`, because a repeat is always safe. In cluster mode, any other command uses
`refused`. In standalone mode, a read uses `disconnected`.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

from redis import exceptions

from eraft import limits

WITHIN_S: Final = 30.0
"""The default of the time for which a command is repeated."""
DEFAULTS: Final[dict[str, Any]] = {"socket_timeout": 5.0}
"""Newer versions of redis-py have this default. Older ones wait for ever for a node that hangs."""
_LONGEST_S: Final = limits.TOKEN_MS / 1000 / 2
"""The maximum of `within_s`. It is half of the time for which the server keeps a token, so that the
last attempt has the other half in which to arrive."""
_PAUSE_S: Final = 0.1
_FINAL: Final = (exceptions.AuthenticationError, exceptions.DataError, UnicodeError)
"""Permanent errors, which are not retried."""
_UNANSWERED: Final = (exceptions.ClusterError, exceptions.TryAgainError)
_UNANSWERED_TEXTS: Final = ("TIMEOUT", "MISCONF")
"""The codes of the error replies after which a write with a token is sent again."""


Repeats = Callable[[Exception], bool]
"""Returns whether a command is sent again after an error."""


class Retries:
    """Sends commands again for up to `within_s` seconds."""

    def __init__(self, within_s: float) -> None:
        if not 0 < within_s <= _LONGEST_S:
            raise ValueError(f"within_s has to be more than 0, and at most {_LONGEST_S:g}")
        self._within_s = within_s

    def run(self, send: Callable[[], Any], repeats: Repeats) -> Any:
        """Return the first reply to a command."""
        until_s = time.monotonic() + self._within_s
        # The first repeat has no pause, because after a redirection the right node is known.
        pause_s = 0.0
        is_in_doubt = False
        while True:
            try:
                return send()
            except Exception as error:
                self._check(error, repeats, until_s, is_in_doubt=is_in_doubt)
                is_in_doubt = is_in_doubt or _leaves_doubt(error)
            time.sleep(pause_s)
            pause_s = _PAUSE_S

    async def run_async(self, send: Callable[[], Awaitable[Any]], repeats: Repeats) -> Any:
        """Like `run`, for asyncio."""
        until_s = time.monotonic() + self._within_s
        pause_s = 0.0
        is_in_doubt = False
        while True:
            try:
                return await send()
            except Exception as error:
                self._check(error, repeats, until_s, is_in_doubt=is_in_doubt)
                is_in_doubt = is_in_doubt or _leaves_doubt(error)
            await asyncio.sleep(pause_s)
            pause_s = _PAUSE_S

    def _check(
        self, error: Exception, repeats: Repeats, until_s: float, *, is_in_doubt: bool
    ) -> None:
        """Return if the command is to be sent again. Otherwise raise its error, or TimeoutError.

        `is_in_doubt` says that an earlier attempt may have taken effect, or may still do so.
        """
        # OOM refuses only this attempt. An earlier one may still be under way at another node.
        is_undecided = is_in_doubt and isinstance(error, exceptions.OutOfMemoryError)
        if not (repeats(error) or is_undecided):
            raise error
        if time.monotonic() > until_s:
            raise exceptions.TimeoutError(f"outcome unknown after {self._within_s:g} s") from error


def _leaves_doubt(error: Exception) -> bool:
    """Return whether the attempt that has ended with an error may take effect all the same."""
    return not isinstance(error, exceptions.ResponseError) or str(error).startswith("TIMEOUT")


def refused(error: Exception) -> bool:
    """Return whether the node has redirected a command or knows no owner, without executing it."""
    # redis-py raises this exact class once its own attempts are used up, and the clients allow it
    # only one. Its subclasses stand for other errors.
    return type(error) is exceptions.ClusterError


def unanswered(error: Exception) -> bool:
    """Return whether a write with a token has no final reply yet, and so is sent again.

    Every error that is not a reply counts, even RuntimeError and AttributeError: redis-py
    raises these if other threads lose their connections or read the slot map meanwhile.
    """
    if isinstance(error, exceptions.ResponseError):
        return isinstance(error, _UNANSWERED) or str(error).startswith(_UNANSWERED_TEXTS)
    return not isinstance(error, _FINAL)


def disconnected(error: Exception) -> bool:
    """Return whether a connection has failed, so that a read needs another one."""
    return isinstance(error, exceptions.ConnectionError) and not isinstance(error, _FINAL)
