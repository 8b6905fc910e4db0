"""The state that an archive gives for a time, for a position, and at its end."""

from dataclasses import replace

import pytest

from eraft import limits
from eraft.metaserver.users import Accounts
from eraft.node.replica.skipped_commands import Position
from eraft.tools.archive.contents import Unrestorable
from eraft.tools.archive.replaying import extraction
from tests.tools.archive.site import Site, keys_of

pytestmark = pytest.mark.slow


def test_each_moment_has_the_writes_before_it_and_no_later_one() -> None:
    site = Site()
    other, moments = site.other_database(), []
    site.archiver.base_every_ms = 1500
    site.archiver.restart()
    for number in range(6):
        site.ask(f"RPUSH q {number}", f"SELECT {other}", f"SET n {number}")
        moments.append(site.mark())
        site.world.tick(10)
    assert len({it.split("-")[0] for it in site.archiver.store.names("base")}) > 2
    for number, moment in enumerate(moments):
        elements = " ".join(map(str, range(number + 1)))
        assert site.at(moment) == {"q": elements, f"{{db{other}}}n": str(number)}
    assert site.latest() == site.at(moments[-1])


def test_a_moment_within_an_object_ends_its_replay() -> None:
    site = Site(1)
    site.archiver.is_running = False
    site.ask("SET k 1")
    site.world.tick(2)
    site.ask("SET k 2")
    site.archiver.restart()
    first, second = site.writes(b"SET")
    assert site.at(first.time_ms) == site.at(second.time_ms - 1) == {"k": "1"}
    assert site.at(second.time_ms) == {"k": "2"}


def test_an_archiver_that_catches_up_claims_no_moment_too_early(monkeypatch) -> None:
    monkeypatch.setattr(limits, "ARCHIVE_FETCH_BYTES", 1)
    monkeypatch.setattr(limits, "ARCHIVE_OBJECT_BYTES", 1)
    site = Site(1)
    site.archiver.is_running = False
    for number in range(3):
        site.ask(f"SET k {number}")
        site.world.tick(2)
    site.archiver.restart()
    assert [site.at(it.time_ms)["k"] for it in site.writes(b"SET")] == ["0", "1", "2"]


def test_a_moment_has_the_users_and_settings_of_its_time() -> None:
    site, moments = Site(1), []
    versions = [Accounts().with_user(name, ["on"]) for name in ("early", "late")]
    versions.append(replace(versions[-1], database_sizes="1=16777216:allkeys"))
    for accounts in versions:
        site.archiver.recorder.on_users(accounts.to_json())
        moments.append(site.mark())
    assert [site.archive().accounts(it) for it in moments] == versions


def test_a_cut_before_a_deletion_keeps_the_pushes_of_its_entry() -> None:
    site = Site()
    site.ask("RPUSH q a", "DEL q", "RPUSH q late")
    push, deletion, late = site.writes()
    assert push.position[:2] == deletion.position[:2] == late.position[:2]
    assert site.before(deletion.position) == {"q": "a"}


def test_a_cut_before_a_flush_keeps_the_pushes_of_its_pipeline() -> None:
    site = Site()
    site.ask("CLIENT SETNAME deploy", "RPUSH q a", "FLUSHDB ASYNC", "RPUSH q late")
    push, flush, late = site.writes()
    assert push.position[:2] < flush.position[:2] == late.position[:2]
    assert flush.sender == (b"FLUSHDB", b"default", b"10.0.0.9:9", b"deploy")
    assert (flush.database, flush.node) == (0, 1)
    assert site.before(flush.position) == {"q": "a"}
    assert site.before(late.position) == {}


def test_a_flush_beside_a_script_keeps_its_sender() -> None:
    site, script = Site(1), "EVAL \"redis.call('incr', 'n')\" 0"
    site.ask(script, "FLUSHDB", script, script, "FLUSHDB")
    first, second = site.writes(b"FLUSHDB")
    assert first.sender and second.sender
    assert [site.before(it.position) for it in (first, second)] == [{"n": "1"}, {"n": "2"}]


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_a_flushall_is_listed_once_and_undone_in_all_groups(mode: str) -> None:
    site = Site(2, mode, nodes=1)
    keys = ["SELECT 0", "SET a 1", f"SELECT {site.other_database()}", "SET b 2"]
    site.ask(*(keys if mode == "standalone" else ["SET a 1", "SET b 2"]))
    whole = site.at(site.mark())
    site.ask("FLUSHALL")
    site.mark()
    site.ask("FLUSHALL")
    first, second = site.writes(b"FLUSHALL")
    assert (first.args, first.database) == ([b"FLUSHALL"], None)
    assert site.before(first.position) == whole and len(whole) == 2
    assert site.before(second.position) == {}


