"""Collections in backups, exports and imports, with a group in place of a cluster."""

import io
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

import eraft.node.node  # noqa: F401  declares all commands
from eraft import limits
from eraft.cli.backup import readers, restore_command
from eraft.cli.main import build_parser
from eraft.shardkv.rdb import dump_collections
from eraft.shardkv.types import row_commands
from eraft.shardkv.types.value_types import STREAM
from eraft.storage import rows as layout
from eraft.tools.backup import collection_pieces, command_reader, stream
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Command, Damaged
from eraft.tools.backup.redis_commands import Exporter
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import redis_collections, redis_import
from eraft.tools.importer import source as redis_source
from eraft.tools.importer.destination import Destination
from tests.shardkv.commands.redis_server import SERVER, Connection, ErrorReply, redis_server
from tests.shardkv.group import START_MS, Group
from tests.shardkv.types import samples
from tests.shardkv.types.samples import LATER_MS, contents
from tests.shardkv.types.trees import check_trees
from tests.tools.backup.parts import answers, begin_copy, copy_of
from tests.tools.backup.target import Target, read

LENGTH = 150


def everything(server: Group | Connection, **options: bool) -> dict[bytes, Any]:
    return {key: contents(server.execute, key, **options) for key in server.execute(b"KEYS", b"*")}


def exported(group: Group) -> bytes:
    return b"".join(map(Exporter().translate, [*answers(begin_copy(group))][:-1]))


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "COPY_CHUNK_BYTES", 1000)
    monkeypatch.setattr(redis_collections, "_COUNT", 10)


@pytest.fixture(scope="module")
def source() -> Group:
    group = Group()
    samples.fill(group.execute, LENGTH)
    return group


@pytest.fixture
def queue() -> Group:
    """A group with a list of several pieces, which expires."""
    group = Group()
    group.execute("RPUSH", "k", *(b"%03d" % number * 30 for number in range(50)))
    group.execute("PEXPIREAT", "k", LATER_MS)
    return group


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    if SERVER is None:
        pytest.skip("redis-server is not installed")
    with redis_server(tmp_path_factory.mktemp("redis")) as connection:
        yield connection


@pytest.fixture
def redis(server: Connection) -> Connection:
    server.execute(b"FLUSHALL")
    return server


def test_a_backup_brings_all_types_back(source: Group) -> None:
    *chunks, keys = answers(begin_copy(source))
    target = Target()
    assert target.load(b"".join(chunks)) == keys == source.execute("DBSIZE")
    assert everything(target) == everything(source)
    check_trees(target.dump())


