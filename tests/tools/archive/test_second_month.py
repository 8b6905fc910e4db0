"""A real archiver with a late mount, a clone, renewed logins and a store that fails."""

import json
import random
import shutil
import subprocess
import sys
from contextlib import closing

import pytest
from redis import Redis

from bench.archive_age import DAY_MS, past_objects
from bench.s3_server import CUT, SLOW_DOWN
from eraft.tools.archive import objects
from eraft.tools.cluster_client import admin
from eraft.tools.times import now_ms
from tests.cli.local import WAIT_S, eraft, wait_until
from tests.cluster.archives import Archiver, ok, refused
from tests.cluster.nodes import Node, running

ONE_NODE = ("--mode", "standalone", "--nodes", 1, "--replicas", 1)
URL = "s3://bucket/prod"


@pytest.fixture
def site(tmp_path):
    with running(tmp_path / "site", *ONE_NODE) as cluster:
        yield cluster


@pytest.fixture
def clone_of(tmp_path):
    """Return a function that starts a copy of a node's directory, on other ports."""
    (tmp_path / "staging").mkdir()
    clone = Node(tmp_path / "staging")

    def start(site):
        site.do("stop")
        shutil.copytree(site.node("n1")["data_dir"], clone.options().data_dir, dirs_exist_ok=True)
        clone.start().wait_serves()
        wait_until(
            lambda: clone.admin in str(admin.ask(clone.admin, "STATUS", "TABLE")), "it moved"
        )
        site.do("start")
        return clone

    yield start
    clone.end()


def archiving(site, url, *flags):
    """Return an archiver that the nodes know."""
    archiver = Archiver(site, url, *flags)
    wait_until(
        lambda: archiver.archived_ms() and (site.status()["archive"] or {}).get("identity"),
        "it runs",
    )
    return archiver


def ask(site, *command):
    with closing(Redis.from_url(site.url())) as client:
        return client.execute_command(*command)


def push(site, archiver, job):
    before_ms = now_ms()
    ask(site, "RPUSH", "jobs", job)
    archiver.wait_for(before_ms)


@pytest.mark.ci
def test_an_empty_mount_point_gets_no_second_archive(site, tmp_path):
    url, disk, where = tmp_path / "archive", tmp_path / "disk", ("--dir", site.directory)
    archiving(site, url).stop()
    site.do("stop")
    site.do("start")
    url.rename(disk)
    assert "is its disk mounted" in refused(2, "archive", "run", f"{url}/", *where)
    assert not url.exists()
    ok("archive", "forget", *where)
    archiver = archiving(site, url)
    url.rename(tmp_path / "beneath")
    disk.rename(url)
    ask(site, "SET", "k", "v")
    assert archiver.process.wait(WAIT_S) == 1
    assert "no longer has" in archiver.log.read_text()
    assert "archive OK" in ok("archive", "verify", url)
    assert "lacks the archive" in refused(2, "archive", "run", url, *where)
    archiving(site, tmp_path / "new").stop()


@pytest.mark.system
def test_an_archiver_that_is_stopped_right_after_its_start_stores_all(site, tmp_path):
    archiving(site, url := tmp_path / "archive").stop()
    ask(site, "SET", "k", "v")
    program = (
        "import sys; from eraft.cli.main import main; from eraft.tools.archive import archiver\n"
        "archiver.Archiver.record = lambda _: None\n"
        "learn = archiver.Archiver._on_table\n"
        "archiver.Archiver._on_table = lambda *it: archiver.time.sleep(1) or learn(*it)\n"
        "sys.exit(main())"
    )
    words = ["archive", "run", url, "--dir", site.directory]
    subprocess.run([sys.executable, "-c", program, *words], check=True, timeout=WAIT_S)
    assert "1 key" in ok("archive", "extract", url, tmp_path / "backup", "--latest")


@pytest.mark.system
def test_an_archiver_waits_for_a_disk_that_is_unmounted_for_a_while(site, tmp_path):
    url, disk = tmp_path / "archive", tmp_path / "disk"
    archiver = archiving(site, url)
    url.rename(disk)
    ask(site, "SET", "k", "v")
    wait_until(lambda: "is its disk mounted" in archiver.log.read_text(), "it has noticed")
    disk.rename(url)
    archiver.stop()
    assert "1 key" in ok("archive", "extract", url, tmp_path / "backup", "--latest")


@pytest.mark.ci
def test_a_clone_needs_an_explicit_step_even_if_the_original_is_silent(site, clone_of, tmp_path):
    url = tmp_path / "archive"
    archiver = archiving(site, url)
    run = ("archive", "run", url, "--node", clone_of(site).admin)
    assert "is writing to" in refused(2, *run)
    push(site, archiver, "of production")
    archiver.stop()
    names = sorted(url.glob("*/*"))
    assert "was seen earlier" in refused(2, *run)
    ok("archive", "forget", *run[-2:])
    refusal = refused(2, *run, "--take-over", 1)
    assert "has another log" in refusal and sorted(url.glob("*/*")) == names
    began_ms = now_ms()
    taking = Archiver(site, url, *refusal.split()[-2:], node=run[-1])
    taking.wait_for(began_ms)
    taking.stop()
    assert "0 keys" in ok("archive", "extract", url, tmp_path / "backup", "--latest")


