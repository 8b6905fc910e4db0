"""`eraft archive` with real nodes: a flush is undone, and a lost site serves again."""

import json
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from redis import Redis, RedisError

from eraft.tools import times
from eraft.tools.archive.stores import open_store
from eraft.tools.archive.stores.store import StoreFailed
from eraft.tools.cluster_client import admin
from eraft.tools.times import now_ms
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, eraft, wait_until
from tests.cluster.archives import BUCKET, WEED, Archiver, has_bucket, ok, refused, s3_server
from tests.cluster.nodes import Cluster, running

pytestmark = pytest.mark.ci

needs_s3 = pytest.mark.skipif(not WEED.exists(), reason="no SeaweedFS: see ci/newer_servers.sh")
ONE_NODE = ("--nodes", 1, "--replicas", 1)
NASTY = b'a "job" \x1b[2J\r\n\xff'


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Cluster]:
    with running(tmp_path / "site", "--mode", "standalone") as cluster:
        yield cluster


@pytest.fixture
def s3(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[subprocess.Popen[bytes]]:
    with s3_server(tmp_path / "s3") as (server, environment):
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        wait_until(has_bucket, "the S3 server takes objects")
        yield server


def test_a_flush_is_found_and_undone(site: Cluster, tmp_path: Path) -> None:
    url, backup, where = tmp_path / "archive", tmp_path / "before", ("--dir", site.directory)
    archiver = Archiver(site, url)
    archiver.wait_for()
    with Redis.from_url(site.url("n2", 3), client_name="deploy") as client:
        client.rpush("jobs", b"first", NASTY)
        client.set("session", 1, ex=1000)
        client.flushdb()
        client.set("since", 1)
        archiver.wait_for(now_ms())
        (line,) = ok("archive", "log", url, "--database", 3, "--command", "flushdb").splitlines()
        address = client.client_info()["addr"]
        assert line.endswith(f'by user "default" from {address}, client "deploy", at node 2')
        assert "2 keys" in ok("archive", "extract", url, backup, "--before", line.split()[1])
        restore = ("backup", "restore", backup, "--database", 3, *where)
        assert "database 3 has 1 key: give --replace" in refused(1, *restore)
        undoing = ok(*restore, "--replace").splitlines()[1].split()[-1]
        assert client.lrange("jobs", 0, -1) == [b"first", NASTY]
        assert 900 < client.ttl("session") <= 1000 and not client.exists("since")
        archiver.stop()
        listed = ok("archive", "log", url, "--command", "FLUSHDB", "--command", "ERAFT.REPLAY")
        assert listed.splitlines()[1].split()[1:] == [undoing, "db3", "ERAFT.REPLAY"]
        assert len(listed.splitlines()) == 2
        ok("archive", "extract", url, tmp_path / "undone", "--before", undoing)
        ok("backup", "restore", tmp_path / "undone", "--database", 3, "--replace", *where)
        assert client.keys() == [b"since"]
        pushes = ok(
            "archive", "log", url, "--database", 3, "--pushes", "jobs", "--to", line.split()[0]
        )
        assert "\x1b" not in pushes + ok("archive", "log", url)
        if shutil.which("redis-cli"):
            command = ["redis-cli", "-u", site.url()]
            subprocess.run(command, input=pushes, text=True, capture_output=True, check=True)
            assert client.lrange("jobs", 0, -1) == [b"first", NASTY]
    assert "all replayed" in ok("archive", "verify", url, "--replay")


def test_bad_input_is_refused_before_any_change(site: Cluster, tmp_path: Path) -> None:
    url, backup, where = tmp_path / "archive", tmp_path / "backup", ("--dir", site.directory)
    assert "has no archive" in refused(1, "archive", "status", url)
    archiver = Archiver(site, url)
    archiver.wait_for()
    wait_until(lambda: site.status()["archive"], "the nodes know the archiver")
    assert "\narchive: " in eraft("status", *where).stdout
    assert "another archiver is running" in refused(1, "archive", "run", tmp_path / "new", *where)
    extract = ("archive", "extract", url, backup)
    assert "no time zone" in refused(2, *extract, "--at", "2020-01-01 12:00")
    assert "in the future" in refused(2, *extract, "--at", times.shown(now_ms() + 60_000))
    assert "it begins at" in refused(1, *extract, "--at", "1d ago")
    assert "scratch directory" in refused(2, *extract, "--latest", "--scratch", tmp_path / "none")
    assert "begins at" in refused(1, "archive", "log", url, "--to", "1d ago")
    assert "later than --from" in refused(0, "archive", "log", url, "--from", "1d ago")
    assert "archive extract" in refused(2, "backup", "restore", url, *where)
    assert not backup.exists() and not (tmp_path / "new").exists()
    archiver.stop()
    names = sorted(url.glob("*/*"))
    with running(tmp_path / "other", *ONE_NODE) as other:
        assert "another cluster" in refused(2, "archive", "run", url, "--dir", other.directory)
        ok(*extract, "--latest")
        assert "from standalone mode" in refused(
            1, "backup", "restore", backup, "--dir", other.directory
        )
    assert sorted(url.glob("*/*")) == names
    assert {it.stat().st_mode & 0o777 for it in names} == {0o600}
    next(url.glob("base/*")).unlink()
    assert "is missing" in eraft("archive", "status", url).stdout


def test_an_archiver_replaces_a_base_that_the_store_has_lost(site: Cluster, tmp_path: Path) -> None:
    url = tmp_path / "archive"
    extract = ("archive", "extract", url, tmp_path / "backup", "--latest")
    archiver = Archiver(site, url)
    archiver.wait_for()
    archiver.stop()
    next(url.glob("base/*")).unlink()
    assert "`eraft archive status` shows" in refused(1, *extract)
    archiver = Archiver(site, url)
    wait_until(lambda: "restorable from" in eraft("archive", "status", url).stdout, "a new base")
    assert archiver.log.read_text().count("gets a new base") == 1
    ok(*extract)


def test_the_status_tells_of_a_silent_archiver_and_a_gap_until_they_are_forgotten(
    site: Cluster,
) -> None:
    def status() -> str:
        return eraft("status", "--dir", site.directory).stdout

    for name in site.names():
        admin.ask(site.node(name)["admin"], "ARCHIVED", 1, now_ms() - 600_000, now_ms() - 900_000)
    assert "!! The archive is behind\n" in status() and "!! The archive has a gap" in status()
    site.do("stop")
    site.do("start")
    assert "The archive is behind: its archiver is silent" in status()
    ok("archive", "forget", "--dir", site.directory)
    assert "The archive" not in status()


@pytest.mark.system
def test_an_archiver_that_cannot_read_the_last_writes_ends_with_status_1(site, tmp_path) -> None:
    archiver = Archiver(site, tmp_path / "archive")
    archiver.wait_for()
    site.do("stop")
    archiver.process.terminate()
    assert archiver.process.wait(WAIT_S) == 1
    assert "was not read: the archive has up to" in archiver.log.read_text()


@real
@pytest.mark.system
def test_a_full_scratch_disk_is_named(site: Cluster, tmp_path: Path) -> None:
    archiver, small = Archiver(site, tmp_path / "archive"), tmp_path / "small"
    archiver.wait_for()
    with Redis.from_url(site.url()) as client:
        for number in range(12):
            client.set(number, os.urandom(10_000_000))
    archiver.stop()
    small.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", small], check=True)
    try:
        extract = ("archive", "extract", archiver.url, tmp_path / "backup", "--latest")
        assert "No space left" in refused(1, *extract, "--scratch", small)
        assert not [*small.iterdir()] and not (tmp_path / "backup").exists()
    finally:
        subprocess.run(["umount", small], check=True)


class Producer(threading.Thread):
    """Pushes numbered jobs until the first error, and notes when each was acknowledged."""

    def __init__(self, url: str) -> None:
        super().__init__()
        self.url, self.times_s = url, list[float]()
        self.start()

    def run(self) -> None:
        with Redis.from_url(self.url, retry=None) as client, suppress(RedisError):
            while True:
                client.rpush("jobs", len(self.times_s))
                self.times_s.append(time.monotonic())
                time.sleep(0.002)


def lose_the_site(site: Cluster, url: object, tmp_path: Path, *flags: str) -> float:
    """Kill all under load, and restore; return for how long the missing jobs were pushed."""
    with Redis.from_url(site.url()) as client:
        client.acl_setuser("app", enabled=True, passwords=["+secret"], commands=["+@all"], keys="*")
    archiver = Archiver(site, url, *flags)
    archiver.wait_for()
    databases = (0, next(it for it in range(16) if site.group_of(it) != site.group_of(0)))
    producers = [Producer(site.url("n1", it)) for it in databases]
    archiver.wait_for(now_ms() + 4000)
    site.end()
    for producer in producers:
        producer.join(WAIT_S)
    shutil.rmtree(site.directory)
    assert "restorable from" in ok("archive", "status", url)
    ok("archive", "extract", url, tmp_path / "backup", "--latest")
    missing_s = []
    with running(tmp_path / "new", "--mode", "standalone", *ONE_NODE) as new:
        ok("backup", "restore", tmp_path / "backup", "--dir", new.directory)
        for database, producer in zip(databases, producers, strict=True):
            with Redis.from_url(new.url("n1", database), username="app", password="secret") as app:
                jobs = [*map(int, app.lrange("jobs", 0, -1))]
            assert jobs and jobs == [*range(len(jobs))]
            missing_s.append(producer.times_s[-1] - producer.times_s[: len(jobs)][-1])
    return max(missing_s)


def test_a_lost_site_serves_again(site: Cluster, tmp_path: Path) -> None:
    lose_the_site(site, tmp_path / "archive", tmp_path, "--base-every", "1s", "--keep", "1s")
    assert not (tmp_path / "archive/log" / f"{1:016}").exists()


@pytest.mark.timed
def test_a_lost_site_loses_at_most_three_seconds(site: Cluster, tmp_path: Path) -> None:
    missing_s = lose_the_site(site, tmp_path / "archive", tmp_path)
    print(f"{missing_s:.2f} s are missing")
    assert missing_s <= 3


@needs_s3
def test_a_lost_site_serves_again_from_s3(s3, site: Cluster, tmp_path: Path) -> None:
    url = f"s3://{BUCKET}/prod"
    lose_the_site(site, url, tmp_path, "--base-every", "2s", "--keep", "2s")
    assert "all replayed" in ok("archive", "verify", url, "--replay")


@needs_s3
def test_s3_creates_once_and_names_its_errors(s3, monkeypatch: pytest.MonkeyPatch) -> None:
    store = open_store(f"s3://{BUCKET}/a/b/")
    assert [store.create("log/x", it) for it in (b"1", b"2")] == [True, False]
    assert (store.read("log/x"), store.read("log/y"), store.read("log/x", 32)) == (b"1", None, b"1")
    store.create("log/y", b"long")
    assert store.read("log/y", 2) == b"ng"
    assert [store.list("log", it, 1) for it in "wx"] == [(["x"], True), (["y"], False)]
    store.delete("log/x")
    assert store.list("log", "0", 9).names == ["y"]
    assert "NoSuchBucket" in refused(1, "archive", "status", "s3://missing/prod")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(StoreFailed, match="SignatureDoesNotMatch"):
        open_store(f"s3://{BUCKET}").read("log/x")


@needs_s3
def test_a_store_that_hangs_and_a_node_that_dies_leave_no_gap(s3, site: Cluster, tmp_path) -> None:
    archiver = Archiver(site, f"s3://{BUCKET}/prod")
    archiver.wait_for()
    s3.send_signal(signal.SIGSTOP)
    with Redis.from_url(site.url()) as client:
        for name in ("n2", "n3"):
            site.do("kill", name)
            for number in range(10):
                client.set(f"{name} {number}", json.dumps([*range(10**5)]))
            site.do("start")
    s3.send_signal(signal.SIGCONT)
    archiver.wait_for(now_ms() - 1000)
    archiver.stop()
    assert json.loads(ok("archive", "status", archiver.url, "--json"))["gaps"] == []
    assert "20 keys" in ok("archive", "extract", archiver.url, tmp_path / "backup", "--latest")