def test_the_format_of_a_backup_stays() -> None:
    group = Group()
    group.execute("ZADD", "z", 0.1, "a", "inf", "b")
    group.execute("PEXPIREAT", "z", LATER_MS)
    group.execute("XADD", "x", "1-2", "f", "v")
    group.execute("XGROUP", "CREATE", "x", "g", 0)
    group.execute("XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">")
    assert sorted(b" ".join(it).decode() for it in row_commands.split(copy_of(group))) == [
        f"ERAFT.FILL x stream 0 LAST GROUP g 1-2 1 CONSUMER g c {START_MS}"
        f" PENDING g 1-2 c {START_MS} 1 ENTRY 1-2 1 f v IDS 1-2 0-0 1",
        f"ERAFT.FILL z zset 0 PXAT {LATER_MS} 0.1 a inf b",
    ]


def test_a_copy_has_the_pages_of_its_moment(queue: Group) -> None:
    expected, copy, target = everything(queue), begin_copy(queue), Target()
    queue.execute("DEL", "k")
    queue.sweep()
    queue.rows.write()
    target.load(b"".join([*answers(copy)][:-1]))
    assert everything(target) == expected


def test_a_copy_reads_a_collection_in_slices(queue: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    assert max(map(len, [*answers(begin_copy(queue))][:-1])) < 3 * limits.COPY_CHUNK_BYTES
    monkeypatch.setattr(limits, "COPY_CHUNK_BYTES", limits.MIB)
    monkeypatch.setattr("eraft.shardkv.key_copy.COPY_SLICE_ROWS", 10)
    assert len(list(begin_copy(queue).read())) == 5


def test_a_copy_names_a_key_that_has_lost_its_pages(queue: Group) -> None:
    queue.rows.delete_range(*layout.kind_range(queue.rows.generation, layout.PAGE))
    *_, last = answers(begin_copy(queue))
    assert last.startswith(b"ERR the key b'k' has lost elements")


def test_a_copy_has_expiry_times_by_the_wall_clocks(queue: Group) -> None:
    target = Target()
    target.load(b"".join([*answers(begin_copy(queue, clock_offset_ms=7))][:-1]))
    assert target.execute("PEXPIRETIME", "k") == LATER_MS - 7


def test_a_collection_that_expires_during_its_restore_leaves_nothing(queue: Group) -> None:
    target, (first, *rest) = Target(), read(copy_of(queue))
    target.send([first])
    target.wall_ms = LATER_MS
    target.send(rest)
    target.sweep()
    assert target.execute("DBSIZE") == 0
    check_trees(target.dump())


def test_a_missing_piece_is_noticed_in_the_file_and_by_the_group(queue: Group) -> None:
    commands = read(copy_of(queue))
    for lost in range(len(commands)):
        data = b"".join(it.data for it in commands if it is not commands[lost])
        for behind in (b"", admin.encode("SET", "a", "b")):
            with pytest.raises(Damaged, match="piece .* is missing"):
                read(data + behind)
    with pytest.raises(AssertionError, match="this piece follows 18 elements, the key has 9"):
        Target().send([commands[0], commands[2]])


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("tree 0 LAST a", "does not know the type b'tree'"),
        ("list -1 LAST a", "out of range"),
        ("list 0 PXAT 0 a", "out of range"),
        ("list 0 PXAT 5", "and then elements"),
        ("list 0 SOON a", "has MORE, LAST"),
        (f"list 0 PX {2**63 - 1} a", "invalid expire time"),
        ("list 1 LAST a", "WRONGTYPE"),
        ("hash 0 LAST a b c", "not complete"),
        ("zset 0 LAST 1 a nan b", "b'nan' is no score"),
        ("stream 0 LAST ENTRY 1-1 0", "not a number in its range"),
        ("stream 0 LAST ENTRY 1-1", "not complete"),
        (f"stream 0 LAST IDS {2**64}-0 0-0 0", "is no id"),
        ("stream 0 LAST ENTRY 1-1 1 f v IDS 1-1 0-0 0", "more entries than were ever added"),
        ("stream 0 LAST IDS 1-1 0-0 -1", "more entries than were ever added"),
        ("stream 0 LAST CONSUMER g c 1", "before its group"),
        ("stream 0 LAST GROUP g 0-0 0 PENDING g 1-1 c 1 1", "before its consumer"),
        ("stream 0 LAST OTHER", "no element of a stream begins with"),
    ],
)
def test_a_wrong_piece_has_no_effect(words: str, complaint: str) -> None:
    group = Group()
    group.execute("SET", "k", "old")
    assert complaint.encode() in group.execute("ERAFT.FILL", "k", *words.split())
    assert group.execute("GET", "k") == b"old"


def test_a_dump_of_a_stream_with_more_entries_than_were_added_is_refused() -> None:
    elements = [(b"ENTRY", b"1-1", b"1", b"f", b"v"), (b"IDS", b"1-1", b"0-0", b"0")]
    payload = dump_collections.dump(STREAM, elements)
    assert b"Bad data format" in Group().execute("RESTORE", "k", 0, payload)


def test_a_stream_whose_count_has_overflown_is_brought_back() -> None:
    group, target = Group(), Target()
    group.execute("XADD", "k", "1-1", "f", "v")
    group.execute("XSETID", "k", "1-1", "ENTRIESADDED", 2**63 - 1)
    group.execute("XADD", "k", "1-2", "f", "v")
    target.load(copy_of(group))
    assert everything(target) == everything(group)


def test_an_export_that_ends_between_its_two_xsetid_is_refused() -> None:
    group = Group()
    group.execute("XADD", "k", "1-1", "f", "v")
    *begun, _ = row_commands.split(exported(group))
    with pytest.raises(Damaged, match="not complete"):
        read(b"".join(map(row_commands.encode, begun)))


def test_an_export_behind_a_cut_one_does_not_complete_its_collection() -> None:
    begun = command_reader.BEGIN_MARK + admin.encode("DEL", "k") + admin.encode("RPUSH", "k", "a")
    batches = command_reader.commands(io.BytesIO(begun * 2), "f", lambda _: None)
    assembled = collection_pieces.assembled(batches, "f")
    assert next(assembled) == []
    with pytest.raises(Damaged, match="truncated"):
        next(assembled)


