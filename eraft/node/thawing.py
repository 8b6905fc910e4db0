"""Withdrawal of idempotent requests after the node's process was frozen.

A node that has stood still must not execute an idempotent request from before the freeze. The
client has probably repeated the request at another node, and the idempotency token may have expired
since, so the request would take effect twice.

Such a request can wait in a queue of this node, or still be on its way here, because TCP
retransmits long after the freeze. So the queues give up their idempotent requests, and all
connections become *stale*. When a token arrives on a stale connection, the node closes the
connection without executing the request, and the client retries on a new one.

The shell (`net/server.py`) detects the freeze, and calls `thaw` before it reports anything else.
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
    # The fronts get their relayed writes back, and send again those that are still wanted.
    node.batch_server.return_writes()
    # At each leader here, a request can wait among the scripts, in the write batch, or among the
    # expensive writes. `ONCE` is the command that carries an idempotency token in the log.
    for shard in node.service.batches.led:
        shard.scripts.route_again()
        if ONCE in shard.batch.commands:  # this search also finds it within a relayed batch
            shard.proposing.refuse_batch(NOT_APPLIED)
        if any(args[0] == ONCE for args, _, _ in shard.expensive.waiting):
            shard.expensive.refuse(NOT_APPLIED)
