"""`eraft import --follow`, from real servers into a real cluster."""

import json
import signal
import subprocess
from contextlib import AbstractContextManager, suppress

import pytest
from redis import ResponseError

from eraft.cli.flags.cluster_flags import all_nodes
from eraft.cli.main import build_parser, main
from eraft.tools.cluster_client import admin
from eraft.tools.importer import target
from eraft.tools.importer.follow import fetching
from eraft.tools.importer.left_behind import ReportFile
from eraft.tools.importer.replay import replayer
from eraft.tools.importer.replay.command_stream import Write
from eraft.tools.importer.source import parse
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.cluster import migration
from tests.cluster.importing.moving import Moving, refused_when_it_runs
from tests.cluster.migration import SERVERS, Following, application, assert_equal, call, source
from tests.cluster.nodes import running
from tests.tools.importer.make_dumps import LIBRARY
from tests.tools.importer.servers import free_port

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif("7.0" not in SERVERS, reason="redis-server is not installed"),
]


@pytest.mark.parametrize("version", SERVERS)
def test_each_write_arrives_once_while_a_leader_and_the_importer_die(moving, version) -> None:
    cluster = moving.cluster
    with source(moving.directory / "redis", version=version) as redis:
        with application(redis, fields_expire=version != "7.0"):
            with moving.follow(redis) as first:
                first.wait_for("caught up")
                call(redis, "FUNCTION", "LOAD", LIBRARY)
                cluster.do("kill", cluster.leader(cluster.group_of(0)))
                cluster.repair()
                moving.wait_for_writes(redis)
            second = moving.follow(redis)
            second.wait_for("resuming from offset")
            moving.wait_for_writes(redis)
        with second:
            status, said = moving.cut_over(redis)
            assert (status, second.process.wait(WAIT_S)) == (0, 0), said + second.log.read_text()
        assert b"sync_full:1\r" in call(redis, "INFO", "stats")
        assert_equal(moving.front, redis)
    assert call(moving.front, "FCALL", "seven", 0) == 7
    kept = [it.name for it in (moving.directory / "spool").iterdir() if it.stat().st_size]
    assert kept == ["progress.json"]


def test_the_cut_over_waits_for_the_last_writer(moving, redis) -> None:
    with application(redis):
        following = moving.follow(redis, "--cut-over")
        status = moving.directory / "spool" / "status"
        wait_until(
            lambda: status.exists() and "stop the application" in status.read_text(), "waits"
        )
    with following:
        assert following.process.wait(WAIT_S) == 0
    assert_equal(moving.front, redis)


def test_the_cut_over_names_a_server_with_the_writes_that_are_followed(moving, redis) -> None:
    with source(moving.directory / "other") as other, moving.follow(redis) as following:
        following.wait_for("caught up")
        status, said = moving.cut_over(other)
        assert (status, f"importer follows {redis}" in said) == (1, True), said
        status, said = moving.cut_over(redis.replace("127.0.0.1", "localhost"))
        assert (status, following.process.wait(WAIT_S)) == (0, 0), said


def test_the_import_of_one_database_names_the_others(moving, redis) -> None:
    call(redis, "SET", "result", 1, database=1)
    status, said = moving.run(f"redis://{redis}/0")
    assert (status, "database 1 of the source stays behind: 1 key" in said) == (0, True), said


