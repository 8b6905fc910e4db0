"""The log writer: what it writes is durable before it reports that, or answers other nodes."""

import errno
import os
import random
import resource
import select
import signal
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft._core.log import wal_writer as compiled
from eraft._impl import TRACED
from eraft.errors import InvariantViolation, StorageError
from tests.cli.local import wait_until
from tests.hot.tls_pair import decrypted, tls_pair


@pytest.fixture
def bell() -> Iterator[int]:
    fd = os.eventfd(0, os.EFD_NONBLOCK)
    yield fd
    os.close(fd)


@pytest.fixture
def fd(tmp_path: Path) -> Iterator[int]:
    """An empty file."""
    fd = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    yield fd
    os.close(fd)


@pytest.fixture
def writer(twin: Any, bell: int) -> Iterator[Any]:
    writer = twin.wal_writer.LogWriter(bell)
    yield writer
    writer.close()


def wait(bell: int) -> None:
    """Wait until the writer has added to the eventfd; fail after 10 s."""
    assert select.select([bell], [], [], 10)[0], "the log writer did not ring"
    os.eventfd_read(bell)


def wait_for(writer: Any, bell: int, position: int) -> None:
    while writer.durable < position and not writer.error:
        wait(bell)


def test_the_writer_writes_in_order_and_reports(bell: int, fd: int, writer: Any) -> None:
    assert (writer.durable, writer.error, writer.pending) == (0, 0, 0)
    for position in range(1, 51):
        writer.submit(fd, position * 10, b"%d" % position, position)
        wait_for(writer, bell, position)
        assert os.pread(fd, 2, position * 10).rstrip(b"\0") == b"%d" % position
    writer.submit(fd, 0, bytearray(b"ab"), 60)
    writer.submit(fd, 1, memoryview(b"c"), 70)
    writer.close()
    assert (writer.durable, writer.pending) == (70, 0)
    assert os.pread(fd, 2, 0) == b"ac"
    with pytest.raises(StorageError, match="closed"):
        writer.submit(fd, 0, b"", 71)


@pytest.mark.slow
def test_a_large_request_is_written_whole(bell: int, fd: int, writer: Any) -> None:
    data = random.Random(1).randbytes(9_000_001)
    writer.submit(fd, 4096, data, 1)
    wait_for(writer, bell, 1)
    assert os.pread(fd, len(data) + 1, 4096) == data + b"\0"


@pytest.mark.parametrize(("offset", "end"), [(4000, 4096), (4086, 4096), (4090, 8192)])
def test_zeros_fill_the_last_block_and_nothing_else_changes(
    bell: int, fd: int, writer: Any, offset: int, end: int
) -> None:
    old = b"x" * 10_000
    os.pwrite(fd, old, 0)
    writer.submit(fd, offset, b"0123456789", 1)
    wait_for(writer, bell, 1)
    written = b"0123456789".ljust(end - offset, b"\0")
    assert os.pread(fd, 20_000, 0) == old[:offset] + written + old[end:]


@pytest.mark.slow
def test_data_is_kept_until_it_is_written_and_not_longer(bell: int, fd: int, writer: Any) -> None:
    """A bytearray cannot be resized while the writer uses it, and can be afterwards."""
    for position in range(1, 40):
        data = bytearray(b"%05d" % position * 2000)
        writer.submit(fd, position * 10_000, data, position)
        wait_for(writer, bell, position)
        data.clear()
        assert os.pread(fd, 5, position * 10_000 + 9995) == b"%05d" % position


def test_an_error_is_final(bell: int, tmp_path: Path, writer: Any) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"")
    fd = os.open(path, os.O_RDONLY)
    good = os.open(tmp_path / "good", os.O_RDWR | os.O_CREAT)
    writer.submit(good, 0, b"a", 1)
    writer.submit(fd, 0, b"b", 2)
    writer.submit(good, 0, b"c", 3)
    while not writer.error:
        wait(bell)
    assert (writer.error, writer.durable, writer.pending) == (errno.EBADF, 1, 0)
    with pytest.raises(StorageError, match="Bad file descriptor"):
        writer.submit(good, 0, b"d", 4)
    writer.close()
    assert os.pread(good, 2, 0) == b"a\0"
    os.close(fd)
    os.close(good)


