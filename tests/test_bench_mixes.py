"""The mixed loads of `make bench-redis` and `make bench-peers`."""

import shutil
import socketserver
import threading
import time
from collections import Counter
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from bench import mix_client, mix_report, mixes, redis
from bench.clients import HOST, LoadFailed
from bench.comparison import running, save
from bench.eraft_tls import EraftWithTls
from bench.etcd import Etcd
from bench.kvrocks import Kvrocks
from bench.mix_client import Run
from bench.mix_report import Results, Row
from bench.mix_rounds import MixRounds
from bench.mixes import Mix, Setup
from bench.systems import Eraft, Route
from eraft._impl import IMPL, TRACED, hashing
from eraft.errors import ConfigError
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.failures import CommandFailed

pytestmark = pytest.mark.system

REPLIES = {b"GET": b"$5\r\n-a\r\nb\r\n", b"EXEC": b"*2\r\n$1\r\nx\r\n+OK\r\n"}


class Recorder(socketserver.StreamRequestHandler):
    """A connection that records its commands, and gives each a fixed reply."""

    disable_nagle_algorithm = True

    def handle(self) -> None:
        store: RecordingStore = self.server.store  # type: ignore[attr-defined]
        commands: list[list[bytes]] = []
        store.connections.append((self.connection.getsockname()[1], commands))
        try:
            while head := self.rfile.readline():
                words = [self.word() for _ in range(int(head[1:]))]
                commands.append(words)
                time.sleep(store.delay_s)
                self.wfile.write(store.replies.get(words[0], b"+OK\r\n"))
        except (ConnectionError, ValueError):  # the generator ends without waiting for replies
            pass

    def word(self) -> bytes:
        return self.rfile.read(int(self.rfile.readline()[1:]) + 2)[:-2]


class RecordingStore:
    """Two servers, each with half of the slots."""

    name = title = "eraft"
    login = Credentials()

    def __init__(self, replies: dict[bytes, bytes] = REPLIES, delay_s: float = 0) -> None:
        self.replies, self.delay_s = replies, delay_s
        self.connections: list[tuple[int, list[list[bytes]]]] = []

    def start(self, directory: Path | None = None) -> None:
        self._servers = [socketserver.ThreadingTCPServer((HOST, 0), Recorder) for _ in range(2)]
        for server in self._servers:
            server.store = self  # type: ignore[attr-defined]
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()

    def routes(self) -> list[Route]:
        low, high = (server.server_address[1] for server in self._servers)
        return [Route(0, 8191, low), Route(8192, 16383, high)]

    def pids(self) -> list[int]:
        return []

    def settle(self) -> None:
        pass

    def stop(self) -> None:
        for server in self._servers:
            server.shutdown()
            server.server_close()

    def commands(self) -> list[list[bytes]]:
        """Return the commands after the first of each connection."""
        return [words for _, commands in self.connections for words in commands[1:]]

    def serve(self, name: str, seconds: float = 0, **changes: object) -> Run:
        """Run a load on few keys. Without `seconds` that is one batch."""
        (mix,) = mixes.named([name])
        self.start()
        try:
            mix = replace(mix.with_at_most(1000), **{"clients": 1, **changes})  # type: ignore[arg-type]
            return mix_client.run(self, mix, seconds, 0)  # type: ignore[arg-type]
        finally:
            self.stop()


def test_filling_writes_each_key_once_to_its_server_with_a_value_of_its_own() -> None:
    store = RecordingStore()
    store.start()
    try:
        mix_client.fill(store, Setup(keys=333, value_bytes=20_000))  # type: ignore[arg-type]
    finally:
        store.stop()
    assert sorted(key for _, key, _ in store.commands()) == [b"key:%09d" % n for n in range(333)]
    assert {len(value) for *_, value in store.commands()} == {20_000}
    assert len({value for *_, value in store.commands()}) > 300
    for port, commands in store.connections:
        for bucket in hashing.buckets_of([words[1] for words in commands[1:]]):
            assert store.routes()[bucket // 8192].port == port


def test_a_mix_has_its_proportions_and_its_skew() -> None:
    store = RecordingStore()
    store.serve("ycsb-b", pipeline=3000)
    assert 75 < Counter(words[0] for words in store.commands())[b"SET"] < 230
    # The hottest of 1,000 keys gets 13% of the requests.
    assert 280 < max(Counter(words[1] for words in store.commands()).values()) < 500


def test_a_read_modify_write_keeps_its_key() -> None:
    store = RecordingStore()
    store.serve("ycsb-f", pipeline=300)
    pairs = [it for _, sent in store.connections for it in pairwise(sent)]
    before_sets = [(before, words) for before, words in pairs if words[0] == b"SET"]
    assert len(before_sets) > 50
    assert all(before == [b"GET", words[1]] for before, words in before_sets)


def test_tasks_share_a_connection_that_logs_in() -> None:
    store = RecordingStore()
    store.serve("shared", 0.02, clients=64, pattern="~*ey:*")
    first_commands = Counter(tuple(commands[0][:2]) for _, commands in store.connections)
    assert first_commands == {(b"ACL", b"SETUSER"): 2, (b"AUTH", b"bench"): 2}


def test_a_fixed_rate_counts_the_wait_for_a_free_client() -> None:
    run = RecordingStore(delay_s=0.01).serve("fixed-rate", 0.2)
    assert run.ops_per_s <= 100
    assert run.p99_ms > 150


@pytest.mark.parametrize(
    ("replies", "text"),
    [
        ({b"EXEC": b"*2\r\n$1\r\nx\r\n-ERR inside\r\n"}, "ERR inside$"),
        ({b"GET": b"$-1\r\n"}, "a key is missing"),
        ({b"PING": b"-DENIED no\r\n"}, "DENIED no$"),
    ],
)
def test_an_error_reply_fails_the_run_with_its_text(replies: dict[bytes, bytes], text: str) -> None:
    with pytest.raises(LoadFailed, match=text):
        RecordingStore(replies).serve("multi")


def test_loads_share_a_setup_and_outlive_one_that_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mix_client, "speaks_tls", lambda: False)
    setups = []

    def stores(setup: Setup) -> list[RecordingStore]:
        setups.append(setup)
        return [RecordingStore({b"EXEC": b"-EXECABORT no\r\n"})]

    args = redis.parse(["--quick", "--keys", "10", "--dir", str(tmp_path)])
    rounds = MixRounds(args, 1, stores)  # type: ignore[arg-type]
    loads: list[Mix] = [replace(it, clients=1) for it in mixes.named(["tls", "multi", "pattern"])]
    rounds.measure(loads, lambda: None)
    assert setups == [Setup(groups=1, keys=10)]
    assert [row.name for row in rounds.results.rows] == ["pattern"]
    assert "tls is left out" in rounds.results.notes[0]
    assert "1 s instead of 90" in rounds.results.notes[1]
    with pytest.raises(CommandFailed, match="multi: .*EXECABORT no"):
        rounds.check()


