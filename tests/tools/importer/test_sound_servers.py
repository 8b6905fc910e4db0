"""Real servers that are only a part of their source, or behind it."""

import json
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from eraft.tools.failures import CommandFailed
from eraft.tools.importer import redis_import, source, users
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.soundness import servers
from eraft.tools.importer.soundness.flaws import Waiver
from tests.cli.local import wait_until
from tests.shardkv.commands.redis_server import Connection, redis_server
from tests.tools.backup.target import Target
from tests.tools.importer.servers import SLOT_OF_A, free_port, needs_redis, redis_cluster, run

pytestmark = [pytest.mark.slow, needs_redis]

READER = "ACL SETUSER mover reset on >pw ~* +@read +@connection +info +time +function|list"


def url_of(server: Connection, login: str = "") -> str:
    return f"redis://{login}127.0.0.1:{server.port}"


def copied(url: str, *waivers: Waiver, target: Any = None) -> tuple[str, str]:
    """Return the keys that arrive, and the report."""
    target = target or Target()
    destination = Destination(target, "cluster")
    redis_import.copy(source.parse(url), destination, 0, waivers)
    keys = b" ".join(sorted(target.execute("KEYS", "*")))
    return keys.decode(), "\n".join(destination.left.lines())


@pytest.fixture
def refused(cli) -> Any:
    def check(url: str, complaint: str, waiver: Waiver) -> None:
        """Both commands name the flaw, and the import has no effect."""
        with pytest.raises(CommandFailed, match=f"(?s){complaint}.* add {waiver}$"):
            copied(url, *(set(Waiver) - {waiver}), target=(target := Target()))
        assert not target.execute("DBSIZE")
        result = cli("check-redis", url, "--json")
        first = json.loads(result.out)["findings"][0]
        assert (result.status, first["level"], complaint in first["what"]) == (1, "fails", True)

    return check


@pytest.fixture
def masters(tmp_path) -> Iterator[list[Connection]]:
    with redis_cluster(tmp_path) as found:
        yield found


@pytest.fixture
def redis(tmp_path) -> Iterator[Connection]:
    with redis_server(tmp_path, cluster=False) as server:
        run(server, "SET a 1")
        yield server


def begin_migration(masters: list[Connection]) -> None:
    """Send the key a to the first master, and leave its slot open."""
    first, second = masters
    names = [run(it, "CLUSTER MYID").decode() for it in masters]
    run(first, f"CLUSTER SETSLOT {SLOT_OF_A} IMPORTING {names[1]}")
    run(second, f"CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {names[0]}")
    run(second, f"MIGRATE 127.0.0.1 {first.port} a 0 60000")


@pytest.mark.system
def test_a_user_that_sees_one_master_is_told_the_right_that_it_lacks(masters, refused, capsys):
    url = url_of(masters[0], "mover:pw@")
    for master in masters:
        run(master, READER)
    refused(url, "is one node of a Redis Cluster", Waiver.PARTIAL)
    assert copied(url, Waiver.PARTIAL) == ("b", "")
    assert "is one node of a Redis Cluster" in capsys.readouterr().err
    for master in masters:
        run(master, "ACL SETUSER mover +cluster|slots")
    assert copied(url) == ("a b", "")
    assert not capsys.readouterr().err


@pytest.mark.system
def test_a_slot_that_is_migrating_is_noticed_before_or_after_the_copy(masters, refused) -> None:
    class Resharding(Target):
        def send_piece(self, piece):
            begin_migration(masters)  # the first master is read, and the second is not
            return super().send_piece(piece)

    url = url_of(masters[0])
    keys, report = copied(url, target=Resharding())
    assert (keys, f"is migrating 1 slot, such as {SLOT_OF_A}" in report) == ("b", True)
    refused(url, "is migrating 1 slot", Waiver.PARTIAL)
    keys, report = copied(url, Waiver.PARTIAL)
    assert (keys, 'does not serve, such as "a"' in report) == ("b", True)


