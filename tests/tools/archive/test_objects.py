"""Objects that are missing, damaged or old."""

import json
from dataclasses import replace

import pytest

from eraft.cli.archive import opening
from eraft.cli.main import main
from eraft.errors import ConfigError
from eraft.metaserver.users import Accounts
from eraft.node.replica.skipped_commands import Position
from eraft.schema import U63
from eraft.storage.replica_rows import MemoryStore
from eraft.tools import times
from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, Unrestorable
from eraft.tools.archive.objects import Damaged
from eraft.tools.archive.recording import retention
from eraft.tools.archive.replaying import extraction, verification
from eraft.tools.archive.replaying.machine import Differs, Scratch
from eraft.types import PROTOCOL
from tests.sim.archiving import DictStore
from tests.tools.archive.site import Site, keys_of

pytestmark = pytest.mark.slow


def written(base_every_ms: int) -> tuple[DictStore, list[int]]:
    """Return an archive, and the moments at which `n` was 0, 1 and so on."""
    site, moments = Site(1, nodes=1), []
    site.archiver.base_every_ms = base_every_ms
    site.archiver.restart()
    for number in range(12):
        site.ask(f"SET n {number}")
        moments.append(site.mark())
        site.world.tick(10)
    site.archive()
    return site.archiver.store, moments


def value_at(store: DictStore, time_ms: int) -> int:
    scratch = Scratch(Archive(store), MemoryStore())
    return int(keys_of(scratch, extraction.at(scratch, time_ms))["n"])


def rewritten(data: bytes, sequence: int, **changes: object) -> bytes:
    found = objects.decode_log(data, sequence, "")
    body = b"".join(found.sections()[0].values())
    return objects.encode_log(replace(found.header, **changes), body)[0]


@pytest.mark.parametrize(
    ("name", "change", "why"),
    [
        ("log", lambda _: None, "is missing"),
        ("log", lambda it: it[5][:-1], "cut off"),
        ("log", lambda it: it[5].replace(b'"gid":1', b'"gid":2'), "checksum"),
        ("log", lambda it: it[6], "wrong place: it was written as log/0+6"),
        ("log", lambda it: rewritten(it[5], 5, archive="other"), "belongs to another archive"),
        ("log", lambda it: rewritten(it[5], 5, previous="00"), "does not follow"),
        ("log", lambda it: rewritten(it[5], 5, protocol=PROTOCOL + 1), "newer cluster.*use eraft"),
        ("base", lambda _: None, "is missing"),
        ("base", lambda it: it[5], "wrong place"),
        ("base", lambda _: b"", "cut off"),
    ],
)
def test_a_wrong_object_is_named(name: str, change, why: str) -> None:
    store, moments = written(10**9)
    logs = {it: store.objects[objects.log_name(it)] for it in (5, 6)}
    name = objects.log_name(5) if name == "log" else f"base/{next(store.names('base'))}"
    store.delete(name)
    if (data := change(logs)) is not None:
        store.create(name, data)
    with pytest.raises(Damaged, match=f"memory/{name}.*{why}"):
        value_at(store, moments[-1])
    with pytest.raises(Damaged, match=why):
        verification.check_objects(Archive(store))


def test_moments_before_a_missing_object_and_behind_the_next_base_are_restorable() -> None:
    store, moments = written(3000)
    store.delete(objects.log_name(Archive(store).stretch_at(1, moments[3]).last))
    assert [value_at(store, moments[it]) for it in (1, 11)] == [1, 11]
    with pytest.raises(Damaged, match="is missing"):
        value_at(store, moments[3])


@pytest.mark.parametrize("folder", ["log", "base"])
def test_the_status_offers_no_moment_behind_a_missing_object(folder, monkeypatch, capsys) -> None:
    store, moments = written(10**9)
    monkeypatch.setattr(opening, "open_store", lambda _: store)
    name = objects.log_name(Archive(store).stretch_at(1, moments[5]).last)
    store.delete(name if folder == "log" else f"base/{next(store.names('base'))}")
    assert main(["archive", "status", "memory", "--json"]) == 1
    to_ms = json.loads(capsys.readouterr().out)["to_ms"]
    assert value_at(store, to_ms) in (4, 5) if folder == "log" else to_ms is None


