"""A host takes nothing that belongs to the process, and leaves nothing behind."""

import asyncio
import fcntl
import gc
import logging
import os
import resource
import signal
import socket
import threading
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
import uvloop

from eraft import limits
from eraft.errors import ConfigError, StorageError
from eraft.net.disk_work import DiskWork
from eraft.storage.rocks import RocksStore
from tests.cli.local import WAIT_S
from tests.host.members import GID, Total, free_peers, member
from tests.net.serving import until

pytestmark = pytest.mark.slow


SIGNALS = (signal.SIGTERM, signal.SIGINT)


def settings():
    """Return the settings of the process that a library could change."""
    new_loop = asyncio.new_event_loop()  # Python 3.14 deprecates asking for the policy itself
    new_loop.close()
    loggers = logging.getLogger(), logging.getLogger("eraft")
    umask = os.umask(0)
    os.umask(umask)
    return {
        "signals": [signal.getsignal(it) for it in signal.valid_signals()],
        "exception handler": asyncio.get_running_loop().get_exception_handler(),
        "loop policy": type(new_loop),
        "gc": (gc.get_freeze_count(), gc.get_threshold(), gc.isenabled()),
        "files": resource.getrlimit(resource.RLIMIT_NOFILE),
        "logging": [(it.level, [*it.handlers]) for it in loggers],
        "others": (umask, os.getcwd(), dict(os.environ)),
    }


def resources():
    """Return the threads and the open files. The loop keeps a spare descriptor of "/"."""
    files = set()
    for link in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            files.add((link.name, os.readlink(link)))
    files = {it for it in files if it[1] not in ("/", "/dev/null") and "/proc/" not in it[1]}
    return {*threading.enumerate(), *files}


@contextmanager
def handled(number, handler):
    before = signal.signal(number, handler)
    try:
        yield
    finally:
        signal.signal(number, before)


@pytest.fixture
def usual_limit():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


@pytest.mark.usefixtures("usual_limit", "no_collector")
@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_a_host_changes_no_setting_and_gives_back_all_that_it_opened(tmp_path, run):
    async def main():
        peers = free_peers(2)
        before, tasks, opened = settings(), asyncio.all_tasks(), resources()
        async with member(tmp_path, 1, peers) as one, member(tmp_path, 2, peers) as two:
            await asyncio.gather(one.ready(), two.ready())
            assert await one.propose(GID, b"1", forward=True) == 1
            assert settings() == before
        assert settings() == before
        assert asyncio.all_tasks() == tasks
        assert not resources() - opened

    gc.unfreeze()  # of a node in an earlier test: the count falls as objects are freed
    run(asyncio.wait_for(main(), WAIT_S))


async def test_a_stopped_host_hangs_up_on_its_peers(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "PEER_HANDSHAKE_S", 3600.0)
    peers = free_peers(1)
    async with member(tmp_path, 1, peers) as host:
        reader, writer = await asyncio.open_connection(*peers[1].split(":"))
        await until(lambda: [*host._server.ports.receivers.unknown])
    assert await reader.read() == b""
    writer.close()


async def test_the_program_hears_of_its_own_connection_errors(tmp_path):
    def fail():
        raise ConnectionResetError

    loop, heard = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: heard.append(context["exception"]))
    async with member(tmp_path, 1, free_peers(1)):
        loop.call_soon(fail)
        await until(lambda: heard)


async def test_a_failing_disk_stops_the_node_without_the_loop_s_handler(tmp_path, monkeypatch):
    def fail(_):
        raise StorageError("no disk")

    async with member(tmp_path, 1, free_peers(1)) as host:
        monkeypatch.setattr(DiskWork, "measure", fail)
        assert await host.stopped() == 1


