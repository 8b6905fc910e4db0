"""The log writer thread, which syncs records and then sends the acknowledgements to peers.

A *request* is one record to write and sync. Its *answers* are the frames that acknowledge it. The
thread sends them itself, so that a leader need not wait for its follower's event loop. A *quiet*
request does not even wake that loop, which learns of it at its next call of `heard`.
"""

from __future__ import annotations

import errno
import os
import queue
import select
import socket
import threading
import time
from collections.abc import Sequence
from typing import Any, Final

from eraft._pure.wire.tls_records import RecordLayer
from eraft.errors import InvariantViolation, StorageError

__all__ = ["ANSWERS", "QUEUE_REQUESTS", "LogWriter", "Wire"]


QUEUE_REQUESTS: Final = 16
"""Max requests that may wait for the log writer."""
ANSWERS: Final = 4
"""Max answers per request."""

_BLOCK_BYTES = 4096
_FLAGS = socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL


class Wire:
    """A peer connection on which the event loop and the log writer both send.

    Most frames of the event loop leave at once, with `send`. The rest goes through the connection's
    transport: `hold` keeps the log writer from sending until the transport's buffer is empty.

    With TLS, records leave in the order of their encryption: an answer that is encrypted before its
    sync would hold up heartbeats and reads for as long as the disk takes. So the log writer
    encrypts it afterwards, but only while the event loop is idle: `ssl` needs the GIL. The event
    loop calls `hold` before it uses the record layer.
    """

    def __init__(
        self, fd: int, link: Any, transport: Any, records: RecordLayer | None = None
    ) -> None:
        """With TLS, `records` encrypts the frames, and the transport carries the ciphertext."""
        self.link = link
        """Sends the frames that cannot leave at once."""
        self._transport = transport
        self.records = records
        self._socket: socket.socket | None = socket.socket(fileno=os.dup(fd))
        self._lock = threading.Lock()
        self._held = False

    def send(self, data: bytes) -> int:
        """Send without blocking, and return the number of bytes sent; OSError if it is broken.

        The transport's buffer must be empty. After a partial send, the caller has to give the rest
        to the transport.
        """
        with self._lock:
            sent_bytes = self._send(data)
            self._held = sent_bytes < len(data)
            return sent_bytes

    def post(self, frames: list[bytes]) -> bool:
        """Send frames at once. Return False if the link has to send them.

        That is so while the transport has buffered data. Without TLS it is also so for several
        frames, because joining them would copy them. An error closes the link.
        """
        try:
            records = self.records
            if (len(frames) != 1 and records is None) or self._transport.get_write_buffer_size():
                return False
            frame = frames[0]
            if records is not None:
                self.hold()
                frame = records.encrypt(b"".join(frames))
            sent_bytes = self.send(frame)
            if sent_bytes < len(frame):
                # By itself, the transport sends only once this round of events is through.
                self._transport.write(memoryview(frame)[sent_bytes:])
        except Exception as error:
            self.link.close_on_error(error)
        return True

    def lend(self) -> bool:
        """Allow the log writer to send, unless the transport has data; return whether it may."""
        if self._transport.get_write_buffer_size():
            return False
        with self._lock:
            self._held = False
        return True

    def hold(self) -> None:
        """Keep the log writer from sending, as the transport has buffered data."""
        with self._lock:
            self._held = True

    def answer(self, data: bytes) -> bool:
        """Send an answer from the log writer's thread; return False if the event loop has to.

        If only a part can leave, the peer has not read for long. The connection ends, and is made
        anew.
        """
        with self._lock:
            if self._held:
                return False
            try:
                if self.records is not None:
                    if not self._has_room():  # once encrypted, the answer has to leave from here
                        return False
                    data = self.records.encrypt(data)
                sent_bytes = self._send(data)
                is_begun = sent_bytes > 0 or self.records is not None
                if is_begun and sent_bytes < len(data) and self._socket is not None:
                    self._socket.shutdown(socket.SHUT_RDWR)
            except OSError:
                return True  # the connection is broken, as the transport will see
            return is_begun

    def _has_room(self) -> bool:
        poll = select.poll()
        if self._socket is not None:
            poll.register(self._socket, select.POLLOUT)
        return bool(poll.poll(0))

    def _send(self, data: bytes) -> int:
        if self._socket is None:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF))
        try:
            return self._socket.send(data, _FLAGS)
        except BlockingIOError:
            return 0

    def close(self) -> None:
        """Send nothing more."""
        with self._lock:
            if self._socket is not None:
                self._socket.close()
                self._socket = None


_Answers = Sequence[tuple[Wire, bytes]]
_Request = tuple[int, int, bytes, int, _Answers]


