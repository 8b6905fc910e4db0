"""Running processes need no file of their installation, which an upgrade replaces under them."""

import os
import shutil
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from random import randrange
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

import pytest
from redis import Redis, RedisError

import eraft
from eraft.tools.certificates import ca
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.archives import ok

pytestmark = [pytest.mark.system, pytest.mark.usefixtures("real_starts")]

SCRIPT = "return redis.call('rpush', KEYS[1], cjson.encode({1}))"
LIBRARY = "#!lua name=shop\nredis.register_function('one', function() return 1 end)"


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., subprocess.Popen[bytes]]]:
    """Starts a command from a copy of the package, with a log that has the command's name."""
    packages = tmp_path / "site-packages"
    shutil.copytree(eraft.__path__[0], packages / "eraft", ignore=shutil.ignore_patterns("*.c"))
    environment = os.environ | {
        "PYTHONPATH": f"{packages}:{Path(__file__).with_name('with_file_watch')}",
        "LATE_READS": str(tmp_path / "late"),
    }

    def started(*words: object) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-P", "-m", "eraft", *map(str, words)]
        log = stack.enter_context((tmp_path / f"{words[0]}.log").open("wb"))
        process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        stack.enter_context(process)
        stack.callback(process.terminate)
        return process

    with ExitStack() as stack:
        yield started


def is_served(client: Redis) -> bool:
    with suppress(RedisError):
        return bool(client.set("greeting", "hello"))
    return False


def test_a_machine_and_its_archiver_work_without_their_files(start, tmp_path: Path) -> None:
    host, certs = f"127.{randrange(1, 255)}.{randrange(255)}.1", tmp_path / "certs"
    ok("certs", "--cluster-id", "shop", "--dir", certs, f"m1={host}")
    (tmp_path / "password").write_text("secret\n")
    machine = start(
        *("up", "--machine=m1", f"--machines=m1={host}", "--cluster-id=shop", "--nodes=1"),
        *(f"--certs={certs}", f"--password-file={tmp_path}/password", "--no-loopback"),
        *("--mode=standalone", f"--data-dir={tmp_path}/data"),
    )
    where = (f"--node={host}:26379", f"--tls-ca={certs}/ca.crt")
    where += (f"--tls-cert={certs}/m1.crt", f"--tls-key={certs}/m1.key")
    with Redis.from_url(f"rediss://:secret@{host}:7379?ssl_ca_certs={certs}/ca.crt") as client:
        wait_until(lambda: is_served(client), "the cluster serves")
        flags = ("--keep=2s", "--base-every=1s")
        archiver = start("archive", "run", tmp_path / "archive", *flags, *where)
        archiver_log = tmp_path / "archive.log"
        wait_until(lambda: "archiving to" in archiver_log.read_text(), "the archiver runs")

        shutil.rmtree(tmp_path / "site-packages")
        (tmp_path / "late").touch()

        assert client.eval(SCRIPT, 1, "jobs") == 1
        client.function_load(LIBRARY)
        assert client.fcall("one", 0) == 1
        assert client.info("everything") and client.command()
    ca.read(certs, "shop").issue("m1", [host], 30)
    machine_log = tmp_path / "up.log"
    wait_until(lambda: machine_log.read_text().count("loaded a new certificate") > 1, "renewed")
    context = ssl.create_default_context(cafile=certs / "ca.crt")
    browser = build_opener(ProxyHandler({}), HTTPSHandler(context=context))
    browser.addheaders = [("Authorization", "Basic ZGVmYXVsdDpzZWNyZXQ=")]  # default:secret
    for path in ("", "metrics", "health"):
        with browser.open(f"https://{host}:8379/{path}", timeout=WAIT_S) as reply:
            assert reply.read()
    ok("status", *where)
    ok("backup", "create", tmp_path / "backup", *where)
    wait_until(lambda: "took a base" in archiver_log.read_text(), "the archiver takes a base")
    for process in (archiver, machine):
        process.terminate()
        assert process.wait(WAIT_S) == 0, archiver_log.read_text() + machine_log.read_text()
    assert (tmp_path / "late").read_text() == ""