def test_the_status_names_a_missing_object_just_before_the_newest(monkeypatch, capsys) -> None:
    store = written(10**9)[0]
    monkeypatch.setattr(opening, "open_store", lambda _: store)
    store.delete(name := objects.log_name(Archive(store).newest.sequence - 1))
    assert main(["archive", "status", "memory", "--json"]) == 1
    assert [it["name"] for it in json.loads(capsys.readouterr().out)["missing"]] == [name]


def test_objects_that_expire_during_a_verification_are_no_damage(monkeypatch, capsys) -> None:
    store, check = written(2000)[0], verification.check_objects

    def check_late(archive):
        retention.expire(Archive(store), 0, U63)
        return check(archive)

    monkeypatch.setattr(opening, "open_store", lambda _: store)
    monkeypatch.setattr(verification, "check_objects", check_late)
    assert main(["archive", "verify", "memory"]) == 0
    assert "starting again" in capsys.readouterr().err
    store.delete(f"base/{max(store.names('base'))}")
    assert main(["archive", "verify", "memory"]) == 1


def test_objects_that_expire_during_a_status_are_not_missing(monkeypatch) -> None:
    store, bases = written(2000)[0], Archive.bases

    def late_bases(archive, *args):
        retention.expire(Archive(store), 0, U63)
        return bases(archive, *args)

    monkeypatch.setattr(opening, "open_store", lambda _: store)
    monkeypatch.setattr(Archive, "bases", late_bases)
    assert main(["archive", "status", "memory"]) == 0


def test_retention_beside_an_extract_is_no_damage() -> None:
    store, moments = written(2000)
    archive = Archive(store)
    stretch = archive.stretch_at(1, moments[1])
    retention.expire(Archive(store), 0, U63)
    for reading in (archive.entries(stretch), archive.chunks(1, stretch.base)):
        with pytest.raises(objects.Expired, match="longer --keep"):
            next(reading)


def test_an_extract_reads_nothing_before_its_base() -> None:
    store, moments = written(3000)
    for sequence in range(1, Archive(store).newest.track(1).base.sequence):
        store.objects[objects.log_name(sequence)] = b"unreadable"
    assert value_at(store, max(moments[-1], Archive(store).newest.archived_ms)) == 11


def test_a_replay_passes_over_the_bases_that_have_expired_meanwhile() -> None:
    store = written(2000)[0]
    scratch = Scratch(Archive(store), MemoryStore())
    (stretches,) = verification.check_objects(scratch.archive)
    assert retention.expire(Archive(store), 0, U63)
    verification.check_replays(scratch, stretches)
    store.delete(f"base/{max(store.names('base'))}")
    with pytest.raises(Damaged, match="is missing"):
        verification.check_replays(scratch, stretches)


def test_the_status_names_the_missing_pieces_of_older_bases(monkeypatch, capsys) -> None:
    store = written(2000)[0]
    monkeypatch.setattr(opening, "open_store", lambda _: store)
    lost = [f"base/{it}" for it in sorted(store.names("base"))[:-1]]
    for name in lost:
        store.delete(name)
    assert main(["archive", "status", "memory", "--json"]) == 1
    assert sorted(it["name"] for it in json.loads(capsys.readouterr().out)["missing"]) == lost


def test_a_base_that_the_entries_do_not_lead_to_is_found() -> None:
    store, _ = written(3000)
    scratch = Scratch(Archive(store), MemoryStore(), checks_digests=False)
    (stretches,) = verification.check_objects(scratch.archive)
    verification.check_replays(scratch, stretches)
    scratch.skips = [Position(1, it, 1) for it in range(1, stretches[1].base.index + 1)]
    with pytest.raises(Differs, match="do not lead to its base"):
        verification.check_replays(scratch, stretches)


