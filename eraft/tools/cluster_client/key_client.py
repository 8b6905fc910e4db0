"""A client for single commands on the keys of one database, for `eraft queues requeue`.

It repeats a command through redirections and failovers.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Mapping
from typing import Final

from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed

_RETRY_S: Final = 60.0
"""How long one command is repeated."""
_PAUSE_S: Final = 0.2
_PASSING: Final = ("MOVED", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "TIMEOUT")
"""The codes of errors that an election or a move ends."""


class KeyClient:
    """One connection to a client port, as the user of the command line."""

    def __init__(self, addresses: Mapping[str, str], database: int) -> None:
        """`addresses` maps each node's advertised client address to the address to dial."""
        self._dialled = addresses
        self._nodes = deque(addresses)
        self._database = database
        self._connection: admin.Connection | None = None

    def close(self) -> None:
        """End the connection."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def call(self, command: list[bytes]) -> admin.Reply:
        """Return the reply to a command that may be repeated; Refused if it is an error."""
        deadline_s = time.monotonic() + _RETRY_S
        while True:
            try:
                return self._connected().call(*command)
            except admin.Unreachable as error:
                why = str(error)
            except admin.Refused as error:
                why = str(error)
                if not why.startswith(_PASSING):
                    raise
            if time.monotonic() > deadline_s:
                raise CommandFailed(f"no node has answered for {_RETRY_S:g} s: {why}")
            self._choose_node(why)

    def _choose_node(self, why: str) -> None:
        self.close()
        leader = why.rpartition(" ")[2]
        if why.startswith("MOVED") and leader in self._nodes:
            self._nodes.rotate(-self._nodes.index(leader))
        else:
            self._nodes.rotate(-1)
        time.sleep(_PAUSE_S)

    def _connected(self) -> admin.Connection:
        if self._connection is None:
            self._connection = admin.Connection(self._dialled[self._nodes[0]])
            if self._database:
                try:
                    self._connection.call("SELECT", self._database)
                except BaseException:  # later commands must not reach database 0
                    self.close()
                    raise
        return self._connection