@pytest.mark.system
def test_a_slot_that_has_moved_during_the_copy_is_noticed(masters) -> None:
    class Resharding(Target):
        def send_piece(self, piece):
            begin_migration(masters)
            owner = run(masters[0], "CLUSTER MYID").decode()
            for master in masters:
                run(master, f"CLUSTER SETSLOT {SLOT_OF_A} NODE {owner}")
            return super().send_piece(piece)

    keys, report = copied(url_of(masters[0]), target=Resharding())
    assert (keys, "their slots have changed" in report) == ("b", True)


@pytest.mark.system
def test_a_master_that_is_down_stops_the_import_before_the_others_are_read(masters, refused):
    url = url_of(masters[0])
    with pytest.raises(ValueError, match="not a reply"):
        run(masters[1], "SHUTDOWN NOSAVE")
    refused(url, "cannot be reached", Waiver.PARTIAL)
    assert copied(url, Waiver.PARTIAL) == ("b", "")


@pytest.mark.system
def test_slots_without_a_master_are_noticed(tmp_path, refused) -> None:
    with redis_server(tmp_path, flags=("--cluster-require-full-coverage", "no")) as master:
        run(master, "SET b 1", "CLUSTER DELSLOTS 1 2")
        refused(url_of(master), "2 slots without a master", Waiver.PARTIAL)
        assert copied(url_of(master), Waiver.PARTIAL) == ("b", "")


def test_a_replica_without_its_master_is_stale(redis, refused) -> None:
    run(redis, f"REPLICAOF 127.0.0.1 {free_port()}")
    refused(url_of(redis), "without a link to its master", Waiver.STALE)
    assert copied(url_of(redis), Waiver.STALE) == ("a", "")


@pytest.mark.parametrize(("silent_s", "is_stale"), [("10", False), ("40", True)])
def test_a_link_that_is_up_but_silent_is_stale_too(silent_s, is_stale) -> None:
    info = source.Info(master_link_status="up", master_last_io_seconds_ago=silent_s)
    assert bool(servers.why_stale(info)) == is_stale


def test_a_server_that_hides_its_role_is_not_taken_for_a_master(redis) -> None:
    run(redis, "ACL SETUSER default -info")
    with pytest.raises(CommandFailed, match=r"allow this user \+info"):
        copied(url_of(redis))
    keys, report = copied(url_of(redis), Waiver.PARTIAL)
    assert (keys, "refuses INFO" in report) == ("a", True)


def test_a_server_that_is_loading_is_not_read(tmp_path) -> None:
    flags = ("--enable-debug-command", "yes", "--loading-process-events-interval-bytes", "1024")
    with redis_server(tmp_path, cluster=False, flags=flags) as redis:
        run(redis, "DEBUG POPULATE 20000", "CONFIG SET key-load-delay 1000")
        with socket.create_connection(("127.0.0.1", redis.port)) as reloading:
            reloading.sendall(b"DEBUG RELOAD\r\n")
            wait_until(lambda: b"\nloading:1" in run(redis, "INFO persistence"), "it loads")
            with pytest.raises(CommandFailed, match="is still loading"):
                copied(url_of(redis), *Waiver)
            run(redis, "CONFIG SET key-load-delay 0")


@pytest.mark.parametrize(
    ("rules", "is_read"),
    [("", False), ("-flushall", True), ("resetkeys ~jobs:*", True), ("resetchannels", True)],
)
def test_a_default_user_is_left_out_only_if_it_may_do_everything(redis, rules, is_read) -> None:
    run(redis, f"ACL SETUSER default {rules}")
    assert (b"default" in users.read(source.parse(url_of(redis)))) == is_read


def test_functions_that_a_busy_source_does_not_list_are_named(redis) -> None:
    run(redis, "CONFIG SET busy-reply-threshold 1")
    left = Destination(Target(), "cluster").left
    with source.parse(url_of(redis)).connect() as connection:
        redis.send(b"EVAL", b"while true do end", b"0")
        wait_until(lambda: redis_import._ask(connection, left, "PING") is None, "it is busy")
        assert redis_import._ask(connection, left, "FUNCTION", "LIST") is None
        connection.call("SCRIPT", "KILL")
    assert "FUNCTION LIST has failed: BUSY" in "\n".join(left.lines())
