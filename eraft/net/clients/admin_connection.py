"""Connections of operators to the admin port."""

from __future__ import annotations

from eraft.net.clients.connections import RespConnection, Traffic
from eraft.net.shell import Shell
from eraft.net.tls.remote_certificate import is_member
from eraft.node.admin.admin_client import AdminClient
from eraft.node.monitoring.cluster_watch import Watch


class AdminConnection(RespConnection):
    """The connection of an operator."""

    conversation: AdminClient

    def __init__(self, shell: Shell, traffic: Traffic, watch: Watch) -> None:
        super().__init__(shell, traffic)
        self._watch = watch

    @property
    def busy(self) -> bool:
        """Whether the operator waits for an answer."""
        return self.conversation.stopped

    @property
    def _takes_more(self) -> bool:
        """Whether to continue reading: operators first read each reply, which can be large."""
        return self.closing or self.conversation.answered

    def open_conversation(self, addr: str, laddr: str) -> AdminClient:
        node = self.shell.node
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
        self.traffic.operators.touch(self)
        super().buffer_updated(size_bytes)
