"""A client connection without a socket, by which the node executes reads for a user.

`job_pages.py` reads jobs through it. The client writes RESP into an ordinary connection of the
node, and parses the replies. So its reads are authorized, limited and relayed like any others.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, NamedTuple

from eraft._impl import resp
from eraft.jobs.reader import Command
from eraft.jobs.sources import MayFail, Reads
from eraft.node.auth.authenticator import Account, Ends
from eraft.node.node import Node
from eraft.node.tickets.verdicts import OUTAGE_ERRORS
from eraft.node.turn import Job


class Failure(NamedTuple):
    """The error reply that has ended a sequence of reads."""

    error: resp.ReplyError
    command: Command | None
    """The command that has got it. None if the node has closed the connection instead."""


class LocalClient:
    """Runs a sequence of reads as ordinary commands, so the user's rights and all limits apply.

    `on_done` gets the result of the sequence, or a `Failure` for the first error reply that no
    `MayFail` excuses.
    """

    def __init__(
        self,
        node: Node,
        account: Account,
        ends: Ends,
        reads: Reads[Any],
        on_done: Callable[[Any], None],
    ) -> None:
        self._node = node
        self._reads = reads
        self._on_done = on_done
        self._data = bytearray()
        self._replies: list[Any] = []
        self._commands: list[Command] = []
        """The pipeline that is under way."""
        self._closed: Failure | None = None
        self._is_woken = False
        self._is_done = False
        self._connection = node.connect(*ends, self._wake, self._on_close)
        # The caller has authenticated the user, so the connection needs no AUTH.
        self._connection.session.account = account
        self._connection.sync_account()
        self._wake()

    def _wake(self) -> None:
        """Continue in a background job. The connection calls this in the middle of its own work."""
        if not self._is_woken:
            self._is_woken = True
            self._node.turn.start(Job(self._advance(), lambda _: None))

    def _on_close(self, why: str, _at_once: bool) -> None:
        """Called if the node closes the connection. That ends the reads."""
        self._closed = Failure(resp.ReplyError(b"ERR " + why.encode()), None)
        self._wake()

    def _advance(self) -> Generator[None, None, None]:
        self._is_woken = False
        if not self._is_done:
            try:
                self._take_replies()
            except Exception as error:  # as for any client, this ends only its connection
                self._connection.close_on_error(error)
        yield

    def _take_replies(self) -> None:
        if self._connection.replies.output:
            self._data += self._connection.replies.take()
            self._connection.count_memory(len(self._data))
        while (parsed := _parse(self._data, 0)) is not None:
            reply, end = parsed
            self._replies.append(None if self._is_excused(reply) else reply)
            del self._data[:end]
        if failure := self._first_failure() or self._closed:
            self._end(failure)
        elif len(self._replies) == len(self._commands):
            self._send_next()

    def _first_failure(self) -> Failure | None:
        for reply, command in zip(self._replies, self._commands, strict=False):
            if type(reply) is resp.ReplyError:
                return Failure(reply, command)
        return None

    def _is_excused(self, reply: Any) -> bool:
        """Return whether a reply is an error that a `MayFail` pipeline gets as None.

        An outage is never excused, because each further read would wait for its timeout too.
        """
        if type(reply) is not resp.ReplyError or not isinstance(self._commands, MayFail):
            return False
        return reply.startswith(self._commands.excused) and not reply.startswith(OUTAGE_ERRORS)

    def _send_next(self) -> None:
        replies, self._replies = self._replies, []
        try:
            commands: list[Command] = self._reads.send(replies) if replies else next(self._reads)
            # An empty pipeline would get no reply, so answer it here.
            while not commands:
                commands = self._reads.send([])
        except StopIteration as end:
            self._end(end.value)
            return
        self._commands = commands
        self._connection.receive(resp.encode(list(commands), 0, len(commands), 2))

    def _end(self, result: Any) -> None:
        self._is_done = True
        self._node.disconnect(self._connection)
        self._on_done(result)


def _parse(data: bytearray, start: int) -> tuple[Any, int] | None:
    """Return a RESP2 reply and its end, None if it is incomplete."""
    if (end := data.find(b"\r\n", start)) < 0:
        return None
    kind = data[start : start + 1]
    line = bytes(data[start + 1 : end])
    end += 2
    if kind in b"+-":
        return resp.ReplyError(line) if kind == b"-" else line, end
    number = int(line)
    if kind == b":" or number < 0:
        return number if kind == b":" else None, end
    if kind == b"$":
        stop = end + number
        return (bytes(data[end:stop]), stop + 2) if len(data) >= stop + 2 else None
    items = []
    for _ in range(number):
        if (item := _parse(data, end)) is None:
            return None
        value, end = item
        items.append(value)
    return items, end
