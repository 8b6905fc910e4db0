"""The pending replies of each connection, and the memory that all connections share.

Both are in one file because each needs the other: a queue reports what it holds, and `ClientMemory`
ends the connections that hold most.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from eraft import limits
from eraft._impl import resp
from eraft._shared import base_classes, pending_replies
from eraft.errors import InvariantViolation, stops_node
from eraft.node.session.session import Session
from eraft.shardkv import internal_errors

logger = logging.getLogger("eraft.node")

_CLOSED = "closed a connection after an unexpected error"

PendingReply = pending_replies.PendingReply

_NOT_SERVED = (b"-MOVED ", b"-TRYAGAIN ", b"-CLUSTERDOWN ")

PENDING_REPLY_BYTES = 256
"""The memory of a pending reply besides its bytes."""

EVICTED_DIVISOR = 16
"""Evictions free a 16th of the limit at a time, so that not every further byte costs a search."""


class ReplyQueue(pending_replies.Queue):
    """The pending replies of one connection, which count as its memory.

    `on_aborted` is called when the connection has to end at once: because of an error, its memory,
    or waiting replies beyond `output_limit_bytes`. `count_error` gets the name of a command and the
    error that answers it.
    """

    __slots__ = (
        "_coming_bytes",
        "_count_error",
        "_memory",
        "_on_aborted",
        "_stalled_bytes",
        "on_watch_failed",
        "other_bytes",
        "senders",
        "session",
        "spared",
        "unsent_bytes",
    )

    def __init__(
        self,
        on_output: Callable[[], None],
        on_aborted: Callable[[str], None],
        memory: ClientMemory,
        count_error: Callable[[bytes, bytes], None] = lambda name, error: None,
    ) -> None:
        super().__init__(resp, on_output, self._on_large, self._on_error, self.close_on_error)
        self._memory = memory
        self._on_aborted = on_aborted
        self._count_error = count_error
        self._stalled_bytes = self._coming_bytes = 0
        self.on_watch_failed: Callable[[], None] = do_nothing
        """Called when no group has served a WATCH."""
        self.recount_above_bytes = limits.UNCOUNTED_BYTES
        self.session: Session | None = None
        """The session of the client, None for an operator."""
        self.senders: list[object] = []
        """The large replies that leave piece by piece, in their order."""
        self.other_bytes = 0
        """How much memory the connection takes besides its replies."""
        self.spared = False
        """Whether the connection is exempt from eviction, by CLIENT NO-EVICT."""
        self.unsent_bytes = 0
        """The replies that the shell had taken and not sent, at its last count."""

    @property
    def unread_bytes(self) -> int:
        """The size of the replies that wait, here or in the shell."""
        return self.size_bytes + self.unsent_bytes

    @property
    def has_large_reply(self) -> bool:
        """Whether a reply is being made or sent in pieces."""
        return bool(self._coming_bytes or self.senders)

    def _on_large(self) -> None:
        self.count_memory(self.other_bytes)

    def _on_error(self, name: bytes, reply: bytes) -> None:
        self._count_error(name, reply)
        if name == b"WATCH" and reply.startswith(_NOT_SERVED):
            self.on_watch_failed()

    def push(self, data: bytes) -> None:
        """Queue output that answers no command, behind the replies to the commands so far.

        It overtakes a blocked command, which is the only unanswered one and may wait for ever.
        """
        is_blocked = self.session is not None and self.session.blocked is not None
        if is_blocked and (head := self.head) is not None:
            # This pending reply stands for 0 commands, and only holds a place for the data.
            pending = PendingReply(self, 0, 2, 0.0)
            self.add_before(head, pending)
        else:
            pending = self.open(0, 2, 0.0)
        pending.fill(data)

    def send_before(self, pending: PendingReply, piece: bytes) -> None:
        """Queue the next piece of a pending reply that is not filled yet."""
        if pending.editor is not None:
            pending.editor.add_piece(piece)
        elif pending.data is None and not self.closed:
            part = PendingReply(self, 0, 2, 0.0, pending.muted)
            self.add_before(pending, part)
            part.fill(piece)

    def confirm(self) -> None:
        """Called when the kernel has all output that the shell has taken."""
        if not self.output:
            self.settle_receipts(is_sent=True)

    def has_room(self, size_bytes: int) -> bool:
        """Return whether a reply may grow by so much, without making other connections wait."""
        return self._memory.held_bytes + size_bytes <= self._memory.limit_bytes // 2

    def count_coming(self, more_bytes: int) -> None:
        """Add to the size of its replies that are being made, or come from another node."""
        self._coming_bytes += more_bytes
        self.count_memory(self.other_bytes)

    def resume_reading(self) -> None:
        """Tell the shell that it may resume reading from the connection."""
        self.on_output()

    def count_stalled(self, size_bytes: int) -> None:
        """Update the size of its relayed commands that wait until there is room for replies."""
        if size_bytes != self._stalled_bytes:
            self._stalled_bytes = size_bytes
            self.count_memory(self.other_bytes)

    def count_memory(self, other_bytes: int) -> None:
        """Update how much memory the connection takes: its replies and `other_bytes`."""
        if self.closed:
            return
        self.other_bytes = other_bytes
        self.recount_above_bytes = self.size_bytes + limits.UNCOUNTED_BYTES
        pending_bytes = len(self) * PENDING_REPLY_BYTES + self._stalled_bytes + self._coming_bytes
        self.counted = self._memory.count_memory(
            self, self.size_bytes + pending_bytes + other_bytes
        )
        if self.size_bytes > self._memory.output_limit_bytes:
            self.abort("its replies exceed the output buffer limit")

    def close_on_error(self, error: Exception) -> None:
        """Close the connection because of an exception in the work for it."""
        log_exception(error)
        self.abort(f"{type(error).__name__}: {error}")

    def abort(self, why: str) -> None:
        """Close the connection at once; replies that wait are dropped."""
        if not self.closed:
            on_aborted = self._on_aborted
            self.close()
            on_aborted(why)

    def close(self) -> None:
        """Drop all replies and callbacks; later replies are dropped, too."""
        self.closed = True
        self._memory.count_memory(self, 0)
        self.clear()
        self.settle_receipts(is_sent=False)
        self.on_output = self.on_large = self._on_aborted = self.on_watch_failed = do_nothing
        self.on_error = self._count_error
        self.on_exception = log_exception


class ClientMemory(base_classes.MemoryBase):
    """The memory of commands that are not executed yet, and of replies that clients have not read.

    All connections share one half of it. Each may take more input while twice as much as it holds
    is free there. So large ones get equal parts, and small ones always continue. The others queue,
    and the first in the queue has the other half until all its input is executed. Otherwise clients
    that write everything before they read could wait for each other for ever.

    A connection that holds less than limits.UNCOUNTED_BYTES is not counted.
    """

    def __init__(self, limit_bytes: int, on_evicted: Callable[[], None]) -> None:
        super().__init__()
        self.limit_bytes = limit_bytes
        self.input_limit_bytes = max(limit_bytes // 2, limits.COMMAND_SIZE_BYTES)
        """How much input of one client may wait."""
        self.output_limit_bytes = output_limit_bytes(limit_bytes)
        self.held_bytes = 0
        """The sum of `_holders`."""
        self.full = False
        """Whether connections have to be evicted, as they hold too much together."""
        self.refused = False
        """Whether `admits` has made a connection wait since the shell last cleared this flag."""
        self.on_evicted = on_evicted
        """Called when a connection ends because of what it holds."""
        self._holders: dict[ReplyQueue, int] = {}
        """How much each counted connection holds. None of them is closed."""
        self._queue: dict[ReplyQueue, None] = {}
        """The holders that wait for memory, in the order in which they began to."""

    @property
    def subscriber_bytes(self) -> float:
        """The memory of clients from which the slowest subscribers are evicted."""
        return self.limit_bytes * limits.SUBSCRIBER_MEMORY_SHARE

    def held_by(self, holder: ReplyQueue) -> int:
        """Return how much a connection held when it was counted last."""
        return self._holders.get(holder, 0)

    def count_memory(self, holder: ReplyQueue, held_bytes: int) -> bool:
        """Note how much a connection holds now; return whether that is enough to be counted."""
        counted = held_bytes > limits.UNCOUNTED_BYTES
        self.held_bytes -= self._holders.pop(holder, 0)
        if counted:
            self._holders[holder] = held_bytes
            self.held_bytes += held_bytes
        else:
            self._queue.pop(holder, None)
        self.scarce = self.held_bytes > self.limit_bytes // 8
        self.full = self.held_bytes > self.limit_bytes + limits.REPLY_SIZE_BYTES
        return counted

    def admits(self, holder: ReplyQueue, *, reply: bool = False) -> bool:
        """Return whether a connection may take more input, or a reply; otherwise it asks again."""
        held_bytes = self._holders.get(holder, 0)
        free_bytes = self.limit_bytes // 2 - self.held_bytes
        if 2 * held_bytes <= free_bytes:
            self._queue.pop(holder, None)
            return True
        if held_bytes:
            self._queue[holder] = None  # if it is there, it keeps its place
        first = next(iter(self._queue), None)
        if first is not None:
            free_bytes += self._holders[first]
        # A reply frees memory: its command is dropped, and the reply soon leaves.
        if holder is first or (0 if reply else 2 * held_bytes) <= free_bytes:
            return True
        self.refused = True
        return False

    def evict(self) -> None:
        """Evict the connections that hold most, if all of them together hold too much."""
        if not self.full:
            return
        held_bytes = self.held_bytes
        allowed_bytes = self.limit_bytes - self.limit_bytes // EVICTED_DIVISOR
        count = 0
        first = next(iter(self._queue), None)
        # Connections in the queue go last, as they may only be waiting for the node.
        ranks = {it: (it not in self._queue, size) for it, size in self._holders.items()}
        for holder in sorted(ranks, key=ranks.__getitem__, reverse=True):
            if self.held_bytes <= allowed_bytes:
                break
            if holder is first or holder.spared:
                continue
            holder.abort("connections hold too much memory, and this one holds most")
            self.on_evicted()
            count += 1
        logger.warning(
            "clients use %d MiB, but client_memory_bytes allows %d: disconnected the %d largest",
            held_bytes >> 20,
            self.limit_bytes >> 20,
            count,
        )

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless the memory of open connections adds up. For tests."""
        held_bytes = sum([size for holder, size in self._holders.items() if not holder.closed])
        if held_bytes != self.held_bytes:
            raise InvariantViolation(
                f"client memory: {held_bytes} bytes are held, but {self.held_bytes} are counted"
            )
        if not self._queue.keys() <= self._holders.keys():
            raise InvariantViolation("client memory: a connection that holds nothing is queued")


def output_limit_bytes(memory_bytes: int) -> int:
    """Return how large the waiting replies of one client may be, even if it is never evicted.

    Admission keeps them far smaller. But other clients can enlarge a value between the admission of
    a command and its reply. So replies that are made are kept while the clients' memory lasts.
    """
    return max(memory_bytes, limits.CLIENT_OUTPUT_BYTES)


def session_of(waiter: object) -> Session | None:
    """Return the session of the client that waits for some replies, None without a client."""
    queue = getattr(waiter, "queue", None)
    return queue.session if isinstance(queue, ReplyQueue) else None


def log_exception(error: Exception, effect: str = _CLOSED) -> None:
    """Log an exception with its effect on a client; raise one that stops the node."""
    if stops_node(error):
        raise error
    internal_errors.count(b"", error)
    logger.error(effect, exc_info=error)


def do_nothing(*_: object) -> None:
    """Replace the callbacks of a connection that is gone, so that nothing keeps it in memory."""