async def test_a_silent_disk_ends_the_wait_and_not_the_process(tmp_path, monkeypatch):
    answers, flush, peers = threading.Event(), RocksStore.flush, free_peers(1)
    monkeypatch.setattr(limits, "SHUT_DOWN_S", 0.05)
    try:
        async with member(tmp_path, 1, peers) as host:
            await host.ready()
            monkeypatch.setattr(RocksStore, "flush", lambda it: answers.wait() and flush(it))
        assert await host.stopped() == 1
        with pytest.raises(ConfigError, match="in use"):
            await member(tmp_path, 1, peers).__aenter__()
    finally:
        answers.set()
    await until(lambda: not (tmp_path / "n1" / "pid").exists())


@pytest.mark.parametrize("number", SIGNALS)
@pytest.mark.parametrize("default", [signal.SIG_DFL, signal.default_int_handler])
async def test_a_wait_for_the_stop_borrows_unhandled_signals(tmp_path, number, default):
    peers = free_peers(2)
    with handled(number, default):
        async with member(tmp_path, 1, peers) as one, member(tmp_path, 2, peers) as two:
            waits = asyncio.gather(one.stopped(), two.stopped())
            await until(lambda: signal.getsignal(number) != default)
            signal.raise_signal(number)
            assert await waits == [0, 0]
            assert signal.getsignal(number) == default


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
@pytest.mark.parametrize("kind", ["function", "loop", "ignored"])
def test_a_wait_for_the_stop_shares_a_signal_with_an_earlier_handler(tmp_path, run, kind):
    async def main():
        if kind == "loop":
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, heard.append, 1)
        before = signal.getsignal(signal.SIGTERM)
        async with member(tmp_path, 1, free_peers(1)) as host:
            asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGTERM)
            assert await host.stopped() == 0
            assert signal.getsignal(signal.SIGTERM) == before
        assert heard == ([] if kind == "ignored" else [1])

    heard = []
    handler = (lambda *_: heard.append(1)) if kind == "function" else signal.SIG_IGN
    with handled(signal.SIGTERM, handler):
        run(asyncio.wait_for(main(), WAIT_S))


@pytest.mark.parametrize(
    ("earlier", "later", "signals"),
    [(signal.SIG_DFL, print, True), (print, print, False), (signal.SIG_DFL, signal.SIG_DFL, False)],
)
async def test_a_wait_for_the_stop_leaves_the_program_its_signals(
    tmp_path, earlier, later, signals
):
    with handled(signal.SIGTERM, earlier):
        async with member(tmp_path, 1, free_peers(1)) as host:
            signal.signal(signal.SIGTERM, later)
            wait = asyncio.create_task(host.stopped(signals=signals))
            await asyncio.sleep(0)
            assert signal.getsignal(signal.SIGTERM) == later
        assert await wait == 0


async def test_leaving_after_a_signal_does_not_cut_the_handover_short(tmp_path, caplog):
    caplog.set_level(logging.INFO, "eraft")
    async with member(tmp_path, 1, free_peers(1)) as host:
        host._server.stop("SIGTERM")
    assert "the program ends" not in caplog.text  # a second stop would end the node at once


async def test_a_borrowed_signal_that_the_program_puts_back_late_is_not_swallowed(tmp_path):
    with handled(signal.SIGINT, signal.default_int_handler):
        async with member(tmp_path, 1, free_peers(1)) as host:
            wait = asyncio.create_task(host.stopped())
            await asyncio.sleep(0)
            borrowed = signal.signal(signal.SIGINT, print)
        await wait
        signal.signal(signal.SIGINT, borrowed)
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGINT)


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
@pytest.mark.parametrize("when", ["at once", "while it serves", "while it stops"])
def test_a_host_gives_back_all_although_all_tasks_are_cancelled(tmp_path, run, when):
    def cancel_all():
        for task in asyncio.all_tasks():
            task.cancel()
        asyncio.get_running_loop().call_later(0.002, cancel_all)

    async def main():
        opened = resources()
        with pytest.raises(asyncio.CancelledError):
            async with member(tmp_path, 1, free_peers(1)) as host:
                if when != "at once":
                    await host.ready()
                if when == "while it stops":
                    host._server.shell.ended.add_done_callback(lambda _: cancel_all())
                else:
                    cancel_all()
                    await asyncio.sleep(WAIT_S)
        left.append(resources() - opened)

    left = []
    with suppress(asyncio.CancelledError):
        run(main())
    assert left == [set()]


