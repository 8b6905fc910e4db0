"""Restores of one database, or of some keys, into clusters that serve."""

import itertools
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from redis import Redis
from redis.exceptions import BusyLoadingError

from eraft import limits
from eraft.cli.main import main
from eraft.tools import times
from eraft.tools.backup import command_sender, group_copies, markers, replay_request, restoring
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.times import now_ms
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.cluster.archives import interrupt_at, ok
from tests.cluster.nodes import Cluster, running
from tests.docs.pages import blocks

pytestmark = pytest.mark.slow

JOBS = [b"%04d" % number * 250 for number in range(1500)]


class Source:
    """A standalone cluster, and a backup of it in which database 3 has a long queue."""

    def __init__(self, cluster: Cluster, backup: Path) -> None:
        self.cluster, self.backup = cluster, backup
        self.clients = {it: Redis.from_url(cluster.url("n1", it), retry=None) for it in (3, 4, 9)}
        self.clients[3].flushall()
        self.clients[3].rpush("queue", *JOBS)
        self.clients[3].hset("user:1", "name", "old")
        self.clients[3].set("user:2", "old", ex=1000)
        self.clients[4].set("neighbour", 1)
        assert main(["backup", "create", str(backup), "--dir", str(cluster.directory)]) == 0

    def restore(self, *flags: object) -> int:
        words = ("backup", "restore", self.backup, "--dir", self.cluster.directory, *flags)
        return main([*map(str, words)])

    def check(self, database: int) -> None:
        client = self.clients[database]
        assert sorted(client.keys()) == [b"queue", b"user:1", b"user:2"]
        assert client.lrange("queue", 0, -1) == JOBS and client.ttl("user:2") > 900


@pytest.fixture
def source(standalone: Cluster, tmp_path: Path) -> Iterator[Source]:
    source = Source(standalone, tmp_path / "backup")
    yield source
    source.clients[3].flushall()
    for client in source.clients.values():
        client.close()


def test_a_database_goes_into_an_empty_one_or_replaces_keys(source: Source, capsys) -> None:
    own = source.clients[3]
    assert source.restore("--database", 3, "--into", 9) == 0
    source.check(9)
    own.mset({"user:1": "new", "user:3": "new", "other": "new"})
    assert source.restore("--database", 3, "--match", "user:*") == 1
    assert "has 3 keys under that pattern" in capsys.readouterr().err
    assert source.restore("--database", 3, "--match", "user:*", "--replace") == 0
    assert sorted(own.keys()) == [b"other", b"queue", b"user:1", b"user:2"]
    assert own.hget("user:1", "name") == b"old"
    assert source.restore("--database", 3, "--match", "typo*", "--replace") == 1
    assert source.restore("--database", 5, "--into", 3, "--replace") == 1
    assert "has no such keys" in capsys.readouterr().err and own.dbsize() == 4
    assert source.clients[4].keys() == [b"neighbour"]


def test_a_pattern_replaces_the_keys_of_the_target_database(source: Source) -> None:
    target = source.clients[9]
    target.mset({"user:3": "new", "other": "new"})
    flags = ("--database", 3, "--into", 9, "--match", "user:*")
    assert source.restore(*flags) == 1
    assert source.restore(*flags, "--replace") == 0
    assert sorted(target.keys()) == [b"other", b"user:1", b"user:2"]


@pytest.mark.ci
@pytest.mark.parametrize("flags", [(), ("--match", "[qu]*")], ids=["all", "matching"])
def test_the_same_command_goes_on_after_any_step(source: Source, flags, monkeypatch) -> None:
    own, refusals = source.clients[3], 0
    for step in itertools.count():
        own.flushdb()
        own.rpush("queue", "later")
        with monkeypatch.context() as patch:
            interrupt_at(patch, step, lambda: None)
            if source.restore("--database", 3, "--replace", *flags) == 0:
                break
        try:
            assert own.lrange("queue", 0, -1) in ([b"later"], JOBS)
        except BusyLoadingError:
            refusals += 1
        assert source.clients[4].incr("neighbour")
        assert source.restore("--database", 3, "--replace", *flags) == 0
        source.check(3)
    assert refusals >= 8


