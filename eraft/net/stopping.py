"""The stop of a node, from the signal until its last reply has left.

1. The node transfers its leaderships, and finishes pipelines, for up to limits.STOP_TRANSFER_S.
2. It takes no more commands, and answers those that it has executed or sent on. If their groups
   make no progress, the usual deadlines answer them.
3. It waits while clients read these replies.

All of that ends after limits.STOP_S.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from eraft import limits
from eraft.node.node import Node

logger = logging.getLogger("eraft")


class Stop:
    """Begins the stop. `count_unsent` returns the size of the replies that clients still lack."""

    def __init__(self, node: Node, count_unsent: Callable[[], int]) -> None:
        self.takes_commands = True
        """Whether the stop is in its first step."""
        self._node = node
        self._count_unsent = count_unsent
        self._began_s = self._sent_s = node.turn.now_s
        self._unsent_bytes = 0
        node.leave()

    def advance(self) -> bool:
        """Take the steps that are due; return whether the node may end."""
        node = self._node
        waited_s = node.turn.now_s - self._began_s
        if self.takes_commands and waited_s < limits.STOP_TRANSFER_S and not node.left:
            return False
        self.takes_commands = False
        clients = list(node.service.clients.values())
        node.service.close_clients()
        # The commands of a client that does not read wait for that client, and have no deadline.
        unanswered = sum(
            bool(len(it.replies) or it.replies.output) and not it.output_full for it in clients
        )
        if waited_s < limits.STOP_S:
            return not (self._is_sending() or unanswered) and node.service.tickets.is_settled
        if unanswered:
            logger.warning("%d clients are still unanswered after %g s", unanswered, limits.STOP_S)
        return True

    def _is_sending(self) -> bool:
        """Return whether replies wait for their clients, of which some have read recently."""
        unsent_bytes, now_s = self._count_unsent(), self._node.turn.now_s
        if unsent_bytes != self._unsent_bytes:
            self._unsent_bytes, self._sent_s = unsent_bytes, now_s
        return unsent_bytes > 0 and now_s - self._sent_s < limits.STOP_UNREAD_S
