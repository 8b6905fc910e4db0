"""Errors for a client that expects the other mode, and the advice that the log adds to them.

Libraries compare these errors with Redis's letter by letter, to choose their kind of client. So the
errors themselves cannot say what to do.
"""

import logging
from typing import Final

from eraft.shardkv.command_table.validation import CROSSSLOT
from eraft.shardkv.errors import TWO_DATABASES, error

logger = logging.getLogger("eraft.node")

NO_CLUSTER: Final = error(b"This instance has cluster support disabled")
NO_SELECT: Final = error(b"SELECT is not allowed in cluster mode")

NOT_STANDALONE: Final = {
    **dict.fromkeys((b"ASKING", b"CLUSTER", b"READONLY", b"READWRITE"), NO_CLUSTER),
    **dict.fromkeys((b"MOVE", b"SWAPDB"), TWO_DATABASES),
}
"""The commands that standalone mode refuses, with their errors."""

_USE_STANDALONE = "an application for a single Redis needs a cluster made with `--mode standalone`"
_ADVICE: Final = {
    NO_CLUSTER: "this cluster is in standalone mode: use a client for a single Redis, at any node",
    NO_SELECT: _USE_STANDALONE,
    CROSSSLOT: f"give the keys a common {{tag}}; {_USE_STANDALONE}",
}
_MOVED: Final = b"-MOVED "


class Advice:
    """Logs what to do when a client gets one of these errors, once for each."""

    def __init__(self) -> None:
        self._left = {b"-%b\r\n" % reply: text for reply, text in _ADVICE.items()}
        self._left[_MOVED] = f"this is normal for a cluster client; {_USE_STANDALONE}"

    def on_error(self, encoded: bytes) -> None:
        """Called with each error that a client gets."""
        if text := self._left.pop(_MOVED if encoded.startswith(_MOVED) else encoded, ""):
            logger.info('a client got "%s": %s', encoded[1:-2].decode(), text)
