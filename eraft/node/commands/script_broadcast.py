"""SCRIPT LOAD and SCRIPT FLUSH on all nodes, as the next EVALSHA may come to any of them.

    SCRIPTS   u8 action, u64 request id, the text of a script to load

Cluster clients load a script only at the leaders that they know, and then try EVALSHA only once.
For them the other nodes CACHE a copy, and evict it before their own scripts. A flush has them
UNCACHE only the copies from its node.

The sender waits for DONE from the nodes that are up. A node that misses a script answers NOSCRIPT,
as Redis does after a restart.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from eraft import limits
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.node.commands.script_cache import Scripts
from eraft.node.peers.outbox import Outbox
from eraft.node.turn import Turn
from eraft.shardkv.errors import CommandError

PROTOCOL: Final = 3
"""Nodes of earlier versions do not know the frame."""
LOAD, CACHE, FLUSH, DONE, UNCACHE = range(5)
_HEADER: Final = struct.Struct(">BQ")


class _Request(NamedTuple):
    awaited: set[int]
    deadline_s: float
    on_done: Callable[[], None]


class ScriptBroadcast:
    """Changes of the script cache on their way to other nodes, and from them."""

    def __init__(self, turn: Turn, outbox: Outbox, scripts: Scripts) -> None:
        self._turn = turn
        self._outbox = outbox
        self._scripts = scripts
        self._last_id = 0
        self._requests: dict[int, _Request] = {}

    def send(
        self, node_ids: set[int], action: int, source: bytes, on_done: Callable[[], None]
    ) -> None:
        """Have these nodes load a script, or flush; `on_done` is called even if some are silent."""
        if not node_ids:
            on_done()
            return
        self._last_id += 1
        deadline_s = self._turn.now_s + limits.SCRIPT_BROADCAST_S
        self._requests[self._last_id] = _Request(node_ids, deadline_s, on_done)
        frame = _encode(action, self._last_id, source)
        for node_id in sorted(node_ids):
            self._outbox.send_bulk(node_id, frame)  # small ones too, to keep their order

    def on_frame(self, node_id: int, body: bytes) -> None:
        """Called with the body of a SCRIPTS frame; ProtocolError if it is malformed."""
        if len(body) < _HEADER.size or body[0] > UNCACHE:
            raise ProtocolError("a frame about scripts is malformed")
        action, request_id = _HEADER.unpack_from(body)
        if action == DONE:
            self._on_done(node_id, request_id)
            return
        with suppress(CommandError):  # a slower machine may run out of time to compile a script
            if action == LOAD:
                self._scripts.add(body[_HEADER.size :], loaded=True)
            elif action == CACHE:
                self._scripts.add_copy(body[_HEADER.size :], node_id)
            elif action == FLUSH:
                self._scripts.clear()
            else:
                self._scripts.remove_copies(node_id)
        self._outbox.send_frame(node_id, _encode(DONE, request_id))

    def _on_done(self, node_id: int, request_id: int) -> None:
        request = self._requests.get(request_id)
        if request is not None:
            request.awaited.discard(node_id)
            if not request.awaited:
                self._requests.pop(request_id).on_done()

    def tick(self) -> None:
        """Stop waiting for nodes that do not answer."""
        for request_id, request in list(self._requests.items()):
            if request.deadline_s <= self._turn.now_s:
                self._requests.pop(request_id).on_done()


def _encode(action: int, request_id: int, source: bytes = b"") -> bytes:
    return frames.encode_frame(frames.SCRIPTS, _HEADER.pack(action, request_id) + source)