class LogWriter:
    """A thread that writes, syncs and reports one request after the other.

    After each request, the thread sends its answers, publishes the position in `durable` and adds
    1 to the eventfd. It publishes an error in `error`, and adds 1 then, too. An error is final:
    what a file holds after a failed sync is unknown, so nothing is retried and nothing more is
    written.
    """

    def __init__(self, eventfd: int) -> None:
        """Start the thread; `eventfd` stays the caller's and must outlive the writer."""
        self.quiet = False
        """Whether a quiet request was submitted since the last call of `heard`."""
        self.late_s = 0.0
        """How long before the last call of `heard` a quiet request had finished."""
        self._unheard = threading.Semaphore(0)
        """Acquired by what comes first: the end of a quiet request, or `heard`."""
        self._done_s = 0.0
        self._eventfd = eventfd
        self._submitted = 0
        self._done = 0
        self._position = 0
        self._durable = 0
        self._error = 0
        self._closed = False
        self._queue: queue.SimpleQueue[_Request | None] = queue.SimpleQueue()
        self._unsent: queue.SimpleQueue[tuple[Wire, bytes]] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="eraft-log", daemon=True)
        self._thread.start()

    def fileno(self) -> int:
        """Return the eventfd."""
        return self._eventfd

    def heard(self) -> bool:
        """Return whether a request has finished since the last call.

        A quiet request that is still under way becomes an ordinary one, and will write the eventfd.
        """
        was_quiet = self.quiet
        self.quiet = False
        self.late_s = 0.0
        if was_quiet and not self._unheard.acquire(blocking=False):
            self.late_s = time.monotonic() - self._done_s
            return True
        try:
            return os.eventfd_read(self._eventfd) > 0
        except BlockingIOError:
            return False

    @property
    def durable(self) -> int:
        """Position of the last request that is written and synced, 0 before the first."""
        return self._durable

    @property
    def error(self) -> int:
        """The errno that ended the writer, 0 while it works."""
        return self._error

    @property
    def pending(self) -> int:
        """Requests that are neither done nor failed."""
        return 0 if self._error else self._submitted - self._done

    def submit(
        self,
        fd: int,
        offset: int,
        data: bytes,
        position: int,
        answers: _Answers = (),
        quiet: bool = False,
    ) -> None:
        """Have all of `data` (any bytes-like object) written to `fd` at `offset` and synced.

        Zeros follow up to the end of the block, where a log has nothing valid yet. The kernel would
        otherwise read that block from the disk first, unless it is in the page cache.

        The data must not change until the request is done. Then its answers leave, of which there
        are `ANSWERS` at most. A `quiet` request adds nothing to the eventfd if all of them have
        left, unless `heard` was called meanwhile. It must be the only one that is not heard yet.

        Raises:
            StorageError: the writer failed earlier or is closed.
            InvariantViolation: more than QUEUE_REQUESTS wait, or the position does not rise.
        """
        if self._error:
            raise StorageError(f"log writer: failed earlier: {os.strerror(self._error)}")
        if self._closed:
            raise StorageError("log writer: closed")
        if self.pending >= QUEUE_REQUESTS:
            raise InvariantViolation(f"log writer: more than {QUEUE_REQUESTS} requests wait")
        if position <= self._position:
            raise InvariantViolation(
                f"log writer: position {position} does not rise above {self._position}"
            )
        if len(answers) > ANSWERS:
            raise InvariantViolation(f"log writer: {len(answers)} answers to a request")
        self._position = position
        self._submitted += 1
        if quiet:
            self.quiet = True
            self._unheard.release()
        self._queue.put((fd, offset, data, position, answers))

    def take_unsent(self) -> list[tuple[Wire, bytes]]:
        """Return and forget the answers that the thread could not send after their sync."""
        return [self._unsent.get() for _ in range(self._unsent.qsize())]

    def close(self) -> None:
        """Finish the submitted requests and end the thread."""
        if not self._closed:
            self._closed = True
            self._queue.put(None)
            self._thread.join()

    def _run(self) -> None:
        while (request := self._queue.get()) is not None:
            fd, offset, data, position, answers = request
            try:
                _write_all(fd, data, offset)
                os.fdatasync(fd)
            except OSError as error:
                self._error = error.errno or errno.EIO
                os.eventfd_write(self._eventfd, 1)
                return
            # With TLS, an answer leaves from here only while the event loop is idle: see `Wire`.
            unsent = [
                (wire, answer)
                for wire, answer in answers
                if (wire.records is not None and not self.quiet) or not wire.answer(answer)
            ]
            for item in unsent:
                self._unsent.put(item)
            self._done_s = time.monotonic()
            self._durable = position
            self._done += 1
            if unsent or not self._unheard.acquire(blocking=False):
                os.eventfd_write(self._eventfd, 1)


def _write_all(fd: int, data: bytes, offset: int) -> None:
    with memoryview(data) as rest:
        written = 0
        zeros = bytes(-(offset + rest.nbytes) % _BLOCK_BYTES)
        while written < rest.nbytes:
            written += os.pwritev(fd, (rest[written:], zeros), offset + written)