@pytest.mark.parametrize("name", [b"FLUSHDB", b"FLUSHALL"])
def test_a_flush_in_a_transaction_has_its_sender_and_is_undone(name: bytes) -> None:
    site = Site()
    site.ask("RPUSH q a")
    site.mark()
    assert site.ask("CLIENT SETNAME deploy", "MULTI", name.decode(), "EXEC")[-1] == [b"OK"]
    (flush,) = site.writes(name)
    assert site.before(flush.position) == {"q": "a"}
    assert flush.sender == (name, b"default", b"10.0.0.9:9", b"deploy")


@pytest.mark.parametrize(
    "flush", [("MULTI", "FLUSHDB", "EXEC"), ("EVAL \"redis.call('flushdb')\" 0",)]
)
def test_a_cut_before_a_flush_on_a_write_set_keeps_the_pushes_before_it(flush) -> None:
    site = Site(1)
    assert site.ask("RPUSH q a", *flush, "RPUSH q late", "RPUSH q last")[-2:] == [1, 2]
    (write,) = site.writes(b"FLUSHDB")
    assert site.before(write.position) == {"q": "a"}


def test_another_client_can_repeat_a_flush_with_a_token() -> None:
    site = Site(1)
    for name in ("first", "second"):
        sent = (f"CLIENT SETNAME {name}", "MULTI", "ERAFT.ONCE k 0123456789abcdef", "FLUSHDB")
        assert site.ask(*sent, "EXEC", "INCR n")[-2][-1] == b"OK"
    assert site.ask("GET n") == [b"2"]


def test_a_flush_in_a_script_has_its_user() -> None:
    site = Site(1)
    site.ask("EVAL \"redis.call('flushdb')\" 0")
    assert [it.sender for it in site.writes()] == [(b"FLUSHDB", b"default", b"", b"")]


def test_a_search_finds_subcommands_and_the_flush_of_a_key() -> None:
    site = Site(1)
    site.ask("XGROUP CREATE k group $ MKSTREAM", "SET other 1", "FLUSHDB")
    assert [it.args[:3] for it in site.writes(key=b"k")] == [
        [b"XGROUP", b"CREATE", b"k"],
        [b"FLUSHDB"],
    ]
    assert len(site.writes(b"XGROUP")) == 1


def test_a_search_for_a_key_finds_a_flush_in_an_entry_without_that_key() -> None:
    site = Site(1)
    site.ask("SET session 1")
    site.ask("FLUSHDB")
    assert [it.args[0] for it in site.writes(key=b"session")] == [b"SET", b"FLUSHDB"]


def test_no_cut_is_within_a_transaction() -> None:
    site = Site(1)
    site.ask("SET a 1")
    site.ask("MULTI", "SET a 2", "SET b 2", "EXEC")
    (write,) = site.writes(key=b"b")
    assert site.before(write.position) == {"a": "1"}
    with pytest.raises(Unrestorable, match=f"within a transaction.*give {write.position}"):
        site.before(write.position._replace(number=write.number))
    with pytest.raises(Unrestorable, match="has no command 99"):
        site.before(write.position._replace(number=99))
    with pytest.raises(Unrestorable, match="no entry 999 of group 1"):
        site.before(Position(1, 999, 1))


def test_a_job_in_a_ticket_is_back_in_its_queue() -> None:
    site = Site(1)
    worker = site.world.connect(2)
    worker.ask("BRPOP q 0")
    site.ask("LPUSH q a b c")
    site.ask("SET later 1")
    (write,) = site.writes(b"SET")
    assert b"$1\r\na\r\n" in worker.received
    assert site.before(write.position) == {"q": "c b a"}


def test_moments_outside_of_the_archive_are_refused() -> None:
    site = Site(1)
    first_ms, last_ms = site.archive().earliest_ms(), site.mark()
    assert site.at(first_ms) == {}
    with pytest.raises(Unrestorable, match="it begins at"):
        site.at(first_ms - 1)
    with pytest.raises(Unrestorable, match="only up to .* or --latest"):
        site.at(last_ms + 60_000)


def test_an_idle_group_is_archived_up_to_the_write_of_another() -> None:
    site = Site()
    site.ask("SET a 1")
    site.world.tick(40)
    scratch = site.archiver.scratch()
    written = len(site.archiver.store.objects)
    site.world.tick(20)
    assert len(site.archiver.store.objects) == written
    (write,) = site.writes()
    assert keys_of(scratch, extraction.at(scratch, write.time_ms)) == {"a": "1"}


def test_a_group_that_is_stuck_delays_no_other() -> None:
    site = Site()
    other = site.other_database()
    site.archiver.paused = {site.owner(other)}
    site.world.tick(4)
    site.ask("SET a 1", f"SELECT {other}", "SET b 1")
    moment = site.mark()
    assert site.latest() == {"a": "1"}
    assert site.archive().newest.archived_ms < moment
    with pytest.raises(Unrestorable, match=f"group {site.owner(other)} only up to"):
        site.at(moment)
