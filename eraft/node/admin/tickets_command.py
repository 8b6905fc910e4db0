"""The admin command TICKETS, which tells whether a popped element can still return to a key.

An element that returns creates its key again, even after a DEL. So `eraft bench` sends this command
before it deletes its queues.
"""

from __future__ import annotations

from typing import Any

from eraft._impl import hashing
from eraft.databases import TAGS
from eraft.node.admin.copy_command import LATE
from eraft.node.node import Node
from eraft.node.replica.read_request import AnsweredRead
from eraft.node.table.meta_client import OnAnswer


def count_tickets(node: Node, database: int, key: bytes, answer: OnAnswer) -> None:
    """Answer how many tickets pop from a key.

    The count is a linearizable read, because a deposed leader would miss the latest pops.
    """
    if database and not node.router.standalone:
        answer({"error": "in cluster mode there is only database 0"})
        return
    stored = TAGS[database] + key if node.router.standalone else key
    bucket = hashing.bucket_of(stored)
    not_served = {"error": "this node does not lead the group of that key"}
    shard = node.router.leader_here(bucket)
    if shard is None:
        answer(not_served)
        return
    machine = shard.state_machine

    def count() -> dict[str, Any]:
        # The bucket may have moved away while the read has waited, and its tickets with it.
        if not machine.ownership.served[bucket]:
            return not_served
        return {"ok": {"tickets": machine.tickets.count_popping(bucket, stored)}}

    shard.read(AnsweredRead(node.turn, count, answer, rerouted=not_served, expired=LATE))
