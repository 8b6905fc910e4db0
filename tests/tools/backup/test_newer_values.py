"""Expiry times of fields, paged strings and HyperLogLogs in backups and exports."""

import pytest

import eraft.node.node  # noqa: F401  declares all commands
from eraft import limits
from eraft.tools.backup.redis_commands import Exporter
from tests.shardkv.group import Group
from tests.shardkv.types.samples import LATER_MS
from tests.shardkv.types.trees import check_trees
from tests.tools.backup.parts import answers, begin_copy, copy_of
from tests.tools.backup.target import Target, read

FIELDS = range(100)
READS = (
    ("HPEXPIRETIME", "h", "FIELDS", len(FIELDS), *FIELDS),
    ("HMGET", "h", *FIELDS),
    ("GET", "paged"),
    ("PEXPIRETIME", "paged"),
    ("PFCOUNT", "sketch"),
)


@pytest.fixture
def source(monkeypatch: pytest.MonkeyPatch) -> Group:
    monkeypatch.setattr(limits, "COPY_CHUNK_BYTES", 1000)
    group = Group()
    group.configure()
    for field in FIELDS:
        expiry = ("PXAT", LATER_MS + field) if field % 3 else ()
        group.execute("HSETEX", "h", *expiry, "FIELDS", 1, field, "v" * field)
    group.execute("SETRANGE", "paged", 70_000, b"\0x" * 3000 + bytes(2000))
    group.execute("PEXPIREAT", "paged", LATER_MS)
    group.execute("PFADD", "sketch", *FIELDS)
    return group


@pytest.fixture
def target() -> Target:
    return Target()


@pytest.mark.parametrize("way", ["backup", "export"])
def test_all_comes_back(source: Group, target: Target, way: str) -> None:
    chunks = [*answers(begin_copy(source))][:-1]
    assert (
        target.load(b"".join(chunks if way == "backup" else map(Exporter().translate, chunks))) == 3
    )
    assert [target.execute(*it) for it in READS] == [source.execute(*it) for it in READS]
    check_trees(target.dump())


def test_fields_that_expire_during_a_restore_leave_the_others(
    source: Group, target: Target
) -> None:
    target.wall_ms = LATER_MS + len(FIELDS)
    for command in read(copy_of(source)):
        target.send([command])
        target.expire_due()
    assert target.execute("HLEN", "h") == len(FIELDS[::3])
    check_trees(target.dump())


def test_a_backup_has_expiry_times_by_the_wall_clocks(source: Group, target: Target) -> None:
    target.load(b"".join([*answers(begin_copy(source, clock_offset_ms=7))][:-1]))
    assert target.execute("HPEXPIRETIME", "h", "FIELDS", 2, 0, 1) == [-1, LATER_MS + 1 - 7]