class Interrupted(Total):
    """Ctrl-C arrives after the write."""

    def apply(self, *entry):
        is_first = not self.value(entry[0])
        super().apply(*entry)
        if is_first:
            raise KeyboardInterrupt


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_an_entry_that_an_interrupt_has_torn_is_applied_once(tmp_path, new_loop):
    async def add(state_machine, payload):
        async with asyncio.timeout(WAIT_S), member(tmp_path, 1, peers, state_machine) as host:
            await host.elected(GID)
            return await host.propose(GID, payload)

    peers = free_peers(1)
    with closing(new_loop()) as loop:
        main = loop.create_task(add(Interrupted, b"10"))
        with pytest.raises(KeyboardInterrupt):
            loop.run_until_complete(main)
        main.cancel()  # unlike `asyncio.run`, the program leaves the node's tasks alone
        loop.run_until_complete(asyncio.gather(main, return_exceptions=True))
        assert loop.run_until_complete(add(Total, b"1")) == 11


async def test_a_late_turn_does_not_read_a_descriptor_that_the_program_has_reused(tmp_path):
    async with member(tmp_path, 1, free_peers(1)) as host:
        shell = host._server.shell
        await host.ready()
        await until(lambda: not (shell._scheduled or shell.log_writer.pending))
        shell.log_writer.submit(-1, 0, b"a last record, which fails", 2**60, quiet=True)
        host._server.abort()
    number, counter = shell.log_writer.fileno(), os.eventfd(7, os.EFD_NONBLOCK)
    reused = fcntl.fcntl(counter, fcntl.F_DUPFD, number)
    try:
        assert number in (counter, reused)
        shell.flush()
        assert os.eventfd_read(counter) == 7
    finally:
        os.close(counter)
        os.close(reused)


def refuse(gid, rows):
    raise ZeroDivisionError


@pytest.mark.parametrize("fault", ["port", "store", "state machine", "pid file"])
async def test_a_failed_start_frees_its_ports_and_files(tmp_path, fault):
    peers = free_peers(2)
    admin, state = peers.pop(2), tmp_path / "n1" / "state"
    async with member(tmp_path, 1, peers, retry_s=WAIT_S) as host:
        await host.propose(GID, b"7", forward=True)
    opened = resources()
    with socket.socket() as taken:
        if fault == "port":
            taken.bind(("127.0.0.1", int(admin.split(":")[1])))
        elif fault == "pid file":
            (tmp_path / "n1" / "pid.tmp").mkdir()
        other = RocksStore(str(state)) if fault == "store" else None
        machine = refuse if fault == "state machine" else Total
        # `failed` keeps the frames alive, as a program that logs the error later would.
        with pytest.raises((ConfigError, StorageError, ZeroDivisionError)) as failed:
            await member(tmp_path, 1, peers, machine, admin=admin).__aenter__()
    if other is not None:
        other.close()
    if fault == "pid file":
        (tmp_path / "n1" / "pid.tmp").rmdir()
    assert not resources() - opened, failed.value
    async with member(tmp_path, 1, peers, admin=admin, retry_s=WAIT_S) as host:
        assert await host.read(GID, Total.value) == 7


async def test_a_failed_first_start_does_not_keep_its_list_of_peers(tmp_path):
    with socket.socket() as taken:
        peers = free_peers(1)
        taken.bind(("127.0.0.1", int(peers[1].split(":")[1])))
        with pytest.raises(ConfigError, match="peer address"):
            await member(tmp_path, 1, peers).__aenter__()
    assert not [*(tmp_path / "n1").iterdir()]