@pytest.mark.parametrize("base_every_ms", [2000, 10**9])
def test_retention_keeps_its_window_and_the_base_before(base_every_ms: int) -> None:
    store, moments = written(base_every_ms)
    store.create("log/README", b"not of eraft")
    count = len(store.objects)
    assert retention.expire(Archive(store), 60_000, U63) == 0
    assert retention.expire(Archive(store), 0, moments[0] - 60_000) == 0
    deleted = retention.expire(Archive(store), Archive(store).newest.archived_ms - moments[8], U63)
    assert deleted == count - len(store.objects) and "log/README" in store.objects
    assert [value_at(store, it) for it in moments[8:]] == [8, 9, 10, 11]
    value_at(store, max(Archive(store).earliest_ms(), moments[0]))
    (stretches,) = verification.check_objects(Archive(store))
    assert len(stretches) == len([*store.names("base")])
    if base_every_ms == 10**9:
        assert deleted == 0
    else:
        with pytest.raises(Unrestorable, match="it begins at"):
            value_at(store, moments[2])
    retention.expire(Archive(store), 0, U63)
    assert value_at(store, moments[-1] + 500) == 11


def test_retention_keeps_the_window_of_a_group_while_another_was_behind() -> None:
    site = Site(nodes=1)
    own, other, store = site.owner(0), site.owner(site.other_database()), site.archiver.store
    site.ask("SET n 0")
    site.archiver.base_every_ms = 1000
    site.archiver.restart()
    for paused in (set(), {own}, {own, other}):  # the other's base is the newer one
        site.archiver.paused = paused
        site.world.tick(40)
    oldest_ms = site.mark()
    site.ask("SET n 1")
    for paused in ({other}, set()):
        site.archiver.paused = paused
        site.world.tick(40)
    archive = site.archive()
    assert retention.expire(archive, archive.newest.archived_ms - oldest_ms, U63)
    assert value_at(store, oldest_ms) == 0


@pytest.mark.parametrize(
    "text",
    [
        "2030-01-31T14:05:00Z",
        "2030-01-31 16:05+02:00",
        " 2030-01-31 14:05:00 UTC\r",
        "10m ago",
        "9m60s ago",
        "0h 10m ago",
        "20300131T140500Z",
        "2030-01-31 15:05:00,000 +0100",
    ],
)
def test_a_moment_has_a_zone_or_is_relative(text: str) -> None:
    now_ms = times.read_moment("2030-01-31T14:15:00.000Z", 0)
    assert times.shown(times.read_moment(text, now_ms)) == "2030-01-31T14:05:00.000Z"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("2030-01-31T14:05", "no time zone"),
        ("2030-01-31", "no time zone"),
        ("2030-01-31 14.05 UTC", "not a time"),
        ("2030-01-31 14:05.30Z", "not a time"),
        ("2030-01-31T14-05", "not a time"),
        ("2030-01-31 02:05:00.000000 PM +00:00", "not a time"),
        ("1.5h ago", "not a duration"),
        ("1h30 ago", "not a duration"),
        ("5ms ago", "not a duration"),
        ("yesterday", "not a time"),
        ("9999-12-31T23:59-10:00", "too far"),
        ("10 ago", "not a duration"),
    ],
)
def test_other_moments_are_refused(text: str, why: str) -> None:
    with pytest.raises(ConfigError, match=why):
        times.read_moment(text, 0)


def test_retention_keeps_the_users_that_a_new_archiver_has_not_read_yet() -> None:
    site, accounts = Site(1, nodes=1), Accounts().with_user("app", ["on"])
    site.archiver.recorder.on_users(accounts.to_json())
    site.mark()
    site.archiver.base_every_ms = 1000
    site.archiver.restart()
    site.ask("SET n 0")
    site.world.tick(80)
    retention.expire(site.archive(), 0, U63)
    assert site.archive().accounts(U63) == accounts


@pytest.mark.parametrize("url", ["s3:/bucket/a", "s3:bucket", "s3//bucket", "S3://b", "gs://b"])
def test_a_mistyped_url_is_no_directory(url: str) -> None:
    with pytest.raises(ConfigError, match="s3://bucket/prefix"):
        opening.open_store(url)
