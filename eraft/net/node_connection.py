"""The base class of a node's connections, and the rule for errors in callbacks.

An error that belongs to one connection ends that connection, never the node. Only a broken
invariant of the state, the log or the store stops a node (`errors.stops_node`).

Every callback of a connection has to follow this rule, usually by `closes_on_error`. If the node
calls the callback in its turn, an escaping error would stop the node. If the event loop calls it,
the loop might leave a connection open that is no longer read. `guarded` applies the rule to
callbacks that belong to no connection.
"""

from __future__ import annotations

import errno
import functools
import logging
from collections.abc import Callable
from typing import Concatenate, ParamSpec, TypeVar

from eraft.errors import stops_node
from eraft.net.shell import Shell

logger = logging.getLogger("eraft.net")

_UNREACHABLE = (errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH)


def is_network_error(error: object) -> bool:
    """Return whether the other end of a connection is gone, which deserves no traceback."""
    return isinstance(error, ConnectionError) or getattr(error, "errno", 0) in _UNREACHABLE


class NodeConnection:
    """The base of all connections of a node."""

    def __init__(self, shell: Shell) -> None:
        self.shell = shell

    @property
    def busy(self) -> bool:
        """Whether the connection is doing something, not only open."""
        return False

    def abort(self) -> None:
        """Close the socket at once, if there is one."""
        raise NotImplementedError

    def close_on_error(self, error: Exception) -> None:
        """End the connection after an error in a callback; a broken invariant stops the node."""
        if stops_node(error):
            self.shell.fail(error)
        elif not is_network_error(error):
            logger.error("closed a connection after an unexpected error", exc_info=error)
        self.abort()


def guarded(shell: Shell, callback: Callable[[], None]) -> None:
    """Call a callback that belongs to no connection; a broken invariant in it stops the node.

    The exception handler of the event loop cannot do this, because the loop may belong to a program
    that embeds the node.
    """
    try:
        callback()
    except Exception as error:
        if stops_node(error):
            shell.fail(error)
        elif not is_network_error(error):
            logger.error("unexpected error; the node keeps running", exc_info=error)


C = TypeVar("C", bound=NodeConnection)
P = ParamSpec("P")
T = TypeVar("T")


def closes_on_error(
    callback: Callable[Concatenate[C, P], T],
) -> Callable[Concatenate[C, P], T | None]:
    """Wrap a callback of a connection, so that its errors go to `close_on_error`."""

    @functools.wraps(callback)
    def wrapped(connection: C, /, *args: P.args, **kwargs: P.kwargs) -> T | None:
        try:
            return callback(connection, *args, **kwargs)
        except Exception as error:
            connection.close_on_error(error)
            return None

    return wrapped