@pytest.mark.slow
def test_an_export_can_be_imported_again_and_again(source: Group) -> None:
    target, data = Target(), exported(source)
    target.execute("SET", "list:large", "another type")
    for _ in range(2):
        assert target.load(data) == source.execute("DBSIZE")
    assert everything(target) == everything(source)


@pytest.mark.parametrize(
    ("lines", "complaint"),
    [
        (["RPUSH k a"], "unexpected RPUSH without a DEL before it"),
        (["DEL k", "RPUSH k a", "PEXPIREAT k 5", "RPUSH k b"], "unexpected RPUSH without a DEL"),
        (["DEL k"], "not complete"),
        (["DEL k", "SADD k a", "RPUSH k a"], "not write this RPUSH"),
        (["DEL k", "HSET k a"], "not complete"),
        (["DEL k", "XADD k 1-1 a b"], "not write this XADD"),
        (["DEL k", "RESTORE k 0 text"], "not write this RESTORE"),
    ],
)
def test_commands_that_no_export_has_are_refused(lines: list[str], complaint: str) -> None:
    with pytest.raises(Damaged, match=f'^f: at the key "k": .*{complaint}'):
        read(b"".join(admin.encode(*line.split()) for line in lines))


@pytest.mark.ci
def test_redis_loads_an_export_again_and_again(source: Group, redis: Connection) -> None:
    for args in [*row_commands.split(exported(source))] * 2:
        assert not isinstance(reply := redis.execute(*args), ErrorReply), (args[:2], reply)
    assert everything(redis) == everything(source)


@pytest.mark.slow
def test_an_export_keeps_a_deleted_id_that_is_above_the_last_id(redis: Connection) -> None:
    group, target = Group(), Target()
    for line in ("XADD k 1-1 f v", "XADD k 10-5 f v", "XDEL k 10-5", "XSETID k 2-2"):
        group.execute(*line.split())
    for args in row_commands.split(exported(group)):
        assert not isinstance(reply := redis.execute(*args), ErrorReply), (args, reply)
    target.load(exported(group))
    assert everything(redis) == everything(target) == everything(group)


def import_from(redis: Connection, target: Any) -> int:
    destination = Destination(target, "cluster")
    redis_import.copy(redis_source.parse(f"redis://127.0.0.1:{redis.port}"), destination)
    return destination.keys


@pytest.mark.slow
def test_all_types_are_imported_from_redis_again_and_again(redis: Connection) -> None:
    keys, target = samples.fill(redis.execute, LENGTH), Target()
    for _ in range(2):
        target.wall_ms = int(redis.execute(b"TIME")[0]) * 1000
        assert import_from(redis, target) == len(keys)
    assert everything(target, times=False) == everything(redis, times=False)


@pytest.mark.slow
@pytest.mark.parametrize("key", [b"list:large", b"hash:large", b"stream:large"])
def test_a_key_that_vanishes_during_its_import_leaves_no_part(
    redis: Connection, key: bytes
) -> None:
    class Deleting(Target):
        def send_piece(self, piece: Command) -> Any:
            redis.execute(b"DEL", key)
            return super().send_piece(piece)

    redis.pipeline([it for it in samples.commands(4 * LENGTH) if it[1] == key][: 4 * LENGTH])
    assert import_from(redis, target := Deleting()) == 0
    assert target.index > 2
    assert target.execute("DBSIZE") == 0


@pytest.mark.ci
def test_a_cluster_of_protocol_2_is_not_touched_by_a_newer_backup(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def ask(*words: str) -> dict[str, int]:
        assert words == ("STATUS", "TABLE")
        return {"protocol": 2}

    stream.Writer(file := io.BytesIO(), backup_format.FORMAT).end()
    backup = stream.Reader(io.BytesIO(file.getvalue()))
    monkeypatch.setattr(restore_command, "all_nodes", lambda _: SimpleNamespace(ask=ask))
    monkeypatch.setattr(readers, "open_backup", lambda _: backup)
    args = build_parser("backup").parse_args(["backup", "restore", "-", "--node", "n:1"])
    with pytest.raises(CommandFailed, match="support backup format 3: .*`eraft upgrade finish`"):
        restore_command.run(args)