@pytest.mark.slow
def test_what_comes_in_while_the_writer_fails_is_let_go(bell: int) -> None:
    """A race in the compiled writer: one round in 700 hits it, so not every run does."""
    fd = os.open("/dev/null", os.O_WRONLY)
    for _ in range(200):
        writer = compiled.LogWriter(bell)
        late = bytearray(8)
        writer.submit(fd, 0, b"a", 1)
        position = 1
        with suppress(StorageError):
            while not writer.error:
                if writer.pending < compiled.QUEUE_REQUESTS - 1:
                    position += 1
                    writer.submit(fd, 0, late, position)
        assert writer.pending == 0
        late.clear()
        writer.close()
    os.close(fd)


def test_a_failed_sync_is_an_error(bell: int, writer: Any) -> None:
    """/dev/null takes every write and refuses to sync it."""
    fd = os.open("/dev/null", os.O_WRONLY)
    writer.submit(fd, 0, b"a", 1)
    while not writer.error:
        wait(bell)
    assert (writer.error, writer.durable) == (errno.EINVAL, 0)
    writer.close()
    os.close(fd)


def test_a_write_that_has_no_room(bell: int, fd: int, writer: Any) -> None:
    """The writer continues after a short write until an error comes: here, the file size limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    before = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (8192, hard))
    try:
        writer.submit(fd, 0, bytes(10_000), 1)
        while not writer.error:
            wait(bell)
        assert (writer.error, writer.durable) == (errno.EFBIG, 0)
        writer.close()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
        signal.signal(signal.SIGXFSZ, before)


@pytest.mark.slow
def test_the_queue_and_the_positions_have_limits(
    twin: Any, bell: int, fd: int, writer: Any
) -> None:
    data = bytes(8 << 20)
    with pytest.raises(InvariantViolation, match=f"more than {twin.wal_writer.QUEUE_REQUESTS}"):
        for position in range(1, 1000):
            writer.submit(fd, 0, data, position)
    wait_for(writer, bell, position - 1)
    with pytest.raises(InvariantViolation, match="does not rise"):
        writer.submit(fd, 0, b"", position - 1)
    writer.close()
    assert writer.error == 0


def test_a_forgotten_writer_ends_its_thread(bell: int, fd: int) -> None:
    tasks = Path("/proc/self/task")
    before = {*tasks.iterdir()}
    writer = compiled.LogWriter(bell)
    writer.submit(fd, 0, bytes(1000), 1)
    started = {*tasks.iterdir()} - before  # threads of other tests may end meanwhile
    assert started
    del writer
    assert os.fstat(fd).st_size == 4096
    wait_until(lambda: not any(map(Path.exists, started)), "/proc has lost the joined thread")


@pytest.mark.skipif(TRACED, reason="in a traced build every compiled line takes the GIL")
def test_the_compiled_does_not_need_the_gil(bell: int, fd: int) -> None:
    """A request completes even while Python code never releases the GIL."""
    writer = compiled.LogWriter(bell)
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1000)
    try:
        writer.submit(fd, 0, b"x", 1)
        deadline_s = time.monotonic() + 30
        while writer.durable == 0 and time.monotonic() < deadline_s:
            pass
        assert writer.durable == 1
    finally:
        sys.setswitchinterval(interval_s)
    writer.close()


# Answers


class Wired:
    """A connection to another node, with what that node has received."""

    def __init__(self, twin: Any, records: Any = None) -> None:
        self.near, self.far = socket.socketpair()
        self.near.setblocking(False)
        self.waiting: list[bytes] = []
        """What the event loop's transport has yet to send."""
        self.errors: list[Exception] = []
        self.wire = twin.wal_writer.Wire(self.near.fileno(), self, self, records)

    def get_write_buffer_size(self) -> int:
        return sum(map(len, self.waiting))

    def write(self, data: memoryview) -> None:
        self.waiting.append(bytes(data))

    def close_on_error(self, error: Exception) -> None:
        self.errors.append(error)

    def close(self) -> None:
        self.wire.close()
        self.near.close()
        self.far.close()


