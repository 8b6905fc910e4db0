"""The size of a collection's largest element falls again, and scans go by the sizes that are."""

import pytest

from eraft import limits
from eraft._impl import resp
from eraft._impl import row_codec as codec
from eraft.shardkv.types.measuring import MEASURE, MEASURE_AFTER_WRITES, MEASURED_PER_WRITE
from eraft.shardkv.types.value_types import extent_of
from tests.shardkv.group import Group
from tests.shardkv.types.trees import check_trees, make_tiny

LARGE = bytes(5 * limits.MIB)


def test_a_large_collection_is_measured_over_several_turns(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_tiny(monkeypatch)
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 100 * limits.KIB)
    group.execute("RPUSH", "k", LARGE, *range(300), bytes(900), *range(300))
    row_key = codec.data_key(group.rows.data_prefix, b"k")
    digest = group.rows.digest
    assert group.entry([MEASURE, b"k"]) == [resp.OK]
    assert (group.rows.digest, group.rows.large) == (digest, {row_key})
    group.execute("LPOP", "k")
    group.entry([MEASURE, b"k"])
    assert (extent_of(group.rows.head(row_key))[:2], group.rows.large) == ((900, 601), set())
    check_trees(group.dump())


def test_other_keys_are_left_alone(group: Group) -> None:
    group.execute("SET", "string", LARGE)
    group.execute("RPUSH", "small", 1)
    digest = group.rows.digest
    group.entry([MEASURE], *([MEASURE, key] for key in (b"string", b"small", b"none")))
    assert group.rows.digest == digest


def test_a_longer_collection_is_measured_more_seldom(group: Group) -> None:
    unmeasured = group.state_machine.unmeasured
    group.execute("RPUSH", "k", LARGE, *range(10 * MEASURED_PER_WRITE + 100))
    writes = 0
    while not unmeasured.due:
        group.execute("RPOP", "k")
        writes += 1
    assert writes == 1 + MEASURE_AFTER_WRITES + 10
    assert (unmeasured.take(), unmeasured.take()) == ([[MEASURE, b"k"]], [])


def pages_of_scan(group: Group) -> list[list[bytes]]:
    cursor, pages = b"0", []
    while not pages or cursor != b"0":
        cursor, page = group.execute("HSCAN", "h", cursor, "COUNT", 1000)
        pages.append(page)
    return pages


def test_only_the_large_values_of_a_scan_end_its_pages_early(group: Group) -> None:
    group.execute("HSET", "h", *(it for number in range(600) for it in (number, "v")))
    for number in range(4):
        group.execute("HSET", "h", f"large{number}", LARGE)
    assert len(pages_of_scan(group)) == 302  # as older replicas answer
    group.configure()
    assert [page.count(LARGE) for page in pages_of_scan(group)] == [2, 2, 0]
    group.execute("HDEL", "h", *(f"large{number}" for number in range(4)))
    assert [len(page) for page in pages_of_scan(group)] == [1200]