def test_saved_results_are_printed_and_drawn(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    runs = {
        "Redis+2": [Run(rate, 10, 1, 1, 2, 3) for rate in (100, 50, 1000)],
        "eraft": [Run(rate, 20, 1, 4, 6, 9) for rate in (50, 40, 600)],
    }
    rows = [Row("1:10", "mix", "a, b", 1, False, runs), Row("tls", "rate", "a, c", 1, True, runs)]
    file, chart = tmp_path / "results.json", tmp_path / "chart.svg"
    save(str(file), {"mixed": Results(3, "2 cores", rows, ["Shortened."])})
    assert mix_report.main([str(file), "--chart", str(chart)]) == 0
    printed = capsys.readouterr().out.splitlines()
    assert printed[2:4] == [
        "| mix | a, b | 100 | 50 | 0.60 |",
        "| rate | a, c | 100 | 50 | p99: 3.00 |",
    ]
    assert "| mix | 10.0; 1.0 / 2.0 | 20.0; 4.0 / 6.0 |" in printed
    assert printed[-1] == "Shortened."
    assert "rate: p99 in ms (c)" in chart.read_text()
    save(str(file), {"eraft": {}})
    with pytest.raises(ConfigError, match="no results of mixed loads"):
        mix_report.read(file)


@pytest.mark.parametrize(
    ("text", "count", "points"),
    [("", 23, 8), ("mixed", 23, 0), ("eraft", 0, 8), ("ycsb,tls", 5, 0), ("1:10,set", 1, 4)],
)
def test_the_argument_only_chooses_mixed_loads(text: str, count: int, points: int) -> None:
    found = redis.chosen(text)
    assert (len(found.mixes), len(found.points)) == (count, points)


def test_other_stores_get_only_loads_that_they_can_serve() -> None:
    loads = mixes.named(["get-p16", "1:10", "tls-million", "limiter"])
    served = [[it.name for it in loads if mix_client.serves(to, it)] for to in (Kvrocks(), Etcd())]
    assert served == [["get-p16", "1:10", "tls-million"], ["1:10", "tls-million"]]


@pytest.mark.skipif(
    TRACED or IMPL != "cython", reason="only a compiled build without tracing is measured"
)
def test_tls_is_all_that_its_cluster_has_more_than_a_plain_one_beside_it(tmp_path: Path) -> None:
    mix = replace(*mixes.named(["1:10-tls"]), clients=2).with_at_most(100)
    plain, encrypted = (
        kind(kind.__name__, "eraft", "cython", groups=2) for kind in (Eraft, EraftWithTls)
    )
    with running([encrypted, plain], str(tmp_path)):
        mix_client.fill(encrypted, mix.setup)
        assert mix_client.run(encrypted, mix, 0.1, 0).ops_per_s > 0
        assert len(encrypted.routes()) == len(plain.routes())
        more = flags(encrypted) - flags(plain)
    assert "--tls-only" in more
    assert all("tls" in flag for flag in more)


def flags(cluster: Eraft) -> set[str]:
    """Return the flags of a node, with the values that do not name its files and ports."""
    words = Path(f"/proc/{cluster.pids()[0]}/cmdline").read_text().split("\0")
    return {word for word in words if "/" not in word and ":" not in word}


@pytest.mark.skipif(not shutil.which("etcd"), reason="etcd is not installed")
def test_etcd_is_filled_and_loaded_and_its_refusals_fail_the_run(tmp_path: Path) -> None:
    etcd, (reads, mix) = Etcd(), mixes.named(["ycsb-c", "ycsb-f"])
    reads, mix = (replace(it.with_at_most(300), clients=2) for it in (reads, mix))
    with running([etcd], str(tmp_path)):
        with pytest.raises(LoadFailed, match="a key is missing"):
            mix_client.run(etcd, reads, 0, 0)
        mix_client.fill(etcd, mix.setup)
        assert mix_client.run(etcd, mix, 0.1, 0).ops_per_s > 0
        with pytest.raises(LoadFailed, match="refused"):  # a transaction has at most 128 operations
            mix_client.run(etcd, replace(reads, pipeline=200), 0, 0)
