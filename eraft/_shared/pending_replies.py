"""Pending replies, which keep a connection's replies in the order of its requests.

The commands of a pipeline may go to several groups, and any of those may answer first. So a
connection opens a placeholder in its `Queue` for each run of commands that is answered together.
The replica or the relay that gets the results fills the placeholder, once. Filled placeholders at
the head of the queue become output, which `sockets` sends.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Protocol

from eraft.errors import InvariantViolation

_SPARE_PLACES = 64  # a queue drops the used items before its head once they are this many


class Counts:
    """Counters of the clients' commands, updated on the path of every command."""

    __slots__ = ("expired", "hits", "input_bytes", "misses", "output_bytes", "ridden")

    def __init__(self) -> None:
        self.hits = 0
        """Keys that reads have found."""
        self.misses = 0
        """Keys that reads have looked for in vain."""
        self.expired = 0
        """Keys that were removed because their TTL was over."""
        self.ridden = 0
        """Riding reads that were answered."""
        self.input_bytes = 0
        self.output_bytes = 0


class Calls:
    """How often the parsers of all connections met a fast-path command."""

    __slots__ = ("admitted", "extended", "redirected")

    def __init__(self) -> None:
        self.admitted = 0
        self.extended = 0
        """Admitted commands with further keys, or an option without a value."""
        self.redirected = 0
        """Fast-path commands that another node serves."""


class Editor(Protocol):
    """An interceptor of the answers to a pending reply.

    While a pending reply has an editor, `fill` passes its data to the editor. When the final reply
    is known, the editor clears `PendingReply.editor` and calls `fill` itself.
    """

    def add_piece(self, piece: bytes) -> None:
        """Called with each piece of a large reply, before `on_reply`."""

    def on_reply(self, pending: PendingReply, data: bytes) -> None:
        """Called with encoded replies; only the first call counts."""


class PendingReply:
    """The placeholder for the replies to `count` consecutive commands of a connection.

    They are to be answered by `deadline_s`, monotonic. `name` is that of a single command whose
    errors are counted. `muted` replies are dropped, as after CLIENT REPLY OFF or SKIP.
    """

    __slots__ = (
        "count",
        "data",
        "deadline_s",
        "editor",
        "muted",
        "name",
        "names",
        "prefix",
        "protocol",
        "queue",
        "rides",
    )

    def __init__(
        self,
        queue: Queue,
        count: int,
        protocol: int,
        deadline_s: float,
        muted: bool = False,
        name: bytes = b"",
    ) -> None:
        self._begin(queue, count, protocol, deadline_s, muted, name)

    def _begin(
        self, queue: Queue, count: int, protocol: int, deadline_s: float, muted: bool, name: bytes
    ) -> None:
        self.queue = queue
        self.count = count
        self.protocol = protocol
        self.deadline_s = deadline_s
        self.muted = muted
        self.name = name
        self.names: list[bytes] | None = None
        """The names of several commands whose errors are counted."""
        self.rides: dict[int, int | None] | None = None
        """For each riding read, by its index among the commands: the reply that means a missing
        key. Hits and misses are counted by it."""
        self.prefix = b""
        """Encoded replies that leave with these, and before them: those to MULTI and QUEUED."""
        self.data: bytes | None = None
        """The encoded replies, None until it is filled. They never change afterwards."""
        self.editor: Editor | None = None

    @property
    def whole(self) -> PendingReply:
        """The pending reply in the queue: this one, unless it stands for a part of another."""
        return self

    def resolve(self, replies: list[Any], start: int) -> None:
        """Answer with `count` reply values from `replies[start]` on; later answers are ignored."""
        queue = self.queue
        try:
            if self.data is None and not queue.closed:
                data = queue._encode(replies, start, start + self.count, self.protocol)
                if self.names is not None:
                    queue._count_errors(self.names, replies, start)
                if self.rides:
                    queue._count_rides(self.rides, replies, start)
                self.fill(self.prefix + data if self.prefix else data)
        except Exception as error:
            queue.on_exception(error)

    def fail(self, error: Any) -> None:
        """Answer each command with an error. Riding reads get its variant in `read_errors`."""
        replies: list[Any] = [error] * self.count
        for offset in self.rides or ():
            replies[offset] = self.queue.read_errors.get(error, error)
        self.resolve(replies, 0)

    def fill(self, data: bytes) -> None:
        """Answer with encoded replies."""
        if self.data is None and self.editor is not None:
            self.editor.on_reply(self, data)
        elif self.data is None:
            queue = self.queue
            if self.name and data.startswith(b"-"):
                queue.on_error(self.name, data)
            if self.muted or queue.closed:
                data = b""
            self.data = data
            queue.size_bytes += len(data)
            if queue.size_bytes > queue.recount_above_bytes:
                queue.on_large()
            queue._release(self)
            queue._advance(self)


