"""The queue of the I/O thread. A thread that is not started stands for one without a core."""

import os
import random
import select
import socket
import threading
from contextlib import ExitStack, closing, suppress

import pytest

from eraft import limits

CAPACITY = 8
WAIT_S = 30


class Sender:
    """Both ends of a connection, and the sends that came back."""

    def __init__(self, thread):
        self.thread, self.number, self.taken_back = thread, 0, []
        self.near, self.far = socket.socketpair()
        self.near.setblocking(False)
        self.far.setblocking(False)

    def submit(self, data):
        self.thread.settle(self.number)
        self.thread.begin_batch(2)
        self.number = self.thread.submit(self.near.fileno(), data, self, b"plaintext")
        self.thread.end_batch()

    def take_back(self, *send):
        self.taken_back.append(send)

    def read(self):
        with suppress(BlockingIOError):
            return self.far.recv(limits.MIB)
        return b""

    def close(self):
        self.thread.settle(self.number)
        self.near.close()
        self.far.close()


def is_readable(it, wait_s=WAIT_S):
    poll = select.poll()
    poll.register(it, select.POLLIN)
    return bool(poll.poll(wait_s * 1000))


@pytest.fixture
def thread(twin, monkeypatch):
    monkeypatch.setattr(limits, "IO_THREAD_SENDS", CAPACITY)
    with closing(twin.io_thread.IoThread(2)) as it:
        yield it


@pytest.fixture
def connect(thread):
    with ExitStack() as stack:
        yield lambda: stack.enter_context(closing(Sender(thread)))


def test_only_a_large_enough_batch_is_taken(thread):
    for count in (1, 2):
        thread.begin_batch(count)
        assert thread.takes_sends == (count == 2)
        thread.end_batch()
        assert not thread.takes_sends


def test_a_whole_send_wakes_nobody(thread, connect):
    thread.start()
    sender = connect()
    sender.submit(b"a")
    assert is_readable(sender.far)
    thread.settle_all()
    assert (sender.read(), sender.taken_back, thread.sends) == (b"a", [], 1)
    assert not is_readable(thread, 0)


def test_a_send_that_is_settled_early_is_made_once(thread, connect):
    early, late = connect(), connect()
    early.submit(b"a")
    late.submit(b"b")
    thread.settle(early.number)
    assert (early.read(), late.read()) == (b"a", b"")
    thread.start()
    assert is_readable(late.far)
    thread.settle_all()
    assert (early.read(), late.read(), thread.sends) == (b"", b"b", 1)


def test_a_full_queue_sends_its_oldest(thread, connect):
    senders = [connect() for _ in range(CAPACITY + 2)]
    for sender in senders:
        sender.submit(b"a")
    thread.settle(senders[0].number)  # another send has its place by now
    assert [it.read() for it in senders] == [b"a"] * 2 + [b""] * CAPACITY
    thread.settle_all()
    assert [it.read() for it in senders] == [b""] * 2 + [b"a"] * CAPACITY


@pytest.mark.parametrize("is_broken", [False, True])
def test_a_short_send_is_announced_and_comes_back(thread, connect, is_broken):
    thread.start()
    sender, data = connect(), bytes(limits.MIB)
    sender.near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 * limits.KIB)
    if is_broken:
        sender.far.close()
    sender.submit(data)
    assert is_readable(thread)
    thread.settle_all()
    assert sender.taken_back == [(data, b"plaintext", 0 if is_broken else len(sender.read()))]


@pytest.mark.parametrize("is_started", [False, True])
def test_the_close_sends_all_and_leaves_nothing_behind(thread, connect, is_started):
    before, eventfd, sender = set(threading.enumerate()), thread.fileno(), connect()
    if is_started:
        thread.start()
    sender.submit(b"a")
    thread.close()
    assert sender.read() == b"a"
    assert set(threading.enumerate()) <= before
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(eventfd)


@pytest.mark.slow
def test_each_connection_gets_its_own_bytes_in_order_while_descriptors_are_reused(thread, connect):
    rng, expected = random.Random(1), {connect(): b"" for _ in range(2 * CAPACITY)}
    thread.start()
    for step in range(10_000):
        sender = rng.choice(list(expected))
        sender.submit(b"%d," % step)
        expected[sender] += b"%d," % step
        if rng.random() < 0.1:
            assert is_readable(sender.far)
            thread.settle(sender.number)
            assert sender.read() == expected.pop(sender)
            sender.close()
            expected[connect()] = b""
    assert thread.sends