@pytest.mark.system
def test_a_copy_of_the_nodes_or_of_the_store_is_known_by_its_age(site, tmp_path):
    archiving(site, tmp_path / "archive").stop()
    admin.ask(site.node("n1")["admin"], "ARCHIVED", 1, now_ms() - DAY_MS, 0)
    site.do("stop")
    site.do("start")
    run = ("archive", "run", tmp_path / "archive", "--dir", site.directory)
    assert "know it only up to" in refused(2, *run)
    admin.ask(site.node("n1")["admin"], "ARCHIVED", 0, now_ms() + DAY_MS, 0)
    assert "or its end: is its disk mounted" in refused(2, *run)


@pytest.mark.system
def test_a_copy_from_before_a_new_group_cannot_take_over(site, clone_of, tmp_path):
    clone = clone_of(site)
    site.do("add-group")
    archiving(site, tmp_path / "archive").stop()
    run = ("archive", "run", tmp_path / "archive", "--node", clone.admin)
    assert "changes of groups" in refused(2, *run)


@pytest.mark.system
def test_an_archiver_ends_if_only_a_new_process_can_have_the_keys(site, bucket):
    archiver = archiving(site, URL)
    bucket.key_id = "second"
    ask(site, "SET", "k", "v")
    assert archiver.process.wait(WAIT_S) == 1
    assert "refuses the keys in the environment" in archiver.log.read_text()


@pytest.mark.system
def test_a_quick_status_says_which_objects_it_has_not_checked(site, bucket):
    for name, data in past_objects(site.node("n1")["admin"], 15_000, 60_000):
        bucket.put(f"prod/{name}", data)
    bucket.delete(f"prod/{objects.log_name(2000)}")
    assert "were not checked: --all" in ok("archive", "status", URL)
    assert bucket.counts["listed"] < 14_000
    assert "2000 is missing" in eraft("archive", "status", URL, "--all").stdout
    bucket.delete(f"prod/{objects.log_name(14_401)}")
    assert "14401 is missing" in eraft("archive", "status", URL).stdout


@pytest.mark.system
def test_a_flush_is_undone_after_a_month_of_troubles(bucket, clone_of, monkeypatch, tmp_path):
    def renew_keys(name):
        (tmp_path / "keys").write_text(
            f"[default]\naws_access_key_id={name}\naws_secret_access_key=s"
        )
        bucket.key_id = name

    certs, rng = ("certs", "--cluster-id", "shop", "--dir", tmp_path), random.Random(1)
    ok(*certs, "local=127.0.0.1")
    files = {"ca": "ca.crt", "cert": "local.crt", "key": "local.key"}
    tls = [it for name, file in files.items() for it in (f"--tls-{name}", str(tmp_path / file))]
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "keys"))
    renew_keys("first")
    bucket.fault = lambda _: rng.choice((CUT, SLOW_DOWN)) if rng.random() < 0.05 else None
    with running(tmp_path / "site", *ONE_NODE, *tls) as site:
        where = ("--dir", site.directory)
        for name, data in past_objects(site.node("n1")["admin"], 3050, DAY_MS // 100):
            bucket.put(f"prod/{name}", data)
        archiving(site, URL, *tls).stop()
        names, bucket.names = bucket.names, []
        assert "lacks the archive" in refused(2, "archive", "run", URL, *where)
        bucket.names = names
        archiver = archiving(site, URL, *tls)
        push(site, archiver, "after the late mount")
        renew_keys("second")
        push(site, archiver, "with new keys")
        for step in (["--renew-authority"], [], ["--drop-old-authority"]):
            ok(*certs, *step)
        clone = clone_of(site)  # the restart ends the connections of the old CA
        push(site, archiver, "with a new CA")
        assert "another copy" in refused(2, "archive", "run", URL, "--node", clone.admin)
        push(site, archiver, "beside the clone")
        jobs = ask(site, "LRANGE", "jobs", 0, -1)
        ask(site, "FLUSHDB")
        archiver.stop()
        status = json.loads(ok("archive", "status", URL, "--json"))
        assert status["to_ms"] - status["from_ms"] > 30 * DAY_MS and not status["gaps"]
        flush = ok("archive", "log", URL, "--command", "FLUSHDB", "--from", "1h30m ago").split()[1]
        ok("archive", "extract", URL, tmp_path / "backup", "--before", flush)
        ok("backup", "restore", tmp_path / "backup", "--database", 0, *where)
        assert ask(site, "LRANGE", "jobs", 0, -1) == jobs and len(jobs) == 4
