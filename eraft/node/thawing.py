"""The end of a freeze: a node that has stood still executes no idempotent request from before.

Its client has probably repeated such a request at another node, and the token may have expired
since. The request can wait in a queue of this node, or anywhere on its way here: TCP retransmits
long after the freeze. So the queues give up their idempotent requests, and all connections become
*stale*. A token on a stale connection closes it, unexecuted, and its client retries on a new one.

The shell detects the freeze, and calls `thaw` before it reports anything else.
"""

from eraft.node.node import Node
from eraft.node.replica.proposals import NOT_APPLIED
from eraft.shardkv.idempotency import ONCE


def thaw(node: Node) -> None:
    """Keep the idempotent requests from before a freeze out of the log."""
    for client in node.service.clients.values():
        client.session.is_stale = True
        client.sync_session()
    for queue in node.relays.queues.values():
        queue.withdraw_tokens()
    node.batch_server.return_writes()
    for shard in node.service.batches.led:
        shard.scripts.route_again()
        if ONCE in shard.batch.commands:  # also within a relayed batch
            shard.proposing.refuse_batch(NOT_APPLIED)
        if any(args[0] == ONCE for args, _, _ in shard.expensive.waiting):
            shard.expensive.refuse(NOT_APPLIED)
