"""The importer's REPLCONF ACK, which the source's WAIT counts like that of any replica.

The importer acknowledges a write as soon as the spool has it, because some clients wait for all
connected replicas. But it never does so before the replicas that a failover could promote.
Otherwise `WAIT 1` could return for a write that only the importer has, and that a failover loses.

FAILOVER pauses all writes, and turns to the first replica that has acknowledged every byte. So
beside such replicas the importer leaves out the last byte. A WAIT does not need it, because its
GETACK follows its write. Only a source that shuts down waits for that byte, and gets it.

The importer follows the source Redis as a replica. The *spool* is the directory in which it keeps
the received stream until that is replayed.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from eraft.tools.cluster_client import admin
from eraft.tools.importer.follow.clients import OWN_NAME
from eraft.tools.importer.source import Info

HEARTBEAT_S: Final = 1.0
_SOON_S: Final = 0.1
_MIN_PAUSE_S: Final = 0.001
_PAUSE_SHARE: Final = 1 / 8
"""While a WAIT waits for a slower replica, that is polled at this share of the time so far."""
_GETACK: Final = admin.encode("REPLCONF", "GETACK", "*")


class Acknowledger:
    """The offset to acknowledge, and the time for it. `connect` reaches the link's server."""

    def __init__(self, connect: Callable[[], admin.Connection], info: Info) -> None:
        self.connection: admin.Connection | None = None
        """A second connection for INFO, which the replication link cannot send."""
        self.due_s = 0.0
        """When the next acknowledgement is due."""
        self.pause_s = _SOON_S
        """The time from the last acknowledgement to the next one."""
        self._connect = connect
        self._replicas = _promotable(info)
        self._looked_s = 0.0
        """When the source was last asked for the offsets of its other replicas (`_replicas`)."""
        self._is_shutting_down = False
        self._asked = 0
        self._asked_s = 0.0
        """The offset before the last GETACK, and when that came."""
        self._tail = b""
        """The last bytes of the stream, in which a GETACK may have begun."""

    def close(self) -> None:
        """End the connection for INFO."""
        if self.connection is not None:
            self.connection.close()
            self.connection = None

    def on_received(self, data: bytes, end: int) -> None:
        """Called when the spool has more of the stream. A GETACK within a value does no harm."""
        window = self._tail + data
        self._tail = window[1 - len(_GETACK) :]
        if (at := window.rfind(_GETACK)) >= 0:
            self._asked = end - len(window) + at
            self.due_s = self._asked_s = time.monotonic()

    def next_offset(self, received: int) -> int:
        """Return the offset to acknowledge now, and set `due_s`."""
        if self._replicas or time.monotonic() - self._looked_s >= HEARTBEAT_S:
            self._look()
        if self._replicas and not self._is_shutting_down:
            received -= 1
        offset = min([received, *self._replicas])
        now_s = time.monotonic()
        # A WAIT is waiting for an offset that a slower replica has not reached yet.
        if offset < self._asked:
            pause_s = min(max((now_s - self._asked_s) * _PAUSE_SHARE, _MIN_PAUSE_S), _SOON_S)
        else:  # the stream starts at the first ACK after the source has seen its snapshot end
            pause_s = HEARTBEAT_S if self._tail else _SOON_S
        self.due_s = now_s + pause_s
        self.pause_s = pause_s
        return offset

    def _look(self) -> None:
        """Read the other replicas' offsets. If the source does not tell, the old ones stay."""
        self._looked_s = time.monotonic()
        try:
            if self.connection is None:
                self.connection = self._connect()
                with suppress(admin.Refused):
                    self.connection.call("CLIENT", "SETNAME", OWN_NAME)
            info = Info.read(self.connection.call("INFO", "server", "replication"))
        except (admin.Unreachable, admin.Refused):
            self.close()
            return
        self._replicas = _promotable(info)
        self._is_shutting_down = "shutdown_in_milliseconds" in info


def _promotable(info: Info) -> list[int]:
    """Return the offsets of the replicas that WAIT counts. An importer announces no port."""
    return [
        int(it["offset"])
        for it in info.records("slave").values()
        if it.get("state") == "online" and it.get("port") != "0"
    ]