def test_an_interrupted_restore_is_shown_and_can_be_abandoned(
    source: Source, monkeypatch, capsys
) -> None:
    own, directory = source.clients[3], source.cluster.directory
    own.set("other", 1)
    with monkeypatch.context() as patch:
        interrupt_at(patch, 17, lambda: None)
        assert source.restore("--database", 3, "--replace", "--match", "queue") == 130
    assert "database 3 refuses clients until" in capsys.readouterr().err
    wait_until(lambda: source.cluster.status()["restoring"] == [3], "the status tells it")
    status = eraft("status", "--dir", directory)
    assert "!! Database 3 refuses clients" in status.stdout and status.returncode == 1
    assert source.restore("--database", 3, "--replace") == 1
    assert 'other keys ("queue"): repeat that, or give --abandon\n' in capsys.readouterr().err
    assert source.restore("--database", 3, "--abandon") == 0
    assert sorted(own.keys()) == [b"other", b"user:1", b"user:2"]
    assert source.restore("--database", 3, "--abandon") == 1


def test_a_restore_that_has_only_fenced_takes_no_other_backup_and_is_abandoned_without_loss(
    source: Source, monkeypatch, capsys
) -> None:
    with monkeypatch.context() as patch:
        interrupt_at(patch, 7, lambda: None)
        assert source.restore("--database", 3, "--replace") == 130
    assert source.restore("--database", 4, "--into", 3, "--replace") == 1
    assert "unfinished restore of another backup" in capsys.readouterr().err
    assert source.restore("--database", 3, "--abandon") == 0
    source.check(3)


def test_a_key_that_comes_just_before_the_fence_stays(source: Source, monkeypatch) -> None:
    send = replay_request.send

    def racing(request, key, expected, wanted, commands):
        if b'"loaded":-2' in wanted:
            source.clients[9].set("racing", 1)
        return send(request, key, expected, wanted, commands)

    monkeypatch.setattr(replay_request, "send", racing)
    assert source.restore("--database", 3, "--into", 9) == 1
    assert source.clients[9].keys() == [b"racing"]


def test_a_damaged_stream_and_a_full_disk_change_nothing(
    source: Source, monkeypatch, capsys
) -> None:
    where = ("--dir", str(source.cluster.directory))
    stream = subprocess.check_output([*ERAFT, "backup", "create", "-", *where])
    command = [*ERAFT, "backup", "restore", "-", "--database", "3", "--replace", *where]
    source.clients[3].set("later", 1)
    damaged = stream.replace(b"07770777", b"07770778")
    assert subprocess.run(command, input=damaged, capture_output=True, check=False).returncode == 2
    with monkeypatch.context() as patch:
        let_nodes_tell(patch, room_bytes=1000)
        assert source.restore("--database", 3, "--replace") == 1
    assert "has room for" in capsys.readouterr().err and source.clients[3].exists("later")
    subprocess.run(command, input=stream, capture_output=True, check=True)
    source.check(3)


def test_a_restore_that_has_begun_to_delete_goes_on_at_a_full_disk(
    source: Source, monkeypatch
) -> None:
    """The disk has room once the old keys are gone. Before that, it would refuse a dry run."""
    flags = ("--database", 3, "--replace", "--match", "[qu]*")
    send, old_keys = replay_request.send, 3

    def filling_up(request, key, expected, wanted, commands):
        nonlocal old_keys
        deletes = any(b"\r\nDEL\r\n" in it for it in commands)
        if commands and not deletes and 0 < old_keys < 3:
            raise admin.Refused("OOM the disk is full")
        reply = send(request, key, expected, wanted, commands)
        old_keys -= deletes and expected != replay_request.NEVER
        if deletes and old_keys == 2:
            raise KeyboardInterrupt
        return reply

    monkeypatch.setattr(replay_request, "BATCH_COMMANDS", 1)
    monkeypatch.setattr(replay_request, "send", filling_up)
    assert source.restore(*flags) == 130
    assert source.restore(*flags) == 0
    source.check(3)


def test_times_to_live_run_on_unless_they_are_shifted(source: Source, tmp_path, capsys) -> None:
    own, source.backup = source.clients[9], tmp_path / "short"
    own.set("short", 1, px=1500)
    assert (
        main(["backup", "create", str(source.backup), "--dir", str(source.cluster.directory)]) == 0
    )
    wait_until(lambda: not own.exists("short"), "the key has expired")
    assert source.restore("--database", 9, "--replace") == 0
    assert "1 of them had expired" in capsys.readouterr().out and not own.exists("short")
    assert source.restore("--database", 9, "--replace", "--shift-ttls") == 0
    assert "had expired" not in capsys.readouterr().out


