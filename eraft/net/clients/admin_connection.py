"""Connections of operators to the admin port.

An `AdminConnection` is the socket's side of one such connection, and an `AdminClient` of the node
executes its commands. `NodePorts` makes one for each accepted socket. Their number is limited by
`Traffic.operators`.
"""

from __future__ import annotations

from eraft.net.clients.connections import RespConnection, Traffic
from eraft.net.shell import Shell
from eraft.net.tls.remote_certificate import is_member
from eraft.node.admin.admin_client import AdminClient
from eraft.node.monitoring.cluster_watch import Watch


class AdminConnection(RespConnection):
    """The connection of an operator."""

    conversation: AdminClient
    """The node's side of this connection, which parses and executes the commands."""

    def __init__(self, shell: Shell, traffic: Traffic, watch: Watch) -> None:
        super().__init__(shell, traffic)
        self._watch = watch

    @property
    def busy(self) -> bool:
        """Whether the operator waits for an answer."""
        return self.conversation.stopped

    @property
    def _takes_more(self) -> bool:
        """Whether to continue reading.

        A reply can be large, so the next commands are read only once all earlier ones are answered.
        A closing connection reads on, and discards its input.
        """
        return self.closing or self.conversation.answered

    def open_conversation(self, addr: str, laddr: str) -> AdminClient:
        node = self.shell.node
        # A certificate of this cluster takes the place of a password.
        certified = is_member(self.transport, node.identity.cluster_id)
        operator = AdminClient(
            node,
            self.on_output,
            self.on_close,
            addr,
            laddr,
            certified=certified,
            watch=self._watch,
        )
        self.traffic.operators.add(self)
        return operator

    def close_conversation(self) -> None:
        self.traffic.operators.discard(self)
        self.conversation.on_lost()

    def buffer_updated(self, size_bytes: int) -> None:
        # At the limit of connections, the one that has been silent longest is closed.
        self.traffic.operators.touch(self)
        super().buffer_updated(size_bytes)
