"""The output buffer limits of subscribers: a slow one is disconnected, and no message is dropped.

This implements Redis's `client-output-buffer-limit pubsub`. It also disconnects the slowest
subscribers when together they hold too much of the memory for clients. Pub/sub, MONITOR and client
tracking call `watch` after each push.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.reply_queue import EVICTED_DIVISOR, ClientMemory
from eraft.node.turn import Turn


class SlowSubscribers:
    """The connections that have not yet read all their pushes.

    `read_limits` returns the hard limit, the soft limit, and the seconds for which a connection may
    exceed the soft one. A limit of 0 means none, but the output limit for all clients still holds.
    """

    def __init__(
        self, turn: Turn, memory: ClientMemory, read_limits: Callable[[], tuple[int, ...]]
    ) -> None:
        self._turn = turn
        self._memory = memory
        self._read_limits = read_limits
        self._behind: dict[ConnectedClient, float] = {}
        """By connection: since when it has been above the soft limit, inf if it is not."""
        self._search_bytes = 0.0
        """The slowest are looked for again in this tick only if client memory exceeds this."""

    def watch(self, client: ConnectedClient) -> None:
        """Apply the limits to a connection that has got a push."""
        # Only a connection that holds much memory is counted. Any other is below all limits.
        if client.replies.counted:
            self._check(client)
            self._free_memory()

    def tick(self) -> None:
        """Apply the soft limit, and forget the connections that have caught up."""
        self._search_bytes = 0
        for client in list(self._behind):
            self._check(client)

    def _check(self, client: ConnectedClient) -> None:
        hard_bytes, soft_bytes, soft_s = self._read_limits()
        waiting_bytes = self._waiting_bytes(client)
        now_s = self._turn.now_s
        since_s = min(self._behind.pop(client, inf), now_s)
        if not 0 < soft_bytes <= waiting_bytes:
            since_s = inf
        hard_bytes = hard_bytes or self._memory.output_limit_bytes
        if waiting_bytes >= hard_bytes or now_s - since_s > soft_s:
            client.evict("it reads too slowly for client-output-buffer-limit pubsub", at_once=True)
        elif waiting_bytes > 0:
            self._behind[client] = since_s

    def _free_memory(self) -> None:
        """End the slowest subscribers before the commands of others have to wait for memory."""
        memory = self._memory
        limit_bytes = memory.subscriber_bytes
        if memory.held_bytes <= max(limit_bytes, self._search_bytes):
            return
        # CLIENT NO-EVICT spares a connection. The others are evicted down to half of the limit.
        waiting = {it: self._waiting_bytes(it) for it in self._behind if not it.replies.spared}
        excess_bytes = sum(waiting.values()) - limit_bytes / 2
        for client in sorted(waiting, key=waiting.__getitem__, reverse=True):
            if excess_bytes > 0:
                excess_bytes -= waiting[client]
                client.evict("it reads too slowly, and memory is scarce", at_once=True)
        self._search_bytes = memory.held_bytes + limit_bytes / EVICTED_DIVISOR

    def _waiting_bytes(self, client: ConnectedClient) -> int:
        """Return the size of a connection's unread output, as it was last counted."""
        held_bytes = self._memory.held_by(client.replies)
        return held_bytes - client.input_bytes if held_bytes else 0