def test_some_keys_are_restored_in_cluster_mode(
    cluster: Cluster, tmp_path: Path, monkeypatch, capsys
) -> None:
    where, backup = ["--dir", str(cluster.directory)], str(tmp_path / "backup")
    restore, matching = ["backup", "restore", backup, *where], ["--match", "user:*", "--replace"]
    with cluster.client() as client:
        client.flushall()
        client.mset_nonatomic({f"user:{it}": "old" for it in range(20)})
        ok("backup", "create", backup, *where)
        client.mset_nonatomic({"user:1": "new", "user:99": "new", "other": "new"})
    assert main([*restore, "--database", "0"]) == 2
    assert main([*restore, *matching[:2]]) == 1
    with monkeypatch.context() as patch:

        def crash(*_: object) -> None:
            raise admin.Unreachable("as planned")

        patch.setattr(command_sender.CommandSender, "send", crash)
        assert main([*restore, *matching]) == 1
    out, err = capsys.readouterr()
    assert "the cluster refuses clients until" in err and "extract URL DIR --at 2" in out
    assert main(restore) == main([*restore, "--match", "*", "--replace"]) == 1
    assert "reserved for user eraft-match-user:_-" in capsys.readouterr().err
    assert main([*restore, *matching]) == 0
    with cluster.client() as client:
        assert client.mget_nonatomic("user:1", "user:99", "other") == ["old", None, "new"]
        client.flushall()


def test_a_value_that_the_cluster_would_refuse_changes_nothing(
    source: Source, tmp_path: Path, capsys
) -> None:
    source.clients[3].rpush("queue", bytes(2 * limits.MIB))
    ok("backup", "create", tmp_path / "large", "--dir", source.cluster.directory)
    flags = ("--mode", "standalone", "--nodes", 1, "--replicas", 1, "--value-size-bytes", 2**20)
    with running(tmp_path / "c", *flags) as small, Redis.from_url(small.url("n1", 3)) as own:
        own.set("later", 1)
        source.cluster, source.backup = small, tmp_path / "large"
        assert source.restore("--database", 3, "--replace") == 1
        assert "value_size_bytes" in capsys.readouterr().err and own.keys() == [b"later"]


@contextmanager
def rights(source: Source, rules: str) -> Iterator[None]:
    own = source.clients[3]

    def change_rights(rule: str) -> None:
        own.execute_command("ACL", "SETUSER", "default", *rule.split())
        for name in ("n2", "n3"):
            with Redis.from_url(source.cluster.url(name)) as other:
                wait_until(lambda: other.acl_list() == own.acl_list(), "all nodes know the rule")

    change_rights(rules)
    try:
        yield
    finally:
        change_rights("+@all allkeys")


ONLY_USERS = "resetkeys ~*__eraft_restore__ ~*user:[12]"


@pytest.mark.parametrize(
    "denied", ["-set", "-eraft.fill", "-flushdb", "-del", ONLY_USERS, "resetkeys ~*[^e]"]
)
def test_a_user_who_lacks_any_right_changes_nothing(source: Source, denied, capsys) -> None:
    with rights(source, denied):
        matching = ("--match", "user:*") * (denied == "-del")
        assert source.restore("--database", 3, "--replace", *matching) == 1
    assert "NOPERM" in capsys.readouterr().err
    source.check(3)


