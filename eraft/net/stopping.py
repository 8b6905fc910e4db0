"""The stop of a node, from the signal until its last reply has left.

1. The node transfers its leaderships, and finishes pipelines, for up to limits.STOP_TRANSFER_S.
2. It takes no more commands, and answers those that it has executed or relayed. If their groups
   make no progress, these commands time out as usual.
3. It waits while clients read these replies.

All of that ends after limits.STOP_S.

`Shell.leave` makes a `Stop`, and each later turn calls `advance` until the node may end.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from eraft import limits
from eraft.node.node import Node

logger = logging.getLogger("eraft")


class Stop:
    """The progress of one stop, which begins when this object is made.

    `count_unsent` returns the size of the replies that have not reached their clients.
    """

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
        # The node has `left` once other nodes lead, and its relayed commands are answered.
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
            # The node also waits until it has given and reported its verdicts on popped jobs.
            return not (self._is_sending() or unanswered) and node.service.tickets.is_settled
        if unanswered:
            logger.warning("%d clients are still unanswered after %g s", unanswered, limits.STOP_S)
        return True

    def _is_sending(self) -> bool:
        """Return whether replies are still unsent, and their amount has changed recently."""
        unsent_bytes = self._count_unsent()
        now_s = self._node.turn.now_s
        if unsent_bytes != self._unsent_bytes:
            self._unsent_bytes = unsent_bytes
            self._sent_s = now_s
        return unsent_bytes > 0 and now_s - self._sent_s < limits.STOP_UNREAD_S
