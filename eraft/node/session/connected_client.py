"""The interface of a client connection to server commands, such as CLIENT LIST and CLIENT KILL."""

from __future__ import annotations

from typing import Protocol

from eraft._impl import resp
from eraft.node.session.reply_queue import ReplyQueue
from eraft.node.session.session import Session


class ConnectedClient(Protocol):
    """A client connection, as the list of all connections offers it."""

    parser: resp.Parser
    session: Session
    replies: ReplyQueue
    closed: bool
    output_full: bool

    @property
    def input_bytes(self) -> int:
        """The size of the input that is not parsed yet."""

    @property
    def idle(self) -> bool:
        """Whether the client waits for nothing."""

    @property
    def answered(self) -> bool:
        """Whether all work for the client's input is done."""

    @property
    def stopped(self) -> bool:
        """Whether input has to wait."""

    def close(self, why: str, at_once: bool = False) -> None:
        """Close the connection, by default once all replies are sent."""

    def sync_session(self) -> None:
        """Let the connection follow its session, and the mode of the cluster."""

    def sync_subscriber(self) -> None:
        """Let the connection follow the subscriptions and barriers of its session."""

    def evict(self, why: str, at_once: bool = False) -> None:
        """Close the connection because of its cost, by default with an error as last reply."""

    def on_users_changed(self) -> None:
        """Called when users have changed: their new permissions apply from now on."""