class Queue:
    """The pending replies of one connection, and its output.

    Each reply updates these fields, so they are C fields. A subclass adds the memory limits. `resp`
    is the module `client.resp` of either `_core` or `_pure`, which encodes the replies.
    """

    __slots__ = (
        "_encode",
        "_error_type",
        "_head",
        "_last_write",
        "_pending",
        "_rides",
        "closed",
        "counted",
        "counts",
        "on_answered",
        "on_error",
        "on_exception",
        "on_large",
        "on_output",
        "on_ridden",
        "output",
        "read_errors",
        "receipts",
        "recount_above_bytes",
        "riding",
        "size_bytes",
        "taken",
        "writing",
    )

    def __init__(
        self,
        resp: Any,
        on_output: Callable[[], None],
        on_large: Callable[[], None],
        on_error: Callable[[bytes, bytes], None],
        on_exception: Callable[[Exception], None],
    ) -> None:
        self.on_output = on_output
        """Called when output appears where there was none."""
        self.on_large = on_large
        self.on_error = on_error
        """Called with the name of a command and the error reply to it."""
        self.on_exception = on_exception
        """Called with an exception that came up while replies were encoded or queued."""
        self.on_answered: Callable[[], None] | None = None
        """Called once, the next time that the last pending reply is filled."""
        self.counts: Counts | None = None
        """Counts the bytes of replies; None for operators' connections."""
        self.closed = False
        """Whether replies are dropped."""
        self.output: list[bytes] = []
        """The encoded replies that may leave now, until `take` gets them."""
        self.receipts: list[Callable[[bool], None]] = []
        """Callbacks that wait for the output to leave: see `add_receipt`."""
        self.size_bytes = 0
        """The size of the replies that wait: the output, and the filled pending replies."""
        self.recount_above_bytes = 0
        """`on_large` is called when a reply raises `size_bytes` above this."""
        self.counted = False
        """Whether the connection is large enough to count towards the clients' memory limit."""
        self.taken = 0
        """Number of times that replies have left."""
        self.writing = 0
        """The number of the write batch of the last fast-path write or relayed command. It is 0
        once that command and all before it are answered."""
        self.riding = 0
        """The number of the write batch of the unanswered riding reads, 0 if there are none."""
        self.on_ridden: Callable[[], None] | None = None
        """Called once, the next time that all riding reads are answered."""
        self.read_errors: Mapping[Any, Any] = {}
        """Maps the error of a failed entry to the error that its riding reads get instead."""
        self._last_write: PendingReply | None = None
        """The unfilled pending reply whose answer resets `writing`; None while that is 0."""
        self._rides = 0
        """The number of unfilled pending replies with riding reads."""
        self._pending: list[Any] = []
        """In the order of the requests. The one at `_head` is unfilled, or it would have left."""
        self._head = 0
        """The pending replies before this index have left, and are None."""
        self._encode = resp.encode
        self._error_type = resp.ReplyError

    def __len__(self) -> int:
        return len(self._pending) - self._head

    def open(
        self,
        count: int,
        protocol: int,
        deadline_s: float,
        muted: bool = False,
        name: bytes = b"",
        kind: type[PendingReply] = PendingReply,
    ) -> PendingReply:
        """Return a new pending reply at the end of the queue."""
        # In compiled code, a call of the class would make Python objects of the numbers. Cython
        # turns `__new__` into a C call only for a class that is named here, hence the two cases.
        pending = PendingReply.__new__(PendingReply) if kind is PendingReply else kind.__new__(kind)
        pending._begin(self, count, protocol, deadline_s, muted, name)
        self._pending.append(pending)
        return pending

    def open_logged(
        self,
        number: int,
        names: list[bytes],
        rides: dict[int, int | None] | None,
        protocol: int,
        deadline_s: float,
    ) -> PendingReply:
        """Return a new pending reply for commands that the parser has put into a write batch."""
        pending = self.open(len(names), protocol, deadline_s)
        pending.names = names
        pending.rides = rides
        if rides:
            self.riding = number
            self._rides += 1
        if rides is None or len(rides) < len(names):
            self.writing = number
            self._last_write = pending
        return pending

    def _count_errors(self, names: list[bytes], replies: list[Any], start: int) -> None:
        for name in names:
            if type(replies[start]) is self._error_type:
                self.on_error(name, self._encode(replies, start, start + 1, 2))
            start += 1

    def _count_rides(self, rides: dict[int, int | None], replies: list[Any], start: int) -> None:
        """Count riding reads, and by their replies the hits and misses."""
        counts = self.counts
        if counts is None:
            return
        counts.ridden += len(rides)
        for offset, missing in rides.items():
            reply = replies[start + offset]
            if reply is missing or (missing is not None and reply == missing):
                counts.misses += 1
            elif type(reply) is not self._error_type:
                counts.hits += 1

    def _release(self, filled: PendingReply) -> None:
        """Count the writes and riding reads of a pending reply as answered."""
        if filled is self._last_write:
            # A refusal can answer the last write while an earlier one is still under way. Later
            # commands must not pass that one either, so it takes the last write's place.
            self._last_write = None if self.first() is filled else self._unanswered_before(filled)
            if self._last_write is None:
                self.writing = 0
        if filled.rides:
            self._rides -= 1
            if not self._rides:
                on_ridden = self.on_ridden
                self.on_ridden = None
                self.riding = 0
                if on_ridden is not None:
                    on_ridden()

    def _unanswered_before(self, later: PendingReply) -> PendingReply | None:
        """Return the newest unfilled pending reply before another one, None if there is none."""
        found = None
        for pending in self.waiting:
            if pending is later:
                return found
            if pending.data is None:
                found = pending
        return None

    def add(self, pending: PendingReply) -> None:
        """Put a pending reply that was made for this queue at its end."""
        self._pending.append(pending)

    def mark_last(self, number: int, pending: PendingReply) -> None:
        """Set `writing` to `number`, until `pending` and all before it are filled."""
        self.writing = number
        self._last_write = pending

    def add_before(self, pending: PendingReply, other: PendingReply) -> None:
        """Put `other`, which was made for this queue, right before `pending`."""
        self._pending.insert(self._pending.index(pending), other)

    def add_behind(self, pending: PendingReply, other: PendingReply) -> None:
        """Put `other`, which was made for this queue, right behind `pending`."""
        self._pending.insert(self._pending.index(pending) + 1, other)

    def holds(self, pending: PendingReply) -> bool:
        """Return whether a pending reply has yet to become output."""
        return pending in self._pending

    @property
    def head(self) -> PendingReply | None:
        """The pending reply that is sent next: everything before it has left the queue."""
        return self.first()

    def first(self) -> PendingReply | None:
        """Return `head`, without the cost of a property."""
        return self._pending[self._head] if self._head < len(self._pending) else None

    @property
    def last_unanswered(self) -> PendingReply | None:
        """The newest pending reply that is not filled, None if all are."""
        for index in range(len(self._pending) - 1, self._head - 1, -1):
            pending: PendingReply = self._pending[index]
            if pending.data is None:
                return pending
        return None

    @property
    def waiting(self) -> list[PendingReply]:
        """The pending replies that have yet to become output, oldest first."""
        return self._pending[self._head :]

    @property
    def last_write(self) -> PendingReply | None:
        """The pending reply for which `writing` is set, None while that is 0."""
        return self._last_write

    def _advance(self, filled: PendingReply) -> None:
        """Move the filled replies at the head of the queue to the output."""
        if self.first() is not filled:
            return
        output = self.output
        if not output:
            self.on_output()
        queued = self._pending
        while self._head < len(queued):
            pending = queued[self._head]
            if pending.data is None:
                break
            output.append(pending.data)
            queued[self._head] = None
            self._head += 1
        if self._head == len(queued) or self._head >= _SPARE_PLACES:
            queued = self._pending = queued[self._head :]
            self._head = 0
        if not queued and self.on_answered is not None:
            on_answered, self.on_answered = self.on_answered, None
            on_answered()

    def take(self) -> bytes:
        """Return the bytes that may leave now, and empty the output."""
        output = self.output
        self.output = []
        data = output[0] if len(output) == 1 else b"".join(output)
        self.size_bytes -= len(data)
        self.taken += 1
        if self.counts is not None:
            self.counts.output_bytes += len(data)
        return data

    def add_receipt(self, receipt: Callable[[bool], None]) -> None:
        """Call back with True once the kernel has the output so far, or else with False."""
        self.receipts.append(receipt)
        if self.closed:
            self.settle_receipts(False)

    def settle_receipts(self, is_sent: bool) -> None:
        """Call all receipts, and forget them."""
        receipts, self.receipts = self.receipts, []
        for receipt in receipts:
            receipt(is_sent)

    def clear(self) -> None:
        """Forget all pending replies and all output."""
        self.output = []
        self.on_answered = self.on_ridden = self._last_write = None
        self._pending.clear()
        self.size_bytes = 0
        self._head = 0

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless the fields agree with the pending replies. For tests."""
        if self.closed:
            return
        head = self.first()
        if head is not None and head.data is not None:
            raise InvariantViolation("pending replies: a filled one stays at the head of its queue")
        size_bytes = sum(map(len, self.output))
        rides = 0
        for pending in self.waiting:
            if pending.queue is not self:
                raise InvariantViolation("pending replies: one is in another connection's queue")
            if pending.data is not None:
                size_bytes += len(pending.data)
            elif pending.rides:
                rides += 1
        if size_bytes != self.size_bytes:
            raise InvariantViolation(
                f"pending replies: {size_bytes} bytes wait, but {self.size_bytes} are counted"
            )
        if rides != self._rides or bool(rides) != bool(self.riding):
            raise InvariantViolation(
                f"pending replies: {rides} have riding reads, but {self._rides} are counted, in"
                f" write batch {self.riding}"
            )
        is_writing = self._last_write is not None and self._last_write.data is None
        if is_writing != bool(self.writing):
            raise InvariantViolation(
                f"pending replies: `writing` is {self.writing}, which does not fit the last write"
            )


class Waiter(Protocol):
    """A receiver of the replies to `count` consecutive commands of an entry.

    It needs an answer by `deadline_s`, monotonic. Clients, programs and changes of members each
    have their own class.
    """

    count: int
    deadline_s: float

    def resolve(self, replies: list[Any], start: int) -> None:
        """Take the replies from `replies[start]` on."""

    def fail(self, error: Any) -> None:
        """Take this error as the reply to all commands; later replies are ignored."""


def resolve_all(waiters: Iterable[Waiter], replies: list[Any]) -> None:
    """Hand each waiter its replies; they are in the order of the waiters."""
    start = 0
    for waiter in waiters:
        if isinstance(waiter, PendingReply):
            pending = waiter  # compiled code knows the type of this name
            pending.resolve(replies, start)
            start += pending.count
        else:
            waiter.resolve(replies, start)
            start += waiter.count
