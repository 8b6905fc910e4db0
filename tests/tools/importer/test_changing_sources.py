"""Real servers that change, or only seem to, while they are copied."""

import os
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from eraft.errors import ConfigError
from eraft.tools.importer import redis_import, source
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.soundness import readings
from eraft.tools.importer.soundness.flaws import Waiver
from tests.cli.local import wait_until
from tests.shardkv.commands.redis_server import Connection, redis_server
from tests.tools.backup.target import Target
from tests.tools.importer.servers import needs_redis, run

pytestmark = [pytest.mark.slow, needs_redis]

KEYS = ("SET s 1", "SET t 1 EX 1000", "RPUSH l a b", "HSET h f v", "SADD e m", "ZADD z 1 m")
STREAM = ("XADD x 1 f v", "XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    with redis_server(tmp_path_factory.mktemp("redis"), cluster=False) as started:
        yield started


@pytest.fixture
def redis(server: Connection) -> Connection:
    run(server, "ACL SETUSER default nopass", "SELECT 0", "FLUSHALL", "FUNCTION FLUSH")
    run(server, *KEYS, *STREAM)
    return server


def report(redis: Connection, meanwhile: Callable[[], object], *waivers: Waiver) -> str:
    """Copy database 0, and act when its last key has been read; return what stays behind."""
    count = run(redis, "DBSIZE")

    class Acting(Target):
        sent = 0

        def send_piece(self, piece: Any) -> Any:
            self.sent += 1
            if self.sent == count:
                meanwhile()
            return super().send_piece(piece)

    destination = Destination(Acting(), "cluster", 0)
    redis_import.copy(source.parse(f"redis://127.0.0.1:{redis.port}"), destination, 0, waivers)
    assert destination.keys == count
    return "\n".join(destination.left.lines())


@pytest.mark.parametrize(
    "write",
    [
        *("SET s 2", "SET new 1", "SET brief 1 EX 1000", "DEL s", "DEL t", "PERSIST t"),
        *("EXPIRE l 1000", "LPOP l", "LMOVE l l LEFT RIGHT", "HSET h f w", "SADD e n"),
        *("ZADD z 2 m", "XACK x g 1"),
    ],
)
def test_a_write_is_noticed_even_if_the_counters_are_reset(redis, write) -> None:
    said = report(redis, lambda: run(redis, write, "SAVE", "CONFIG RESETSTAT"))
    assert f'the key "{write.split()[1]}" in database 0' in said
    assert ("--follow" in said, "--allow-inexact" in said) == (True, True)


def test_the_flag_accepts_an_inexact_copy(redis) -> None:
    assert not report(redis, lambda: run(redis, "LPOP l"), Waiver.INEXACT)


@pytest.mark.parametrize(
    "lines",
    [("SAVE",), ("LPOP empty",), ("SELECT 1", "SET s 2"), ("XREADGROUP GROUP g c STREAMS x >",)],
)
def test_commands_that_change_no_imported_key_are_no_change(redis, lines) -> None:
    assert not report(redis, lambda: run(redis, *lines))


def test_a_key_that_only_expires_is_no_change(redis) -> None:
    run(redis, "PEXPIRE l 500", "PEXPIRE s 500")
    assert not report(redis, lambda: wait_until(lambda: not run(redis, "EXISTS l s"), "expired"))


@pytest.mark.parametrize(("expiry_ms", "is_change"), [(1000, False), (60_000, True), (0, True)])
def test_a_hash_field_may_go_only_at_its_expiry_time(expiry_ms, is_change) -> None:
    with readings.temporary() as noted:
        noted.note(0, b"h", 1, 0)
        noted.note(0, b"h", 2, expiry_ms, b"field")
        noted.is_second = True
        noted.note(0, b"h", 1, 0)
        assert noted.changed_key(2000) == ((0, b"h") if is_change else None)


def test_the_password_of_a_source_comes_from_a_file_or_a_variable(
    redis, cli, tmp_path, monkeypatch
):
    run(redis, "ACL SETUSER default >secret")
    url, file = f"redis://127.0.0.1:{redis.port}", tmp_path / "my password"
    file.write_text("secret\n")
    os.chmod(file, 0o600)
    assert "give --source-password-file" in cli("check-redis", url).err
    result = cli("check-redis", url, "--source-password-file", str(file))
    assert ("password' --follow" in " ".join(result.out.split()), "secret" in result.out) == (
        True,
        False,
    )
    with pytest.raises(ConfigError, match="give only one"):
        source.parse("redis://:other@host", str(file))
    monkeypatch.setenv("ERAFT_SOURCE_PASSWORD", "secret")
    assert "keys" in cli("check-redis", url).out
    assert source.parse("redis://:own@host").login.password == b"own"