def test_a_source_that_has_lost_the_missed_writes_is_copied_anew(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
    call(redis, "CONFIG", "SET", "repl-backlog-size", 1, "repl-diskless-sync", "no")
    call(redis, "DEL", "a")
    for _ in range(100):
        call(redis, "SET", "b", "x" * 10_000)
    moving.write_as_tool("RPUSH", "jobs", "of a tool")
    status, said = moving.cut_over(redis)
    assert (status, "add --replace" in said, call(moving.front, "LLEN", "jobs")) == (1, True, 1)
    status, said = moving.cut_over(redis, "--replace")
    assert (status, "copy starts again" in said, call(moving.front, "KEYS", "*")) == (
        0,
        True,
        [b"b"],
    )


def test_a_source_that_has_freed_its_backlog_is_copied_anew(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
    migration.outlive_backlog(redis)
    call(redis, "RENAME", "a", "new")
    status, said = moving.cut_over(redis, "--replace")
    assert (status, "copy starts again" in said, "without-source" in said) == (0, True, False)
    assert sorted(call(moving.front, "KEYS", "*")) == [b"b", b"new"]


def test_a_follower_that_was_killed_in_its_snapshot_deletes_no_key_of_a_tool(moving, redis):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(replayer.Replayer, "add_string", interrupt)
        assert moving.cut_over(redis, "--follow")[0] != 0
    moving.write_as_tool("RPUSH", "jobs", "of a tool")
    with moving.follow(redis) as following:
        following.wait_for("caught up")
    assert call(moving.front, "EXISTS", "a", "b", "jobs") == 3


def test_a_producer_that_is_switched_too_early_is_refused_until_the_cut_over(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
        with pytest.raises(ResponseError, match="an import into this database is not finished"):
            call(moving.front, "RPUSH", "jobs", "too early")
        assert moving.cut_over(redis)[0] == 0
    assert call(moving.front, "RPUSH", "jobs", "in time") == 1


def test_a_database_that_has_taken_the_writes_of_clients_is_not_cut_over(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
        call(moving.front, "DEL", "__eraft_replay__")
        call(moving.front, "SET", "a", "of a client")
        assert moving.cut_over(redis)[0] == 1
        assert following.process.wait(WAIT_S) == 1
        assert "has lost its key __eraft_replay__" in following.log.read_text()


def test_an_import_after_an_abandoned_follower_leaves_no_database_closed(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
    for flags in ((), ("--merge",)):
        status, said = moving.run(f"redis://{redis}", *flags)
        assert (status, "abandoned import" in said) == (1, True), said
    assert moving.run(f"redis://{redis}", "--replace")[0] == 0
    assert [call(moving.front, "INCR", "new", database=it) for it in (0, 9)] == [1, 1]


def interrupt(*_args: object) -> None:
    raise KeyboardInterrupt


def test_a_follower_empties_databases_only_if_it_is_told_to(moving, redis) -> None:
    call(moving.front, "RPUSH", "jobs", "waiting")
    for flags, wanted in (((), 1), (("--merge",), 2)):
        assert moving.cut_over(redis, "--follow", *flags)[0] == wanted
        assert call(moving.front, "KEYS", "*") == [b"jobs"]
    assert moving.cut_over(redis, "--follow", "--replace")[0] == 0
    assert sorted(call(moving.front, "KEYS", "*")) == [b"a", b"b"]
    call(moving.front, "RPUSH", "jobs", "after the cut-over")
    assert moving.cut_over(redis, "--follow", "--replace")[0] == 1
    assert call(moving.front, "LLEN", "jobs") == 1


def test_a_resumed_follower_tells_its_own_libraries_from_those_of_the_cluster(moving, redis):
    own = b"#!lua name=own\nredis.register_function('own', function() return 1 end)"
    call(moving.front, "FUNCTION", "LOAD", own)
    call(redis, "FUNCTION", "LOAD", LIBRARY)
    with moving.follow(redis) as following:
        following.wait_for("caught up")
    call(redis, "FUNCTION", "LOAD", "REPLACE", LIBRARY + b"\n-- changed")
    call(redis, "FUNCTION", "FLUSH")
    status, said = moving.cut_over(redis)
    assert status == 0, said
    assert [it[1] for it in call(moving.front, "FUNCTION", "LIST")] == [b"own"]


def reboot(moving: Moving) -> None:
    file = moving.directory / "spool" / "progress.json"
    file.write_text(json.dumps({**json.loads(file.read_text()), "boot": "an earlier one"}))


def test_after_a_reboot_only_a_source_that_has_all_writes_replaces_the_copy(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
    reboot(moving)
    call(redis, "SET", "later", "v")
    with moving.follow(redis, "--replace") as following:
        following.wait_for("caught up")
    reboot(moving)
    with source(moving.directory / "empty") as empty:
        status, said = moving.cut_over(empty, "--follow")
    assert (status, "It has 0 keys" in said, "cluster has 3 keys" in said) == (1, True, True), said
    status, said = moving.cut_over(empty, "--without-source")
    assert (status, "when this machine restarted" in said) == (1, True), said
    assert sorted(call(moving.front, "KEYS", "*")) == [b"a", b"b", b"later"]


def test_the_cut_over_names_a_worker_in_its_own_terminal_and_waits_for_it(moving, redis) -> None:
    log, flags = moving.directory / "cut-over.log", ("--spool", moving.directory / "spool")
    command = ("import", f"redis://{redis}", "--cut-over", "--dir", moving.cluster.directory)
    with moving.follow(redis) as following, log.open("w") as output:
        following.wait_for("caught up")
        with migration.connected(redis, "CLIENT SETNAME mailer", "BRPOP mail 0"):
            process = subprocess.Popen([*ERAFT, *command, *flags], stdout=output, stderr=output)
            try:
                wait_until(lambda: "--ignore-clients" in log.read_text(), "it names the way on")
                assert "name mailer, user default, last command BRPOP" in log.read_text()
                call(redis, "RPUSH", "reports", "late")
                moving.wait_for_writes(redis)
                assert "start the application" not in log.read_text()
                call(redis, "CLIENT", "KILL", "TYPE", "normal")
                assert process.wait(WAIT_S) == 0
            finally:
                process.kill()
                process.wait()
    assert call(moving.front, "LRANGE", "reports", 0, -1) == [b"late"]


def test_clients_that_are_ignored_are_still_named(moving, redis) -> None:
    with moving.follow(redis) as following, migration.connected(redis, "LLEN jobs"):
        following.wait_for("caught up")
        status, said = moving.cut_over(redis, "--ignore-clients")
    assert (status, "1 client is still" in said, "command LLEN" in said) == (0, True, True), said


def test_the_follower_goes_on_at_the_new_master_after_a_failover(moving, redis) -> None:
    with source(moving.directory / "replica", "--replicaof", *redis.split(":")) as replica:
        wait_until(lambda: call(replica, "DBSIZE"), "the replica has the keys")
        with moving.follow(redis) as following:
            following.wait_for("caught up")
            moving.wait_for_writes(redis)
        wait_until(lambda: call(replica, "EXISTS", "mark"), "the replica has all")
        call(replica, "REPLICAOF", "NO", "ONE")
        call(replica, "INCR", "a")
        assert moving.cut_over(replica)[0] == 0
        assert b"sync_full:0\r" in call(replica, "INFO", "stats")
    assert call(moving.front, "GET", "a") == b"2"


def test_a_source_that_comes_back_empty_does_not_empty_the_copy(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
    with source(moving.directory / "empty") as empty:
        status, said = moving.cut_over(empty)
    assert status == 1
    assert said.index("eraft export") < said.index("FLUSHALL") < said.index("--without-source")
    saved = moving.directory / "saved"
    assert main(["export", str(saved), "--dir", str(moving.cluster.directory)]) == 0
    assert admin.encode("SET", "a", "1") in saved.read_bytes()
    assert moving.cut_over(empty, "--without-source")[0] == 0
    assert sorted(call(moving.front, "KEYS", "*")) == [b"a", b"b"]


@pytest.mark.parametrize("may_read", [True, False])
def test_keys_that_eraft_cannot_follow_are_fetched_or_named(moving, redis, may_read) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
        for name in ("large", "gone"):
            call(redis, "RPUSH", name, "first")
            call(redis, "RPUSH", name, bytes(17 * 2**20))
            call(redis, "RPUSH", name, "last")
        call(redis, "MOVE", "a", 3)
        following.wait_for("from another database")
    call(redis, "LMOVE", "large", "made", "LEFT", "LEFT")
    call(redis, "DEL", "gone")
    call(redis, "RPUSH", "gone", "anew")
    call(redis, "ACL", "SETUSER", "default", "+@read" if may_read else "-@read")
    status, said = moving.cut_over(redis)
    assert (status, "fetching has failed" in said) == (1, not may_read), said
    if may_read:
        assert moving.left_out() == ['0 "large"']
        assert sorted(call(moving.front, "KEYS", "*")) == [b"b", b"gone", b"made"]
        assert call(moving.front, "GET", "a", database=3) == b"1"
    else:
        assert moving.left_out() == ['0 "large"', '0 "made"', '3 "a"']
        assert sorted(call(moving.front, "KEYS", "*")) == [b"b", b"gone"]


@pytest.mark.parametrize("has_source", [True, False])
def test_a_write_that_fails_costs_its_keys_only_without_the_source(moving, redis, has_source):
    writes = refused_when_it_runs(redis)
    with moving.follow(redis) as following:
        following.wait_for("caught up")
        for write in writes:
            call(redis, *write)
        moving.wait_for_writes(redis)
        assert "that RESTORE has written" in following.log.read_text()
    status, said = moving.cut_over(redis, *([] if has_source else ["--without-source"]))
    assert (status, "that RESTORE has written" in said) == (int(not has_source), True), said
    assert moving.left_out() == ([] if has_source else ['0 "derived"', '0 "report"'])
    if not has_source:
        call(redis, "DEL", "report", "derived")
    assert migration.contents(moving.front, 0) == migration.contents(redis, 0)


@pytest.mark.skipif("8.8" not in SERVERS, reason="Redis 8.8 is not installed")
def test_an_option_that_eraft_lacks_costs_a_file_its_keys_and_a_follower_nothing(moving) -> None:
    home = moving.directory / "redis"
    with source(home, "--appendonly", "yes", version="8.8") as redis:
        with moving.follow(redis) as following, migration.client_of(redis) as client:
            following.wait_for("caught up")
            pipeline = client.pipeline().zadd("z", {"m": 5})
            for name in ("one", "two"):
                pipeline.execute_command("ZUNIONSTORE", name, 1, "z", "AGGREGATE", "COUNT")
                pipeline.rpush("queue", name)
            pipeline.zunionstore("derived", ["z", "two"]).execute()
            # A follower that is killed before it has repaired a failed batch has to begin again.
            # The first mark may share that batch, but the second comes behind the repair.
            moving.wait_for_writes(redis)
            moving.wait_for_writes(redis)
        status, output = moving.cut_over(redis)
        assert status == 0, output
        assert migration.contents(moving.front, 0) == migration.contents(redis, 0)
    call(moving.front, "FLUSHALL")
    assert moving.run(home)[0] == 1
    assert moving.left_out() == ['0 "derived"', '0 "one"', '0 "two"']
    assert sorted(call(moving.front, "KEYS", "*")) == [b"mark", b"queue", b"z"]


@pytest.mark.parametrize(
    ("at_source", "command", "complaint"),
    [
        (True, "SWAPDB 0 1", "SWAPDB, which eraft lacks"),
        (False, "SET a text", 'INCR has failed on the key "a" in database 0'),
        (False, "SET stray v", "has 2 keys in the source, but 3 here"),
        (False, "FLUSHALL", "was emptied"),
    ],
)
def test_a_copy_that_differs_is_not_cut_over(moving, redis, at_source, command, complaint) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
        if at_source or command == "FLUSHALL":
            call(redis if at_source else moving.front, *command.split())
        else:
            moving.write_as_tool(*command.split())
        call(redis, "INCR", "a")
        assert moving.cut_over(redis)[0] == 1
        assert following.process.wait(WAIT_S) == 1
        assert complaint in following.log.read_text()


def test_a_follower_that_is_refused_leaves_the_cluster_as_it_was(moving, redis) -> None:
    follow = (f"redis://{redis}", "--follow", "--spool", moving.directory / "spool")
    call(moving.front, "SET", "mine", "v", database=5)
    assert "database 5 of the cluster has 1 key," in moving.run(*follow)[1]
    call(redis, "ACL", "SETUSER", "default", "-psync")
    status, said = moving.run(*follow, "--database", 0, "--into", 2)
    assert (status, "needs +psync" in said) == (1, True)
    assert [call(moving.front, "DBSIZE", database=it) for it in (0, 2, 5)] == [0, 0, 1]
    assert "nothing to cut over" in moving.cut_over(redis)[1]


def test_an_earlier_cut_over_vouches_for_nothing(moving, redis) -> None:
    assert moving.cut_over(redis, "--follow")[0] == 0
    call(redis, "SET", "later", "v")
    for flags in ((), ("--follow",), ("--without-source",)):
        status, said = moving.cut_over(redis, *flags)
        assert (status, "has already cut over" in said) == (1, True)
    call(moving.front, "FLUSHALL")
    assert moving.cut_over(redis, "--follow")[0] == 0
    assert call(moving.front, "DBSIZE") == 3


def test_the_cut_over_waits_for_a_replica_that_has_lost_its_master(moving, redis) -> None:
    with source(moving.directory / "replica", "--replicaof", *redis.split(":")) as replica:
        wait_until(lambda: call(replica, "DBSIZE"), "the replica has the keys")
        with moving.follow(replica) as first:
            first.wait_for("caught up")
            call(replica, "CONFIG", "SET", "masterauth", "wrong")
            call(redis, "CLIENT", "KILL", "TYPE", "replica")
            call(redis, "INCR", "a")
            with moving.follow(replica, "--cut-over") as second:
                status = moving.directory / "spool" / "status"
                wait_until(lambda: "without a link" in status.read_text(), "it waits")
                call(replica, "CONFIG", "SET", "masterauth", "")
                assert second.process.wait(WAIT_S) == 0
    assert call(moving.front, "GET", "a") == b"2"


@pytest.mark.parametrize("flags", [(), ("--ignore-clients",)])
def test_the_cut_over_waits_for_a_replica_that_lags(moving, redis, flags) -> None:
    with source(moving.directory / "replica", "--replicaof", *redis.split(":")) as replica:
        wait_until(lambda: call(replica, "DBSIZE"), "the replica has the keys")
        with moving.follow(replica) as first:
            first.wait_for("caught up")
            call(replica, "CLIENT", "PAUSE", 1000 * int(WAIT_S), "WRITE")
            call(redis, "INCR", "a")
            with moving.follow(replica, "--cut-over", *flags) as second:

                def has_decided() -> bool:
                    with suppress(FileNotFoundError):
                        return "is a replica" in (moving.directory / "spool/status").read_text()
                    return second.process.poll() is not None

                wait_until(has_decided, "it waits or ends")
                call(replica, "CLIENT", "UNPAUSE")
                assert second.process.wait(WAIT_S) == 0
    assert call(moving.front, "GET", "a") == b"2"


def test_writes_that_are_replayed_in_another_form(moving, redis) -> None:
    many = [f"k{n}" for n in range(140_000)]
    with moving.follow(redis) as following:
        following.wait_for("caught up")
        call(redis, "MSET", many[0], 1, many[5000], 1, many[-1], 1)
        call(redis, "DEL", *many)
        for line in (
            "RPUSH l 1 2 3 4 5 6 7 8 | LPOP l 2 | RPOP l 3 | RPUSH few 1 2 | RPOP few 5",
            "ZADD z 1 a 2 b 3 c 4 d 5 e 6 f | ZPOPMIN z 2 | ZPOPMAX z 3 | SORT l DESC STORE sorted",
            "XADD s 1 a b | XADD s 2 a b | XADD s 3 a b",
            "XGROUP CREATE s g 0 | XGROUP CREATE s h 0",
            "XREADGROUP GROUP g c COUNT 2 STREAMS s > | XREADGROUP GROUP h c NOACK STREAMS s >",
            "RENAME s renamed | SORT l BY w_* ALPHA STORE ties",
        ):
            for command in line.split(" | "):
                call(redis, *command.split())
        status, said = moving.cut_over(redis)
    assert (status, '"ties"' in said) == (0, True), said
    assert migration.contents(moving.front, 0) == migration.contents(redis, 0)


def opened(moving: Moving) -> AbstractContextManager[target.Target]:
    args = build_parser().parse_args(["import", "-", "--dir", str(moving.cluster.directory)])
    return target.opened(all_nodes(args), None, None, ReportFile())


def test_a_later_process_learns_of_a_failed_write_at_its_place_in_the_stream(moving) -> None:
    lines = ("SET k text", "COPY k before", "DEL k", "SET k text", "LPOP k", "COPY k after")
    writes = [Write(it.encode().split(), end) for end, it in enumerate(lines, 1)]
    losses: list[replayer.Loss] = []
    with opened(moving) as cluster:
        first, second = cluster.replayer(), cluster.replayer()
        first.on_failure = lambda _failure, found: losses.extend(found)
        first.checkpoints.begin(first.tags.values(), "run")
        for write in writes[:-1]:
            first.apply(write)
        first.checkpoints.flush()
        assert second.checkpoints.resume(second.tags.values(), "run")
        second.recall(losses, 0)
        for write in writes:
            second.apply(write)
        assert (second.end(), [*second.spoiled]) == (1, [(0, b"k"), (0, b"after")])


def test_a_key_is_fetched_again_after_another_write_to_it(moving, redis) -> None:
    server = parse(f"redis://{redis}")
    call(redis, "HSET", "h", "kept", 1, "deleted", 2)
    with opened(moving) as cluster:
        first, second = cluster.replayer(), cluster.replayer()
        first.checkpoints.begin(first.tags.values(), "run")
        first.apply(Write([b"INCR", b"n"], 10))
        first.apply(Write([b"UNKNOWN", b"h"], 20))
        assert [fetching.fetch(server, first) for _ in range(2)] == [1, 0]
        call(redis, "HDEL", "h", "deleted")
        first.apply(Write([b"HDEL", b"h", b"deleted"], 30))
        assert fetching.fetch(server, first) == 1
        assert second.checkpoints.resume(second.tags.values(), "run")
        second.apply(Write([b"INCR", b"n"], 10))  # the fetch has not moved the checkpoint back
        second.end()
    assert (call(moving.front, "HKEYS", "h"), call(moving.front, "GET", "n")) == ([b"kept"], b"1")


def test_a_large_deletion_that_a_crash_has_interrupted_is_repeated_whole(moving) -> None:
    keys = [b"k%d" % n for n in range(3 * replayer._DELETED_KEYS)]
    with opened(moving) as cluster:
        first, second = cluster.replayer(), cluster.replayer()
        first.checkpoints.begin(first.tags.values(), "run")
        first.apply(Write([b"MSET", *(word for it in keys for word in (it, b"v"))], 100))
        first.apply(Write([b"DEL", *keys[: replayer._DELETED_KEYS]], 199))  # its first part
        first.checkpoints.flush()
        assert second.checkpoints.resume(second.tags.values(), "run")
        second.apply(Write([b"DEL", *keys], 200))
        assert second.end() == 0


def test_a_follower_that_brings_a_password_does_not_lock_the_cut_over_out(tmp_path, redis) -> None:
    call(redis, "CONFIG", "SET", "requirepass", "secret")
    with running(tmp_path / "c", "--mode", "standalone", "--nodes", 1, "--replicas", 1) as cluster:
        flags = ("--dir", cluster.directory, "--spool", tmp_path / "spool")
        with Following(tmp_path, f":secret@{redis}", "--users", *flags) as following:
            following.wait_for("caught up")
            done = eraft("import", f"redis://:secret@{redis}", "--cut-over", *flags)
    assert done.stdout.splitlines()[1:] == ["users imported: 1"], done.stderr


def test_a_source_is_not_asked_for_snapshots_without_end(moving, redis) -> None:
    call(redis, "CONFIG", "SET", "rdb-key-save-delay", 10**6)
    with moving.follow(redis) as following:

        def has_given_up() -> bool:
            call(redis, "CLIENT", "KILL", "TYPE", "replica")
            return following.process.poll() is not None

        wait_until(has_given_up, "it has given up")
        assert "has aborted 3 snapshots" in following.log.read_text()
    assert call(moving.front, "DBSIZE") == 0


def test_ctrl_c_says_how_to_go_on(moving, redis) -> None:
    with moving.follow(redis) as following:
        following.wait_for("caught up")
        assert (
            "another `eraft import"
            in moving.run(f"redis://{redis}", "--follow", "--spool", moving.directory / "spool")[1]
        )
        following.process.send_signal(signal.SIGINT)
        following.wait_for("run the same command to continue")


def test_users_are_offered_and_brought(moving, redis) -> None:
    call(redis, "ACL", "SETUSER", "worker", "on", ">secret", "~jobs:*", "+@all")
    call(redis, "ACL", "SETUSER", "picky", "on", "(+get ~a)")
    assert "2 ACL users: add --users --merge" in moving.run(f"redis://{redis}")[1]
    status, said = moving.run(f"redis://{redis}", "--users", "--merge")
    try:
        assert (status, "users imported: 1" in said, 'the user "picky"' in said) == (
            1,
            True,
            True,
        )
        wait_until(lambda: b"worker" in call(moving.front, "ACL", "USERS"), "the node knows it")
        assert call(f"worker:secret@{moving.front}", "EXISTS", "jobs:1") == 0
    finally:
        call(moving.front, "ACL", "DELUSER", "worker")


def test_a_restricted_default_user_is_brought_unless_it_locks_operators_out(tmp_path, redis):
    call(redis, "ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@admin", "+acl")
    where = f"app:secret@{redis}"
    with running(tmp_path / "c", "--mode", "standalone", "--nodes", 1, "--replicas", 1) as cluster:
        words = ("import", f"redis://{where}", "--users", "--merge", "--report", tmp_path / "left")
        for rules in (["off"], ["on", "resetkeys", "-@all", "+ping"]):
            call(where, "ACL", "SETUSER", "default", *rules)
            done = eraft(*words, "--dir", cluster.directory)
            assert (done.returncode, "still lets" in done.stderr) == (1, True), done.stderr
        call(where, "ACL", "SETUSER", "operator", "on", ">secret", "+@all")
        done = eraft(*words, "--dir", cluster.directory)
        assert (done.returncode, "users imported: 3" in done.stdout) == (0, True), done.stderr
        with admin.Connection(cluster.node("n1")["client"]) as stranger:
            wait_until(lambda: stranger.pipeline(admin.encode("GET", "a"), 1) != [b"1"], "refused")
            with pytest.raises(admin.Refused, match="NOPERM"):
                stranger.call("FLUSHALL")
            assert stranger.call("PING") == b"PONG"


def test_a_stale_replica_is_imported_only_with_the_flag(moving, redis) -> None:
    call(redis, "REPLICAOF", "127.0.0.1", free_port())
    assert (moving.run(f"redis://{redis}")[0], call(moving.front, "DBSIZE")) == (1, 0)
    assert moving.cut_over(redis, "--allow-stale")[0] == 2
    assert moving.run(f"redis://{redis}", "--allow-stale")[0] == 0
    assert call(moving.front, "DBSIZE") == 2