def test_a_rerun_behind_the_fence_checks_its_rights_before_it_flushes(
    source: Source, monkeypatch, capsys
) -> None:
    def interrupt(*_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr("eraft.tools.backup.database_restore.DatabaseRestore.load", interrupt)
        assert source.restore("--database", 3, "--replace") == 130
    with rights(source, "-set"):
        assert source.restore("--database", 3, "--replace") == 1
    assert "NOPERM" in capsys.readouterr().err
    assert source.restore("--database", 3, "--abandon") == 0
    source.check(3)


def test_a_user_needs_only_the_keys_that_are_loaded_or_deleted(source: Source, capsys) -> None:
    flags = ("--database", 3, "--match", "user:*")
    source.clients[3].set("user:2", "new")
    source.clients[9].set("user:3", "new")
    with rights(source, ONLY_USERS):
        assert source.restore(*flags, "--replace") == 0
        assert "2 keys were restored" in capsys.readouterr().out
        assert source.restore(*flags, "--replace", "--into", 9, "--dry-run") == 1
    source.check(3)
    with rights(source, "-del"):
        assert source.restore(*flags, "--into", 4) == 0


def test_a_forbidden_key_that_comes_just_before_the_fence_leaves_the_database_open(
    source: Source, monkeypatch
) -> None:
    send, own = replay_request.send, source.clients[3]

    def racing(request, key, expected, wanted, commands):
        if b'"loaded":-2' in wanted:
            own.execute_command("ACL", "SETUSER", "other", "on", ">secret", "~*", "+@all")
            with Redis.from_url(
                source.cluster.url("n1", 3), username="other", password="secret"
            ) as other:
                other.set("user:3", 1)
            own.acl_deluser("other")
        return send(request, key, expected, wanted, commands)

    monkeypatch.setattr(replay_request, "send", racing)
    with rights(source, ONLY_USERS):
        assert source.restore("--database", 3, "--match", "user:*", "--replace") == 1
    assert own.dbsize() == 4


def test_a_count_that_fails_is_not_zero_and_stops_only_a_dry_run(
    source: Source, monkeypatch, capsys
) -> None:
    def refuse(_connection):
        raise admin.Refused("as planned")

    monkeypatch.setattr(group_copies, "_read_copy", refuse)
    assert source.restore("--database", 3, "--replace", "--dry-run") == 1
    assert source.restore("--database", 3, "--replace") == 0
    assert "discards keys that cannot be counted" in capsys.readouterr().err


def test_a_key_that_is_too_long_for_another_database_changes_nothing(
    source: Source, tmp_path: Path
) -> None:
    source.clients[3].set(bytes(limits.KEY_SIZE_BYTES - len("{db3}")), 1)
    source.backup = tmp_path / "long"
    ok("backup", "create", source.backup, "--dir", source.cluster.directory)
    with Redis.from_url(source.cluster.url("n1", 10), retry=None) as target:
        target.set("later", 1)
        assert source.restore("--database", 3, "--into", 10, "--replace") == 1
        assert target.keys() == [b"later"]


def test_a_whole_restore_does_not_lock_out_an_unfinished_one(
    source: Source, monkeypatch, capsys
) -> None:
    source.clients[3].flushall()
    with monkeypatch.context() as patch:
        interrupt_at(patch, 7, lambda: None)
        assert source.restore("--database", 3) == 130
    wait_until(lambda: source.cluster.status()["restoring"] == [3], "the status tells it")
    monkeypatch.setattr(command_sender, "_RETRY_TIMEOUT_S", 2)
    assert source.restore() == 1
    assert source.restore("--database", 3, "--abandon") == 0
    assert "database 3 has an unfinished restore" in capsys.readouterr().err


def test_keys_are_replaced_while_another_group_has_no_leader(source: Source, monkeypatch) -> None:
    gather, own = status_report.gather, source.cluster.group_of(3)

    def leaderless(*args, **options):
        report = gather(*args, **options)
        groups = [it if it["gid"] in (0, own) else it | {"leader": None} for it in report["groups"]]
        return report | {"groups": groups}

    monkeypatch.setattr(status_report, "gather", leaderless)
    monkeypatch.setattr(group_copies, "LEADER_S", 2)
    assert source.restore("--database", 3, "--match", "user:*", "--replace") == 0


@pytest.fixture
def matching(cluster: Cluster, client, tmp_path: Path) -> list[str]:
    """The command that replaces a key in cluster mode, whose value is "new" by now."""
    where, backup = ["--dir", str(cluster.directory)], str(tmp_path / "backup")
    client.set("k", "old")
    assert main(["backup", "create", backup, *where]) == 0
    client.set("k", "new")
    return ["backup", "restore", backup, *where, "--match", "k", "--replace"]


def let_nodes_tell(monkeypatch: pytest.MonkeyPatch, **fields: int) -> None:
    ask_all = status_report.ask_all

    def told(*args, **options):
        return {at: node | fields for at, node in ask_all(*args, **options).items()}

    monkeypatch.setattr(status_report, "ask_all", told)


def give_up_on_workers(matching: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        let_nodes_tell(patch, tickets=1)
        patch.setattr(group_copies, "LEADER_S", 0.5)
        assert main(matching) == 1


def test_a_restore_that_has_only_waited_for_workers_is_abandoned_without_loss(
    matching: list[str], client, monkeypatch
) -> None:
    give_up_on_workers(matching, monkeypatch)
    assert main([*matching, "--abandon"]) == 0
    assert client.get("k") == "new"


@pytest.mark.parametrize("is_reserved", [False, True])
def test_a_full_disk_changes_nothing_in_cluster_mode(
    matching: list[str], client, monkeypatch, is_reserved
) -> None:
    if is_reserved:
        give_up_on_workers(matching, monkeypatch)
    let_nodes_tell(monkeypatch, room_bytes=1)
    assert main(matching) == 1 and client.get("k") == "new"


def test_a_group_that_refuses_its_marker_does_not_keep_the_cluster_closed(
    matching: list[str], client, monkeypatch
) -> None:
    pipeline, marking = admin.Connection.pipeline, admin.encode("SET", markers.by_bucket()[0], "")

    def full(connection, data, count):
        if marking in data:
            return [admin.Refused("MISCONF eraft refuses writes")] * count
        return pipeline(connection, data, count)

    monkeypatch.setattr(admin.Connection, "pipeline", full)
    assert main(matching) == 0 and client.get("k") == "old"


@pytest.mark.parametrize("copy", [("backup", "create"), ("export",)])
def test_a_copy_fails_if_a_restore_begins_meanwhile(
    cluster: Cluster, matching: list[str], copy, tmp_path, monkeypatch, capsys
) -> None:
    leaders = group_copies.leaders

    def interrupt(*_):
        raise KeyboardInterrupt

    def racing(nodes):
        found = leaders(nodes)
        assert main(matching) == 130
        return found

    with monkeypatch.context() as patch:
        patch.setattr(group_copies, "leaders", racing)
        patch.setattr(command_sender.CommandSender, "send", interrupt)
        status = main([*copy, str(tmp_path / "copy"), "--dir", str(cluster.directory)])
    assert main(matching) == 0
    assert status == 1 and "half restored" in capsys.readouterr().err


def test_the_moment_that_undoes_a_restore_is_behind_the_last_write(
    matching: list[str], client, monkeypatch, capsys
) -> None:
    logged_in, written_ms = restoring.logged_in, []

    def racing(*args):
        client.set("k", "last")
        written_ms.append(now_ms())
        return logged_in(*args)

    monkeypatch.setattr(restoring, "logged_in", racing)
    assert main(matching) == 0
    moment = capsys.readouterr().out.partition("--at ")[2].split()[0]
    assert times.read_moment(moment, 0) >= written_ms[0]


def test_keys_of_all_types_go_into_another_database(source: Source, tmp_path: Path) -> None:
    own, source.backup = source.clients[3], tmp_path / "types"
    own.set("largest", b"x" * limits.LARGEST_VALUE_BYTES, ex=1000)
    writes = ("SETBIT bits 9000000 1", "SADD set a", "ZADD scores 1.5 a", "PFADD counted a")
    writes += ("HEXPIRE user:1 1000 FIELDS 1 name", "XADD x * a 1", "XGROUP CREATE x g 0")
    for write in (*writes, "XREADGROUP GROUP g c STREAMS x >"):
        own.execute_command(*write.split())
    ok("backup", "create", source.backup, "--dir", source.cluster.directory)
    assert source.restore("--database", 3, "--into", 9) == 0
    reads = ("STRLEN largest", "PEXPIRETIME largest", "BITPOS bits 1", "SMEMBERS set", "DBSIZE")
    reads += ("ZSCORE scores a", "PFCOUNT counted", "HPEXPIRETIME user:1 FIELDS 1 name")
    for read in map(str.split, (*reads, "XINFO STREAM x FULL")):
        assert source.clients[9].execute_command(*read) == own.execute_command(*read), read


def test_a_whole_restore_sees_at_once_that_a_partial_one_begins_or_ends(
    source: Source, monkeypatch, capsys
) -> None:
    source.clients[3].flushall()
    for _ in range(3):  # the nodes' reports of each second could be in time by chance
        with monkeypatch.context() as patch:
            interrupt_at(patch, 7, lambda: None)
            assert source.restore("--database", 3) == 130
        capsys.readouterr()
        with monkeypatch.context() as patch:
            patch.setattr("eraft.tools.cluster_client.elections.ELECTION_S", 2)
            status, said = source.restore("--dry-run"), capsys.readouterr().err
        wait_until(lambda: source.cluster.status()["restoring"] == [3], "the status tells it")
        assert source.restore("--database", 3, "--abandon") == 0
        assert status == 1 and "database 3 has an unfinished restore" in said
        assert source.restore("--dry-run") == 0


def test_an_outdated_report_of_a_restore_refuses_no_whole_one(source: Source, monkeypatch) -> None:
    outdated, ask = iter([{"restoring": [*range(16)]}]), admin.ask

    def ask_new_leader(address: str, *words, **options):
        answer = ask(address, *words, **options)
        return answer | next(outdated, {}) if words == ("STATUS", "USAGE") else answer

    monkeypatch.setattr(admin, "ask", ask_new_leader)
    source.clients[3].flushall()
    assert source.restore("--dry-run") == 0
    assert next(outdated, None) is None


def test_a_dry_run_counts_and_changes_nothing(source: Source, capsys) -> None:
    own = source.clients[3]
    own.flushdb()
    own.rpush("queue", *range(211))
    own.zadd("delayed", {"a": 1})
    own.set("other", 1)
    assert source.restore("--database", 3, "--dry-run") == source.restore("--dry-run") == 1
    for flags, verb in ((["--dry-run"], "would be"), ([], "were")):
        assert own.llen("queue") == 211
        assert source.restore("--database", 3, "--replace", *flags) == 0
        out, err = capsys.readouterr()
        assert "discards 3 keys, with 212 elements" in err and f"3 keys {verb} restored" in out
    own.flushall()
    assert source.restore("--dry-run") == 0 and not own.dbsize()
    assert "4 keys would be restored" in capsys.readouterr().out


def test_a_dry_run_changes_nothing_in_cluster_mode(matching: list[str], client, capsys) -> None:
    assert main([*matching[:-1], "--dry-run"]) == 1
    assert main([*matching, "--dry-run"]) == 0 and client.get("k") == "new"
    assert "discards 1 key, with 0 elements" in capsys.readouterr().err


def test_a_restore_says_that_it_resumes(source: Source, monkeypatch, capsys) -> None:
    with monkeypatch.context() as patch:
        interrupt_at(patch, 13, lambda: None)
        assert source.restore("--database", 3, "--replace") == 130
    assert "resumes" not in capsys.readouterr().out
    assert source.restore("--database", 3, "--replace") == 0
    assert re.search("resumes after [1-9]", capsys.readouterr().out)


@pytest.mark.ci
def test_a_restore_waits_only_for_the_move_of_its_database(tmp_path: Path) -> None:
    flags = ("--mode", "standalone", "--nodes", 1, "--replicas", 1, "--groups", 2)
    with running(tmp_path / "c", *flags) as cluster, Redis.from_url(cluster.url("n1", 3)) as own:
        where, log = ("--dir", str(cluster.directory)), tmp_path / "log"
        own.rpush("queue", *JOBS * 4)
        ok("backup", "create", tmp_path / "b", *where)
        ok("meta", "rate", 1000, *where)
        ok("meta", "move", 3 - cluster.group_of(3), "db3", *where)
        wait_until(lambda: cluster.table()["moves"], "the move is open")
        restore = ("backup", "restore", str(tmp_path / "b"), "--database", "3", *where)
        ok(*restore, "--into", 9)
        waiting = cluster.serve([*ERAFT, *restore, "--replace"], log)
        wait_until(lambda: "waiting for a move" in log.read_text(), "the restore says so")
        ok("meta", "rate", 10**8, *where)
        assert waiting.wait(WAIT_S) == 0, log.read_text()


def test_the_lock_of_the_guide_repeats_no_fencing_token_after_a_restore(source: Source) -> None:
    client = source.clients[3]
    acquire, write = map(client.register_script, blocks("guides/locks.md", "lua"))
    with client.pipeline() as pipeline:
        for _ in range(3):
            acquire(["lock", "holders"], ["old", 60_000], pipeline)
            pipeline.delete("lock")
        tokens = pipeline.execute()[::2]
    assert source.restore("--database", 3, "--replace") == 0
    tokens.append(acquire(["lock", "holders"], ["new", 60_000]))
    assert tokens == sorted({*tokens})
    written = [write(["holders", "result"], [token, "done"]) for token in tokens]
    assert written == [None, None, None, b"OK"]
