"""The I/O thread, which makes the `send` calls for the replies of a busy node.

These calls are most of the kernel's work for a client. The thread tries each of them once, and
knows neither RESP nor TLS. `sockets` submits the sends, at most one for each socket, and *settles*
a send before it uses that socket again. So replies keep their order, and no descriptor is closed
under the thread. The event loop never waits for the queue: it makes an unbegun send by itself.
"""

from __future__ import annotations

import os
from concurrent.futures import Future
from queue import SimpleQueue
from threading import Thread
from typing import Protocol

from eraft import limits

__all__ = ["IoThread"]


class Sender(Protocol):
    """The owner of a send."""

    def take_back(self, data: bytes, replies: bytes, sent_bytes: int) -> None:
        """Called while a send is settled, if the kernel has not taken all of its data."""


class IoThread:
    """The thread and its queue. It is used for batches of at least `min_batch` sends."""

    def __init__(self, min_batch: int) -> None:
        self.takes_sends = False
        """Whether a batch is under way that is worth waking the thread."""
        self.sends = 0
        """The number of settled sends that the thread has made. Each tick counts and resets it."""
        self._min_batch = min_batch
        self._submitted = 0
        self._unsettled: dict[int, tuple[Future[int], int, bytes, Sender, bytes]] = {}
        self._wakes: SimpleQueue[bool] = SimpleQueue()
        self._eventfd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._thread = Thread(target=self._run, name="eraft-io", daemon=True)

    def start(self) -> None:
        """Start the thread. Until then, sends are made when they are settled."""
        self._thread.start()

    def fileno(self) -> int:
        """Return an eventfd that is written at each short send, which calls for `settle_all`."""
        return self._eventfd

    def begin_batch(self, count: int) -> None:
        """Called before up to `count` sockets get their replies."""
        self.takes_sends = count >= self._min_batch

    def submit(self, fd: int, data: bytes, sender: Sender, replies: bytes) -> int:
        """Queue a send; return its number, which is above 0. `replies` is the plaintext of `data`.

        If the queue is full, its oldest send is settled first.
        """
        self._submitted += 1
        self.settle(self._submitted - limits.IO_THREAD_SENDS)
        self._unsettled[self._submitted] = Future(), fd, data, sender, replies
        return self._submitted

    def end_batch(self) -> None:
        """Wake the thread for the sends of the batch."""
        if self.takes_sends and self._wakes.empty():
            self._wakes.put(True)
        self.takes_sends = False

    def settle(self, number: int) -> None:
        """Complete a send, unless it is settled. This waits for one system call at most."""
        if number not in self._unsettled:
            return
        outcome, fd, data, sender, replies = self._unsettled.pop(number)
        # The cancellation succeeds if the thread has not begun this send.
        if outcome.cancel():
            sent_bytes = self._send(fd, data)
        else:
            sent_bytes = outcome.result()
            self.sends += 1
        if sent_bytes < len(data):
            sender.take_back(data, replies, sent_bytes)

    def settle_all(self) -> None:
        """Complete all sends. The newest comes first, so that the two threads meet only once."""
        for number in reversed(list(self._unsettled)):
            self.settle(number)

    def close(self) -> None:
        """Complete all sends, and end the thread."""
        if self._eventfd < 0:
            return
        self.settle_all()
        if self._thread.is_alive():
            self._wakes.put(False)
            self._thread.join()
        os.close(self._eventfd)
        self._eventfd = -1

    def _run(self) -> None:
        while self._wakes.get():
            self._send_queued()

    def _send_queued(self) -> None:
        for outcome, fd, data, *_ in self._unsettled.copy().values():
            if not outcome.done() and outcome.set_running_or_notify_cancel():
                outcome.set_result(self._send(fd, data))

    def _send(self, fd: int, data: bytes) -> int:
        try:
            sent_bytes = os.write(fd, data)
        except OSError:
            sent_bytes = 0  # a broken socket fails again when its transport sends the rest
        if sent_bytes < len(data):
            os.eventfd_write(self._eventfd, 1)
        return sent_bytes
