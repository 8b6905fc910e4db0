"""The parts of a node that the leader's side of the relay uses.

A relayed command has no connection at its leader, so this package imports nothing of `clients/`.
`assembly.py` makes one `LeaderContext`, and `BatchServer` gives it to each request.
"""

from __future__ import annotations

from collections.abc import Callable

from eraft.node.commands.context import ServerContext
from eraft.node.events.monitors import Monitors
from eraft.node.relay.relays import Relays
from eraft.node.session.reply_queue import ReplyQueue, do_nothing
from eraft.node.turn import Resumable


class LeaderContext:
    """The node as the batches of fronts see it: without its client connections."""

    def __init__(
        self,
        server: ServerContext,
        relays: Relays,
        monitors: Monitors,
        wait_for_batch: Callable[[Resumable, bool], None],
    ) -> None:
        self.server = server
        self.turn = server.turn
        self.relays = relays
        self.monitors = monitors
        self.wait_for_batch = wait_for_batch
        """Resumes a request once a full write batch has room again. If the flag is True, the
        request is resumed before the others."""
        self.large_replies = ReplyQueue(do_nothing, do_nothing, server.memory)
        """Large replies that wait for their fronts count as the memory of this stand-in client."""
        # As with CLIENT NO-EVICT, the node never closes this client to free memory.
        self.large_replies.spared = True