@pytest.fixture
def wired(twin: Any) -> Iterator[list[Wired]]:
    """Two connections."""
    wired = [Wired(twin) for _ in range(2)]
    yield wired
    for one in wired:
        one.close()


@pytest.mark.slow
def test_answers_leave_once_their_request_is_durable(
    bell: int, fd: int, writer: Any, wired: list[Wired]
) -> None:
    for position in range(1, 40):
        answers = [(one.wire, b"%d-%05d" % (index, position)) for index, one in enumerate(wired)]
        writer.submit(fd, 0, b"%05d" % position, position, answers)
        del answers
        for index, one in enumerate(wired):
            assert one.far.recv(100) == b"%d-%05d" % (index, position)
            assert os.pread(fd, 5, 0) == b"%05d" % position
    wait_for(writer, bell, 39)
    assert writer.take_unsent() == []


def test_a_request_that_fails_is_not_answered(bell: int, writer: Any, wired: list[Wired]) -> None:
    """/dev/null takes every write and refuses to sync it."""
    fd = os.open("/dev/null", os.O_WRONLY)
    writer.submit(fd, 0, b"a", 1, [(wired[0].wire, b"answer")])
    while not writer.error:
        wait(bell)
    with suppress(StorageError):
        writer.submit(fd, 0, b"b", 2, [(wired[0].wire, b"answer")])
    assert writer.take_unsent() == []
    writer.close()
    assert writer.take_unsent() == []
    assert not select.select([wired[0].far], [], [], 0)[0]
    wired[0].close()
    os.close(fd)


def test_an_answer_is_left_to_others_while_the_transport_sends(
    bell: int, fd: int, writer: Any, wired: list[Wired]
) -> None:
    first, second = wired
    first.wire.hold()
    answers = [(first.wire, b"one"), (second.wire, b"two")]
    writer.submit(fd, 0, b"a", 1, answers)
    wait_for(writer, bell, 1)
    assert writer.take_unsent() == [(first.wire, b"one")]
    assert writer.take_unsent() == []
    assert second.far.recv(100) == b"two"
    assert first.wire.lend()
    writer.submit(fd, 0, b"a", 2, [(first.wire, b"three")])
    assert first.far.recv(100) == b"three"


def test_what_does_not_fit_keeps_answers_behind_it(wired: list[Wired]) -> None:
    """Otherwise an answer could get into the middle of a frame."""
    wire, far = wired[0].wire, wired[0].far
    data = bytes(10_000_000)
    sent_bytes = wire.send(data)
    assert 0 < sent_bytes < len(data)
    assert not wire.answer(b"answer")
    while sent_bytes:
        sent_bytes -= len(far.recv(sent_bytes))
    assert not wire.answer(b"answer")
    assert wire.send(b"the rest") == 8
    assert wire.answer(b"answer")
    assert far.recv(100) == b"the restanswer"


def test_a_frame_leaves_at_once_unless_others_wait_or_it_is_in_pieces(wired: list[Wired]) -> None:
    one = wired[0]
    assert one.wire.post([b"frame"])
    assert one.far.recv(100) == b"frame"
    assert not one.wire.post([b"head", b"entries"])
    one.waiting.append(b"earlier")
    assert not one.wire.post([b"frame"])
    assert not one.wire.lend()
    one.far.setblocking(False)
    with pytest.raises(BlockingIOError):
        one.far.recv(100)


def test_the_transport_sends_the_rest_of_a_frame(wired: list[Wired]) -> None:
    one, frame = wired[0], bytes(range(250)) * 40_000
    assert one.wire.post([frame])
    assert not one.wire.answer(b"answer")
    received = b""
    while len(received) + one.get_write_buffer_size() < len(frame):
        received += one.far.recv(1_000_000)
    assert received + b"".join(one.waiting) == frame


def test_the_link_hears_of_an_error_of_its_connection(wired: list[Wired]) -> None:
    one = wired[0]
    one.far.close()
    assert one.wire.post([b"frame"])
    assert [type(error) for error in one.errors] == [BrokenPipeError]


