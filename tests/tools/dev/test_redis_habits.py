"""`eraft dev` and `eraft redis-server` as processes, with the flags and files of a Redis."""

import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from redis import AuthenticationError, Redis
from redis.exceptions import NoPermissionError

from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.shardkv.commands.redis_server import SERVER, redis_server
from tests.tools.dev.running import is_open, serving, tcp_ports

pytestmark = pytest.mark.slow

DEBIAN = "/etc/redis/redis.conf"
needs_redis = pytest.mark.skipif(SERVER is None, reason="needs redis-server")


@pytest.mark.ci
def test_a_password_guards_every_port_and_stays_with_the_data(tmp_path: Path) -> None:
    flags = ("dev", "--port", 0, "--dir", "data")
    bob = ("--user", "bob", "on", ">b", "~*", "+get")
    with serving(tmp_path, *flags, "--requirepass", "hunter2", *bob) as node:
        with pytest.raises(AuthenticationError):
            Redis.from_url(node.url).ping()
        with pytest.raises(admin.Refused, match="NOAUTH"):
            admin.ask(node.admin, "STATUS")
        with pytest.raises(NoPermissionError):
            Redis.from_url(node.url, username="bob", password="b").set("k", 1)
        assert tcp_ports(node.pid) == {int(it.rpartition(":")[2]) for it in (node.url, node.admin)}
    with serving(tmp_path, *flags) as node, Redis.from_url(node.url, password="hunter2") as client:
        assert client.acl_users() == ["bob", "default"]
    assert "stored password" in node.errors
    (tmp_path / "data/users.acl").write_text("user default on >new ~* +@all\r\n")
    with serving(tmp_path, *flags, "--aclfile", "users.acl") as node:
        assert Redis.from_url(node.url, password="new").acl_users() == ["default"]


@pytest.mark.system
def test_the_status_has_the_queues_but_no_name_that_its_user_may_not_read(tmp_path: Path) -> None:
    rules = ("--user", "default", "on", "nopass", "%W~*", "~web:*", "+@all")
    with serving(tmp_path, "dev", "--port", 0, *rules) as node, Redis.from_url(node.url) as client:
        client.xgroup_create("secret", "private", mkstream=True)
        client.rpush("web:jobs", "job")
        wait_until(lambda: len(admin.ask(node.admin, "STATUS", "USAGE")["queues"]) == 2, "sampled")
        text = eraft("status", "--node", node.admin).stdout
    assert ('"web:jobs"' in text, text.count("(you may not read it)")) == (True, 1)
    assert "secret" not in text and "private" not in text


def test_a_unix_socket_alone_opens_no_tcp_port(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(tmp_path / "s"))
    flags = ("dev", "--port", 0, "--unixsocket", "s", "--unixsocketperm", 700)
    with serving(tmp_path, *flags) as node, Redis.from_url(node.url) as client:
        assert client.set("k", b"x" * 1_000_000)
        assert len(client.get("k")) == 1_000_000
        assert client.client_info()["addr"] == "s:0"
        assert (tmp_path / "s").stat().st_mode & 0o777 == 0o700
        assert (node.admin, tcp_ports(node.pid)) == ("", set())
        assert eraft("dev", "--port", 0, "--unixsocket", tmp_path / "s").returncode == 2
        assert Redis.from_url(node.url).ping()
    assert not any(tmp_path.iterdir())


def test_settings_of_redis_and_of_eraft_take_effect(tmp_path: Path) -> None:
    port = choose_base_port(1)
    (tmp_path / "eraft.toml").write_text(f'http = "127.0.0.1:{port + 1}"\n')
    values = {"timeout": "70", "maxclients": "50", "notify-keyspace-events": "AE"}
    values |= {"slowlog-max-len": "7", "loglevel": "verbose"}
    flags = [f"--{name}={value}" for name, value in values.items()]
    flags += ["--config", "eraft.toml", "--bind", "127.0.0.2", "127.0.0.3", "-::1"]
    with serving(tmp_path, "dev", "--port", port, *flags) as node:
        assert Redis.from_url(node.url).config_get(*values) == values
        assert [is_open(port, f"127.0.0.{n}") for n in (1, 2, 3)] == [False, True, True]
        assert is_open(port + 1)


@pytest.mark.skipif(not os.access(DEBIAN, os.R_OK), reason="needs Debian's redis.conf")
def test_the_file_of_debian_starts_a_daemon(tmp_path: Path) -> None:
    port, pid_file = choose_base_port(1), tmp_path / "redis.pid"
    flags = ("--dir", tmp_path, "--logfile", "redis.log", "--pidfile", pid_file)
    started = eraft("redis-server", DEBIAN, *flags, "--port", port)
    assert started.returncode == 0, started.stderr
    pid = int(pid_file.read_text())
    try:
        assert Redis(port=port).set("k", 1)
        assert (tmp_path / "redis.log").read_text()
        second = eraft("redis-server", DEBIAN, *flags, "--port", port + 1)
        assert (second.returncode, "is in use" in second.stderr) == (2, True)
        assert int(pid_file.read_text()) == pid
    finally:
        os.kill(pid, signal.SIGTERM)
    wait_until(lambda: not pid_file.exists(), "the daemon has ended")


