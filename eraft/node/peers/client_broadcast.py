"""Broadcast of CLIENT LIST, CLIENT KILL and CLIENT UNBLOCK to the other nodes.

In standalone mode, each node acts as the whole Redis, so these commands must cover the clients of
all nodes. `commands/other_clients.py` executes them. Requests and answers use one kind of frame:

    CLIENTS   u8 0 for a request or 1 for its answer, u64 request id, a value in `reply_codec`

The value of a request is the command's arguments. That of an answer is the lines about the node's
own clients, or how many of them the command has hit.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Generator
from typing import Any, Final, TypeAlias

from eraft import schema
from eraft._impl import frames, reply_codec
from eraft.errors import ProtocolError
from eraft.node.peers.broadcasts import Broadcasts
from eraft.node.peers.channel import Channel
from eraft.node.turn import Job, Turn

CLIENT_BROADCAST_S = 1.0  # the max time for which a command waits for the other nodes
_REQUEST, _ANSWER = range(2)
_HEADER: Final = struct.Struct(">BQ")

Part: TypeAlias = bytes | int
"""One node's share of a reply."""
Slices: TypeAlias = Generator[None, None, Part]
"""The work on another node's request. It yields between turns, and returns this node's share."""


class ClientBroadcast:
    """Sends commands about clients to other nodes, and answers those of other nodes."""

    def __init__(self, turn: Turn, channel: Channel) -> None:
        self._turn = turn
        self._channel = channel
        self.requests = Broadcasts[Part](turn)

    def send(
        self, node_ids: set[int], args: list[bytes], on_done: Callable[[dict[int, Part]], None]
    ) -> None:
        """Have these nodes execute a command; `on_done` gets the parts of those that answer."""
        request_id = self.requests.begin(node_ids, CLIENT_BROADCAST_S, on_done)
        for node_id in sorted(node_ids):
            self._send(node_id, _REQUEST, request_id, args)

    def on_frame(self, execute: Callable[[list[bytes]], Slices], node_id: int, body: bytes) -> None:
        """Called with the body of a CLIENTS frame; ProtocolError if it is malformed."""
        action, request_id = schema.unpack(_HEADER, body, "CLIENTS body", is_head=True)
        value: Any = reply_codec.decode(body[_HEADER.size :])
        if action == _ANSWER and isinstance(value, (bytes, int)):
            self.requests.on_answer(node_id, request_id, value)
        elif action == _REQUEST and type(value) is list and all(type(it) is bytes for it in value):
            self._answer(node_id, request_id, execute(value))
        else:
            raise ProtocolError("a frame about clients is malformed")

    def _answer(self, node_id: int, request_id: int, slices: Slices) -> None:
        """Work on a request for as long as its sender waits, so that requests cannot pile up."""
        turn = self._turn
        deadline_s = self._turn.now_s + CLIENT_BROADCAST_S

        def send(part: Part) -> None:
            self._send(node_id, _ANSWER, request_id, part)

        # Once the last function returns True, the job ends without an answer.
        turn.start(Job(slices, send, lambda: turn.now_s >= deadline_s))

    def _send(self, node_id: int, action: int, request_id: int, value: Any) -> None:
        body = _HEADER.pack(action, request_id) + reply_codec.encode(value)
        self._channel.send(node_id, frames.CLIENTS, body)