def test_a_frame_of_which_nothing_fits_keeps_answers_behind_it(wired: list[Wired]) -> None:
    wire, far = wired[0].wire, wired[0].far
    sent_bytes = 0
    while wire.send(bytes(1000)):
        sent_bytes += 1000
    while sent_bytes:
        sent_bytes -= len(far.recv(sent_bytes))
    assert not wire.answer(b"answer")
    assert wire.send(b"frame") == 5
    assert wire.answer(b"answer")
    assert far.recv(100) == b"frameanswer"


def test_an_answer_of_which_a_part_leaves_ends_the_connection(wired: list[Wired]) -> None:
    assert wired[0].wire.answer(bytes(10_000_000))
    received_bytes = 0
    while data := wired[0].far.recv(1_000_000):
        received_bytes += len(data)
    assert 0 < received_bytes < 10_000_000


def test_a_connection_that_is_gone_is_not_used_again(twin: Any, wired: list[Wired]) -> None:
    wire = wired[0].wire
    wire.close()
    assert wire.answer(b"answer")  # there is nobody to send it to
    with pytest.raises(OSError, match="Bad file descriptor"):
        wire.send(b"frame")
    wired[1].far.close()
    with pytest.raises(OSError, match="Broken pipe"):
        wired[1].wire.send(b"frame")
    assert wired[1].wire.answer(b"answer")


def test_there_is_a_limit_of_answers(
    twin: Any, fd: int, bell: int, writer: Any, wired: list[Wired]
) -> None:
    answers = [(wired[0].wire, b"x")] * (twin.wal_writer.ANSWERS + 1)
    with pytest.raises(InvariantViolation, match=f"{len(answers)} answers"):
        writer.submit(fd, 0, b"a", 1, answers)
    writer.submit(fd, 0, b"a", 1, answers[1:])
    wait_for(writer, bell, 1)
    assert wired[0].far.recv(100) == b"x" * twin.wal_writer.ANSWERS


@pytest.fixture
def encrypted(twin: Any, tmp_path: Path) -> Iterator[tuple[Wired, Any]]:
    """A connection with TLS, and the record layer at its far end."""
    near, far = tls_pair(twin.tls_records, tmp_path)
    wired = Wired(twin, near)
    yield wired, far
    wired.close()


@pytest.mark.parametrize("quiet", [False, True])
def test_an_answer_is_encrypted_only_for_an_idle_loop(
    fd: int, writer: Any, encrypted, quiet
) -> None:
    wired, far = encrypted
    assert wired.wire.lend()
    writer.submit(fd, 0, b"a", 1, [(wired.wire, b"answer")], quiet)
    wait_until(lambda: writer.durable, "the request is durable")
    assert writer.take_unsent() == ([] if quiet else [(wired.wire, b"answer")])
    wired.wire.post([b"frame"])
    assert decrypted(far, wired.far.recv(1000)) == b"answer" * quiet + b"frame"


@pytest.mark.slow
def test_both_threads_send_records_in_their_order(fd: int, writer: Any, encrypted) -> None:
    (wired, far), sent, received = encrypted, 0, b""
    for position in range(1, 100):
        writer.submit(fd, 0, b"a", position, [(wired.wire, b"A")], True)
        while writer.durable < position:
            sent += wired.wire.post([b"f"])
            received += decrypted(far, wired.far.recv(1000))
        while not writer.heard():
            pass
        for wire, answer in writer.take_unsent():
            wire.post([answer])
    wired.wire.post([b"end"])
    while not received.endswith(b"end"):
        received += decrypted(far, wired.far.recv(1000))
    assert (received.count(b"A"), received.count(b"f"), wired.errors) == (99, sent, [])


def test_no_record_is_made_that_could_not_leave(encrypted) -> None:
    wired, far = encrypted
    with suppress(BlockingIOError):
        while True:
            wired.near.send(bytes(1000))
    assert not wired.wire.answer(b"answer")
    while select.select([wired.far], [], [], 0)[0]:
        wired.far.recv(limits.MIB)
    assert wired.wire.answer(b"again")
    assert decrypted(far, wired.far.recv(1000)) == b"again"
