"""The parts of a run: faults are real, clients record true histories, and runs clean up."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from tests.chaos.bundles import BundleClient, Request
from tests.chaos.callers import Caller, repeated
from tests.chaos.clients import Client
from tests.chaos.costly import show_costly
from tests.chaos.disks import Disk
from tests.chaos.load import Load, lost
from tests.chaos.namespaces import NAMESPACES, Network
from tests.chaos.privileges import real
from tests.chaos.queues import Delivery, Ledger, MovingQueue, Outage
from tests.linear.checker import Operation

pytestmark = pytest.mark.system


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    disk = Disk(tmp_path / "d.img", 64 * limits.MIB)
    try:
        disk.mount()
        yield disk
    finally:
        disk.unmount()


def write(path: Path, data: bytes, sync: bool) -> None:
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        if sync:
            os.fsync(file.fileno())


@real
def test_a_power_cut_loses_exactly_the_data_that_was_not_synced(disk: Disk) -> None:
    write(disk.path / "synced", b"x", sync=True)
    write(disk.path / "unsynced", b"x", sync=False)
    write(disk.path / "synced", b"y", sync=False)
    disk.cut_power()
    with pytest.raises(OSError, match="Input/output error"):
        write(disk.path / "late", b"x", sync=True)
    disk.unmount()
    disk.mount()
    assert not (disk.path / "unsynced").exists() or not (disk.path / "unsynced").read_bytes()
    assert (disk.path / "synced").read_bytes() != b"y"
    assert not (disk.path / "late").exists()


@real
def test_a_disk_comes_back_though_another_mount_namespace_had_it(disk: Disk) -> None:
    with subprocess.Popen(
        ["unshare", "--mount", "sh", "-c", "echo; read line"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as other:
        other.stdout.readline()
        disk.cut_power()
        disk.unmount()
        disk.mount()
        write(disk.path / "later", b"x", sync=True)
    assert (disk.path / "later").read_bytes() == b"x"


@real
def test_a_full_disk_has_room_after_the_fault(disk: Disk) -> None:
    disk.fill()
    with pytest.raises(OSError, match="No space left"):
        write(disk.path / "more", bytes(limits.MIB), sync=True)
    disk.empty()
    disk.cut_power()
    disk.unmount()
    disk.mount()
    write(disk.path / "more", bytes(limits.MIB), sync=True)


@real
def test_a_cut_drops_packets_in_one_direction_and_namespaces_are_removed() -> None:
    with Network(["a", "b"]) as network:
        ends = {}
        for name, address in network.addresses.items():
            network.enter(name)
            ends[name] = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            ends[name].bind((address, 7777))
            ends[name].settimeout(0.2)
        where = {name: (address, 7777) for name, address in network.addresses.items()}
        network.enter("switch")

        def arrives(source: str, destination: str) -> bool:
            ends[source].sendto(b"x", where[destination])
            try:
                return ends[destination].recv(10) == b"x"
            except TimeoutError:
                return False

        assert arrives("a", "b")
        assert arrives("b", "a")
        assert network.dropped() == 0
        network.cut([("a", "b")])
        assert not arrives("a", "b")
        assert arrives("b", "a")
        assert network.dropped() == 1
        network.heal()
        assert arrives("a", "b")
        for end in ends.values():
            end.close()
        names = [network.namespace(host) for host in ("switch", "a", "b")]
        assert set(names) <= set(os.listdir(NAMESPACES))
    assert not set(names) & set(os.listdir(NAMESPACES))
    with pytest.raises(RuntimeError), Network(["a"]) as network:
        raise RuntimeError
    assert network.namespace("a") not in os.listdir(NAMESPACES)


@real
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_run_leaves_nothing_behind(tmp_path: Path, number: signal.Signals) -> None:
    command = [sys.executable, "-m", "tests.chaos", "--dir", str(tmp_path), "run"]
    run = subprocess.Popen([*command, "--fault", "pause"], stdout=subprocess.PIPE, text=True)
    assert run.stdout is not None
    assert any("pause" in line for line in run.stdout)
    namespaces = [name for name in os.listdir(NAMESPACES) if name.startswith(f"chaos{run.pid}-")]
    assert len(namespaces) == 6
    run.send_signal(number)
    assert run.wait(30) == 128 + number
    run.stdout.close()
    assert str(tmp_path) not in Path("/proc/self/mounts").read_text()
    assert not set(namespaces) & set(os.listdir(NAMESPACES))
    served = [path.read_bytes() for path in Path("/proc").glob("[0-9]*/cmdline") if readable(path)]
    assert not [words for words in served if str(tmp_path).encode() in words]


def readable(path: Path) -> bool:
    try:
        return bool(path.read_bytes())
    except OSError:
        return False


# The clients


@contextmanager
def serving(*answers: bytes, kind: type[Client] = Client) -> Iterator[tuple[Any, list[bytes]]]:
    """Yield a client and the commands that its server gets. Each gets the next of the answers.

    An answer that is not complete closes the connection.
    """
    arrived: list[bytes] = []
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            connection = None
            for answer in answers:
                connection = connection or server.accept()[0]
                arrived.append(connection.recv(65536))
                connection.sendall(answer)
                if not answer.endswith(b"\n"):
                    connection.close()
                    connection = None
            if connection:
                connection.close()

        thread = threading.Thread(target=serve)
        thread.start()
        address = f"127.0.0.1:{server.getsockname()[1]}"
        client = kind(Load([address], 1, 0, lambda: None), 2)
        try:
            yield client, arrived
        finally:
            thread.join()
            client.close()


def test_a_command_that_was_not_executed_is_sent_again_and_not_recorded() -> None:
    refusals = (b"-TRYAGAIN x\r\n", b"-CLUSTERDOWN x\r\n", b"-MISCONF x\r\n")
    with serving(*refusals, b"+OK\r\n") as (client, arrived):
        client.execute("register:1", [("SET", b"v>")])
        assert len(arrived) == 4
        (operation,) = client.history["register:1"]
        assert operation.known
        assert client.refused == 3


@pytest.mark.parametrize("answer", [b"", b"+O", b"$5\r\nab", b"-TIMEOUT outcome unknown\r\n"])
def test_a_command_of_unknown_outcome_is_recorded_and_not_sent_again(answer: bytes) -> None:
    with serving(answer) as (client, arrived):
        client.execute("register:1", [("SET", b"v>")])
        assert len(arrived) == 1
        (operation,) = client.history["register:1"]
        assert not operation.known
        answered = answer.startswith(b"-")  # then later commands of the connection may overtake it
        assert bool(operation.connection) == (not answered)


def test_an_unexpected_error_fails_the_client() -> None:
    with serving(b"-ERR what\r\n") as (client, _), pytest.raises(AssertionError, match="ERR what"):
        client.execute("register:1", [("SET", b"v>")])


def test_a_pipeline_that_breaks_is_known_up_to_its_last_reply() -> None:
    with serving(b":1\r\n-TRYAGAIN x\r\n:", b":2\r\n") as (client, arrived):
        client.execute("counter:1", [("INCR", b"")] * 3)
        assert len(arrived) == 2
        assert [operation.result for operation in client.history["counter:1"]] == [1, None, 2]


@pytest.mark.parametrize("token", [True, False])
def test_only_a_request_with_a_token_is_sent_again_after_a_lost_answer(token: bool) -> None:
    words = [b"ERAFT.ONCE", b"{bundle:1}a", b"7"] * token + [b"GETSET", b"{bundle:1}a", b"v>"]
    operation = Operation("ANY", b"", 0.0, args=tuple(words[-3:]))
    answers = (b"$3", b"-TIMEOUT outcome unknown\r\n", b"$1\r\nv\r\n")
    with serving(*answers[: 3 if token else 1], kind=BundleClient) as (client, arrived):
        client.perform("bundle:1", Request(("tokens",), operation, [words], repeats=token))
        assert arrived == [arrived[0]] * (3 if token else 1)
        assert client.history["bundle:1"] == [operation]
        assert operation.result == (b"v" if token else None)
        assert operation.known is token


def test_a_transaction_that_another_client_has_foiled_is_not_recorded() -> None:
    watched = (b"GET", b"{bundle:1}a"), b"v"
    parts = ((b"DEL", b"{bundle:1}a"),)
    operation = Operation("ANY", b"", 0.0, parts=parts, watched=watched)
    commands = [[b"MULTI"], [*parts[0]], [b"EXEC"]]
    with serving(b"+OK\r\n+QUEUED\r\n*-1\r\n", kind=BundleClient) as (client, _):
        client.perform("bundle:1", Request((), operation, commands))
        assert not client.history["bundle:1"]
        assert client.counts == {"foiled": 1}


def test_lost_writes_are_counted() -> None:
    now = time.monotonic()
    done = [Operation("APPEND", b"%d>" % n, now, now, n) for n in range(3)]
    unknown = Operation("APPEND", b"9>", now)
    assert lost({"list:1": [*done, unknown, Operation("GET", b"", now, now, b"0>2>")]}) == 1
    counted = [Operation("INCR", b"", now, now, n) for n in range(3)]
    assert lost({"counter:1": [*counted, Operation("GET", b"", now, now, b"1")]}) == 2
    assert lost({"counter:1": [*counted, Operation("GET", b"", now, now, b"3")]}) == 0


@pytest.mark.parametrize(
    ("delivered", "kept", "outages", "wrong"),
    [
        ("a", "b", [], ""),
        ("ab", "bc", [], ""),
        ("a", "", [("own", 10)], "1 jobs lost"),
        ("aba", "", [], "1 jobs twice"),
        ("aba", "", [("own", 10)], ""),
        ("aba", "", [("other", 10)], "1 jobs twice"),
        ("aba", "", [("own", 0), ("own", 20)], "1 jobs twice"),
        ("abab", "", [("own", 10)], "1 jobs twice"),
        ("a", "bb", [("own", 10)], "1 jobs twice"),
        ("a", "ab", [], "1 jobs twice"),
        ("a", "ab", [("own", 10)], ""),
        ("ab", "x", [], "1 jobs never sent"),
    ],
)
def test_a_job_that_is_lost_or_repeated_is_found(
    delivered: str, kept: str, outages: list[tuple[str, int]], wrong: str
) -> None:
    def jobs(letters: str) -> list[bytes]:
        return [letter.encode() for letter in letters]

    deliveries = [Delivery(job, "consumer", "own", 10) for job in jobs(delivered)]
    ledger = Ledger(jobs("abc"), jobs("ab"), deliveries, removed=jobs(delivered[:1]))
    failed = [Outage(frozenset([node]), at_s, at_s + 1) for node, at_s in outages]
    assert "".join(it.partition(":")[0] for it in ledger.violations(jobs(kept), failed)) == wrong


def test_an_active_job_that_nobody_got_is_not_kept() -> None:
    queue = MovingQueue()
    queue.ledger.deliveries.append(Delivery(b"b", "consumer", "own", 0))
    assert queue.kept(lambda _: [[b"a"], [b"b", b"c"]]) == [b"a", b"b"]


def test_a_caller_reads_replies_of_all_kinds_and_follows_redirections() -> None:
    replies = b"*2\r\n$3\r\na\r\n\r\n*1\r\n:1\r\n", b"$-1\r\n", b"-ERR no\r\n", b"+OK\r\n"
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("", 0)) as second:
        caller = Caller([f"127.0.0.1:{first.getsockname()[1]}"])
        request = repeated(len(replies), "ANY")

        def serve() -> None:
            moved = b"-MOVED 1 127.0.0.1:%d\r\n" % second.getsockname()[1]
            for server, answer in ((first, moved * len(replies)), (second, b"".join(replies))):
                with server.accept()[0] as connection:
                    assert connection.recv(65536) == request.parts[0]
                    connection.sendall(answer)

        thread = threading.Thread(target=serve)
        thread.start()
        assert not caller.call(request)
        assert (len(caller.served_s), caller.errors) == (0, {})
        assert not caller.call(request)
        assert (len(caller.served_s), caller.errors) == (3, {"ERR": 1})
        thread.join()
        caller.hang_up()


def test_costly_and_ordinary_requests_are_sent_at_the_same_time(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    show_costly(tmp_path, ["info"], 0.5)
    printed = capsys.readouterr().out
    assert "requests served a second" in printed
    assert all(f"{kind:4}  p50" in printed for kind in ("PING", "SET", "GET"))
    assert not list(tmp_path.glob("cluster/n?"))