@pytest.mark.ci
def test_systemd_and_the_health_check_learn_that_it_serves(tmp_path: Path) -> None:
    variables = {"ERAFT_IMAGE": "1", "ERAFT_DATA_DIR": str(tmp_path)}
    flags = ("--bind", "127.0.0.1", "--port", choose_base_port(1), "--supervised", "systemd")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "n"))
        systemd.settimeout(WAIT_S)
        with serving(tmp_path, *flags, NOTIFY_SOCKET=str(tmp_path / "n"), **variables):
            assert systemd.recv(100) == b"READY=1\n"
            assert eraft("ready", **variables).returncode == 0
    assert eraft("ready", **variables).returncode != 0


@pytest.mark.system
@needs_redis
@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_the_data_of_a_redis_is_loaded_once(tmp_path: Path, appendonly: str) -> None:
    with redis_server(tmp_path, cluster=False, flags=["--appendonly", appendonly]) as redis:
        redis.pipeline([(b"SET", b"n", b"1"), (b"SAVE",), (b"SET", b"n", b"10")])
    files = {it: it.read_bytes() for it in tmp_path.rglob("*") if it.is_file()}
    for added in (1, 2):
        with serving(tmp_path, "dev", "--port", 0, "--dir", ".", "--appendonly", appendonly) as it:
            assert Redis.from_url(it.url).incr("n") == (10 if appendonly == "yes" else 1) + added
    assert files == {it: it.read_bytes() for it in files}
    assert [it.name for it in tmp_path.glob("eraft*")] == ["eraft-data"]


@pytest.mark.system
@needs_redis
def test_the_settings_choose_a_file_that_an_import_would_refuse(tmp_path: Path) -> None:
    with redis_server(tmp_path, cluster=False, flags=["--appendonly", "yes"]) as redis:
        redis.pipeline([(b"SET", b"n", b"1"), (b"SAVE",)])
    for part in (tmp_path / "appendonlydir").iterdir():
        os.utime(part, (0, 0))
    with serving(tmp_path, "dev", "--port", 0, "--dir", ".", "--appendonly", "yes") as it:
        assert Redis.from_url(it.url).incr("n") == 2


@pytest.mark.system
@needs_redis
def test_a_file_that_a_crash_has_truncated_is_loaded_as_by_redis(tmp_path: Path) -> None:
    flags = ["--appendonly", "yes"]
    with redis_server(tmp_path, cluster=False, flags=flags) as redis:
        redis.pipeline([(b"SET", b"n", b"1"), (b"SET", b"n", b"10")])
    (part,) = tmp_path.glob("appendonlydir/*.incr.aof")
    os.truncate(part, part.stat().st_size - 3)
    words = ["dev", "--port", "0", "--dir", str(tmp_path), *flags]
    strict = eraft(*words, "--aof-load-truncated", "no")
    assert (strict.returncode, "is truncated" in strict.stderr) == (1, True)
    with serving(tmp_path, *words) as it:
        assert Redis.from_url(it.url).get("n") == b"1"
    with redis_server(tmp_path, cluster=False, flags=flags) as redis:
        assert redis.execute(b"GET", b"n") == b"1"


@needs_redis
def test_an_append_only_file_is_not_left_aside_for_good(tmp_path: Path) -> None:
    with redis_server(tmp_path, cluster=False, flags=["--appendonly", "yes"]) as redis:
        redis.execute(b"SET", b"n", b"1")
    words = [*ERAFT, "dev", "--port", "0", "--dir", str(tmp_path)]
    result = subprocess.run(words, capture_output=True, text=True, timeout=WAIT_S, check=False)
    assert (result.returncode, "give --appendonly yes" in result.stderr) == (2, True)
    assert not any(tmp_path.glob("eraft-data*"))


@pytest.mark.ci
@needs_redis
def test_data_that_cannot_be_loaded_in_full_prevents_the_start(tmp_path: Path) -> None:
    with redis_server(tmp_path, cluster=False, flags=["--databases", "32"]) as redis:
        redis.pipeline([(b"SET", b"a", b"1"), (b"SELECT", b"20"), (b"SET", b"b", b"1"), (b"SAVE",)])
    result = subprocess.run(
        [*ERAFT, "dev", "-", "--port", "0"],
        input=f'dir "{tmp_path}"\n',
        env=os.environ | {"TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    )
    assert (result.returncode, "the node does not start" in result.stderr) == (1, True), (
        result.stderr
    )
    assert not any(tmp_path.glob("eraft-data*"))
