"""SCRIPT LOAD, FLUSH and KILL on all nodes, as a script may run on any of them.

The node that gets such a command sends the others a frame with an action:

    SCRIPTS   u8 action, u64 request id, the text of a script to load

LOAD, FLUSH and KILL have the receiver do the same as the command. Cluster clients need two more
actions. They load a script only at the leaders that they know, and then try EVALSHA only once. So
with CACHE, the other nodes keep a copy, which they evict before the scripts that were loaded there.
After a flush, UNCACHE removes only the copies that came from the sending node. A front that lacks a
script also gets a copy, from the leader.

The sender waits for an answer from each node that is up. That is KILLED if the node had a script to
stop, and otherwise DONE. A node that has missed a script later answers NOSCRIPT, as Redis does
after a restart.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from eraft import limits, schema
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.node.peers.broadcasts import Broadcasts
from eraft.node.peers.outbox import Outbox
from eraft.node.scripts.script_cache import Scripts
from eraft.node.turn import Turn
from eraft.shardkv.errors import CommandError

LOAD, CACHE, FLUSH, DONE, UNCACHE, KILL, KILLED = range(7)
_HEADER: Final = struct.Struct(">BQ")


class ScriptBroadcast:
    """Changes of the script cache on their way to other nodes, and from them."""

    def __init__(self, turn: Turn, outbox: Outbox, scripts: Scripts) -> None:
        self._outbox = outbox
        self._scripts = scripts
        self.requests = Broadcasts[bool](turn)

    def send(
        self, node_ids: set[int], action: int, source: bytes, on_done: Callable[[bool], None]
    ) -> None:
        """Have these nodes take an action. `on_done` is called even if some are silent.

        The argument of `on_done` is whether one of the nodes has stopped a script.
        """
        request_id = self.requests.begin(
            node_ids, limits.SCRIPT_BROADCAST_S, lambda killed: on_done(any(killed.values()))
        )
        frame = _encode(action, request_id, source)
        for node_id in sorted(node_ids):
            # Small frames take the bulk connection too, so that all actions keep their order.
            self._outbox.send_bulk(node_id, frame)

    def on_frame(self, node_id: int, body: bytes) -> None:
        """Called with the body of a SCRIPTS frame; ProtocolError if it is malformed."""
        action, request_id = schema.unpack(_HEADER, body, "SCRIPTS body", is_head=True)
        if action > KILLED:
            raise ProtocolError(f"SCRIPTS body with the unknown action {action}")
        if action in (DONE, KILLED):
            self.requests.on_answer(node_id, request_id, action == KILLED)
            return
        answer = DONE
        with suppress(CommandError):  # a slower machine may run out of time to compile a script
            if action == LOAD:
                self._scripts.add(body[_HEADER.size :], loaded=True)
            elif action == CACHE:
                self._scripts.add_copy(body[_HEADER.size :], node_id)
            elif action == FLUSH:
                self._scripts.clear()
            elif action == UNCACHE:
                self._scripts.remove_copies(node_id)
            elif self._scripts.kill():
                answer = KILLED
        self._outbox.send_frame(node_id, _encode(answer, request_id))


def copy_of(source: bytes) -> bytes:
    """Return the body of a frame that has a node cache a script. Nobody waits for the answer."""
    return _HEADER.pack(CACHE, 0) + source


def _encode(action: int, request_id: int, source: bytes = b"") -> bytes:
    return frames.encode_frame(frames.SCRIPTS, _HEADER.pack(action, request_id) + source)
