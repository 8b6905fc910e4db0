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
    """Whether nothing more is taken from the client. Replies may still be sent."""
    output_full: bool
    """Whether the socket's write buffer is full, because the client does not read its replies."""

    @property
    def input_bytes(self) -> int:
        """The size of the input that is not parsed yet."""

    @property
    def idle(self) -> bool:
        """Whether no command is held or unanswered, and the output is not full."""

    @property
    def answered(self) -> bool:
        """Whether the node owes the client no reply. A stopping node waits for that.

        For an open connection, this is `idle`. For a closed one, only its pending replies count.
        """

    @property
    def stopped(self) -> bool:
        """Whether the shell has to pause reading from the socket.

        That is so while the parser waits for an event, such as the reply to an earlier command,
        while too many replies are pending, and after the connection is closed.
        """

    def close(self, why: str, at_once: bool = False) -> None:
        """Close the connection, by default once all replies are sent."""

    def sync_session(self) -> None:
        """Update the parser after a change of the session, or of the cluster's mode.

        The parser admits fast-path commands by itself, so it has its own copy of the database, the
        transaction and the watched keys. This call also sets `Session.standalone`.
        """

    def sync_subscriber(self) -> None:
        """Turn the parser's fast path on or off, after a change of subscriptions or barriers.

        This is the only part of `sync_session` that such a change affects.
        """

    def evict(self, why: str, at_once: bool = False) -> None:
        """Close the connection because of its memory. Unless `at_once`, send `why` as an error."""

    def on_users_changed(self) -> None:
        """Called when users have changed: their new permissions apply from now on."""
