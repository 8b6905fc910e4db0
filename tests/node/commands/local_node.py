"""Server commands on a simulated node, with their replies as values."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from eraft._impl import resp
from eraft.node.commands import dispatch
from eraft.node.commands.context import Later
from eraft.node.commands.error_texts import NO_REPLY
from eraft.node.session.session import Session
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import Kind
from tests.sim.conditions import Conditions
from tests.sim.opening import reopened

Do = Callable[..., Any]
"""Executes a command, given as its arguments or as one string split at blanks."""


class LocalNode:
    """One of two nodes with the same group; the other one leads it, unless this one `leads`."""

    def __init__(self, leads: bool = False) -> None:
        # With seed 1 the nodes would use the request ids of the cluster whose disks are copied.
        self.world = reopened(1, 2, seed=2, conditions=Conditions())
        self.leader = self.world.leader(1)
        self.node_id = self.leader if leads else 3 - self.leader
        self.node = self.world.nodes[self.node_id]
        self.node._session_id = 0  # so the connections are 1, 2, 3
        self.context = self.node.service.context
        self.closed: list[int] = []
        """The connections that had to end, by id."""

    def connect(self, addr: str = "10.0.0.9:5000") -> Session:
        client = self.node.connect(
            addr, "l:1", int, lambda why, at_once: self.closed.append(client.session.id)
        )
        return client.session

    def execute(self, session: Session, line: str | list[bytes]) -> Any:
        args = line.encode().split() if isinstance(line, str) else line
        try:
            spec = validation.lookup(args)
        except validation.CommandError as refusal:
            return refusal.reply
        assert spec.kind is Kind.LOCAL
        with self.world.acting(self.node_id):
            reply = dispatch.execute(self.context, session, args)
        if isinstance(reply, Later):
            replies: list[Any] = []
            with self.world.acting(self.node_id):
                reply.begin(replies.append)
            self.world.until(lambda: bool(replies))
            reply = replies[0]
        if reply is not NO_REPLY:  # whatever is answered can be sent
            assert resp.encode([reply], 0, 1, 2)
            assert resp.encode([reply], 0, 1, 3)
        return reply
