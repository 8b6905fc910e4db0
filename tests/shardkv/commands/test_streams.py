"""What the comparison of streams with Redis cannot see: clocks, `~`, limits and the stored rows."""

import random
from typing import Any

import pytest

from eraft import limits
from eraft._impl import apply, resp, row_codec, tree
from eraft._pure.kv import apply as pure
from eraft.shardkv import waits
from eraft.shardkv.commands.stream_reads import with_last_ids
from eraft.shardkv.errors import REPLY_TOO_LARGE, is_limit_error
from eraft.shardkv.types.keyspace import View
from eraft.storage import rows as layout
from tests.shardkv.group import START_MS, Group, encode
from tests.shardkv.types.trees import check_trees, make_tiny

MAX = 2**64 - 1


def run(group: Group, *lines: str) -> Any:
    """Execute commands; return the reply of the last one."""
    return [group.execute(*line.split()) for line in lines][-1]


def fill(group: Group, count: int, value: bytes = b"v", key: bytes = b"s") -> None:
    """Add the entries 1-0, 2-0 and so on, and the group `g`."""
    group.entry(*([b"XADD", key, b"%d" % (it + 1), b"f", value] for it in range(count)))
    assert group.execute("XGROUP", "CREATE", key, "g", 0) == resp.OK


def ids(entries: Any) -> list[int]:
    return [int(entry[0].removesuffix(b"-0")) for entry in entries]


def data_rows(group: Group) -> dict[bytes, bytes]:
    return {key: row for key, row in group.dump().items() if key[0] in (layout.DATA, layout.PAGE)}


def test_a_stream_is_stored_as_its_module_says(group: Group) -> None:
    run(group, "XADD s 1-2 f v", "XADD s 3-4 f v", "XDEL s 3-4", "XGROUP CREATE s gr 0")
    run(group, "XREADGROUP GROUP gr con STREAMS s >")
    (row,) = data_rows(group).values()
    _, state, page = tree.decode_root(row_codec.decode_row(row)[2])

    def u64(*numbers: int) -> bytes:
        return b"".join(it.to_bytes(8, "big", signed=True) for it in numbers)

    assert state == u64(3, 4, 3, 4, 2)
    assert [item[:2] for item in tree.decode_page(page)[1]] == [
        (b"c\2grcon", u64(START_MS)),
        (b"ggr", u64(1, 2, -1)),
        (b"o\2gr\3con" + u64(1, 2), b""),
        (b"p\2gr" + u64(1, 2), u64(START_MS, 1) + b"con"),
        (b"x" + u64(1, 2), b"*2\r\n$1\r\nf\r\n$1\r\nv\r\n"),
    ]


# Clocks


def test_new_ids_follow_the_clock_and_never_fall(group: Group) -> None:
    def add_at(wall_ms: int) -> bytes:
        group.wall_ms = wall_ms
        return bytes(run(group, "XADD s * f v"))

    added = [add_at(START_MS + it) for it in (0, 0, 5, -9)]
    assert added == [b"%d-%d" % (START_MS + it, n) for it, n in ((0, 0), (0, 1), (5, 0), (5, 1))]
    run(group, f"XADD s {2 * START_MS}-{MAX} f v")
    assert run(group, f"XADD s {2 * START_MS}-* f v").endswith(b"than the target stream top item")
    assert add_at(START_MS) == b"%d-0" % (2 * START_MS + 1)


def test_idle_times_count_from_the_last_delivery(group: Group) -> None:
    fill(group, 2)
    run(group, "XREADGROUP GROUP g a STREAMS s >")
    group.wall_ms += 100
    assert run(group, "XPENDING s g IDLE 100 - + 1") == [[b"1-0", b"a", 100, 1]]
    assert run(group, "XPENDING s g IDLE 101 - + 1") == []
    assert run(group, "XINFO CONSUMERS s g")[0][b"idle"] == 100
    assert run(group, "XCLAIM s g b 101 1") == []
    assert run(group, "XCLAIM s g b 100 1 IDLE 30 JUSTID") == [b"1-0"]
    assert run(group, "XAUTOCLAIM s g c 31 0 JUSTID") == [b"0-0", [b"2-0"], []]
    group.wall_ms += 7
    assert run(group, "XPENDING s g - + 9") == [[b"1-0", b"b", 37, 1], [b"2-0", b"c", 7, 1]]
    run(group, "XREADGROUP GROUP g b STREAMS s 0")
    assert run(group, "XPENDING s g - + 1") == [[b"1-0", b"b", 0, 2]]
    assert [it[b"idle"] for it in run(group, "XINFO CONSUMERS s g")] == [107, 0, 7]


def test_a_consumer_that_gets_nothing_changes_no_row(group: Group) -> None:
    run(group, "XGROUP CREATE s g $ MKSTREAM", "XGROUP CREATECONSUMER s g c")
    before = data_rows(group)
    group.wall_ms += 100
    assert run(group, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >") is resp.NO_ARRAY
    assert run(group, "XREADGROUP GROUP g c STREAMS s 0") == [(b"s", [])]
    assert run(group, "XAUTOCLAIM s g c 0 0") == [b"0-0", [], []]
    assert data_rows(group) == before


# Trimming


@pytest.mark.parametrize(
    ("options", "removed"),
    [
        ("MAXLEN ~ 151", 0),
        ("MAXLEN ~ 150", 100),
        ("MAXLEN ~ 1", 200),
        ("MAXLEN ~ 0", 250),
        ("MINID ~ 100", 0),
        ("MINID ~ 101", 100),
        ("MAXLEN ~ 1 LIMIT 30", 30),
        ("MAXLEN ~ 1 LIMIT 0", 200),
    ],
)
def test_an_approximate_trim_removes_hundreds_or_all(
    group: Group, options: str, removed: int
) -> None:
    fill(group, 250)
    assert run(group, f"XTRIM s {options}") == removed
    assert ids(run(group, "XRANGE s - +")) == list(range(removed + 1, 251))


def test_an_approximate_trim_ends_with_a_block(group: Group) -> None:
    fill(group, 250)
    assert run(group, "XTRIM s MAXLEN 220", "XTRIM s MAXLEN ~ 121") == 0
    assert run(group, "XTRIM s MAXLEN ~ 110") == 70


@pytest.mark.slow
def test_compiled_xadd_makes_the_rows_of_the_function(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "STREAM_ENTRY_BYTES", 1000)

    def outcome() -> tuple[list[bytes], int]:
        rng, group, replies = random.Random(1), Group(), []
        run(group, "XGROUP CREATE 0 g $ MKSTREAM")
        for _ in range(600):
            group.wall_ms += rng.randrange(2)
            key, value = rng.choice((0, 20)), "v" * rng.choice((1, 1, 1, 700, 1000))
            replies.append(bytes(run(group, f"XADD {key} MAXLEN ~ {key} * f {value}")))
        assert run(group, "XLEN 0") < limits.TRIM_SLACK
        return replies, group.rows.digest

    found = outcome()
    monkeypatch.setattr(apply, "apply_fast_path", pure.apply_fast_path)
    assert found == outcome()


# Limits


def test_long_names_are_refused_and_never_found(group: Group) -> None:
    fill(group, 1)
    before = data_rows(group)
    for name in ("n" * (limits.CONSUMER_NAME_BYTES + 1), "n" * 70_000):
        assert is_limit_error(run(group, f"XGROUP CREATE s {name} 0"))
        assert is_limit_error(run(group, f"XGROUP CREATECONSUMER s g {name}"))
        assert is_limit_error(run(group, f"XREADGROUP GROUP g {name} NOACK STREAMS s >"))
        assert is_limit_error(run(group, f"XCLAIM s g {name} 0 1 FORCE"))
        assert run(group, f"XPENDING s {name}").startswith(b"NOGROUP")
        assert run(group, f"XPENDING s g - + 1 {name}") == []
        assert run(group, f"XGROUP DELCONSUMER s g {name}") == 0
    assert data_rows(group) == before


@pytest.mark.slow
def test_the_largest_entry_can_be_delivered_and_a_larger_one_is_refused(group: Group) -> None:
    half = bytes(limits.STREAM_ENTRY_BYTES // 2)
    assert is_limit_error(group.execute("XADD", "s", "*", half, half))
    assert run(group, "EXISTS s") == 0
    fields = [half, half[28:]]
    assert len(resp.encode([fields], 0, 1, 2)) == limits.STREAM_ENTRY_BYTES
    assert group.execute("XADD", "s", 1, *fields) == b"1-0"
    reply = run(group, "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >")
    assert reply == [(b"s", [[b"1-0", fields]])]


def test_an_entry_has_no_more_fields_than_a_restore_takes(group: Group) -> None:
    fields = [b"f", b"v"] * limits.STREAM_ENTRY_FIELDS
    assert is_limit_error(group.execute("XADD", "s", "*", b"one", b"more", *fields))
    assert group.execute("XADD", "s", 1, *fields) == b"1-0"


def test_readers_get_the_entries_that_fit_the_reply(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 2500)
    for key in (b"s", b"{s}t"):
        fill(group, 3, bytes(1000), key)

    def read(line: str) -> dict[bytes, list[int]]:
        return {key: ids(entries) for key, entries in run(group, line)}

    assert read("XREAD STREAMS s {s}t 0 0") == {b"s": [1, 2]}
    assert read("XREADGROUP GROUP g c STREAMS s {s}t > >") == {b"s": [1, 2]}
    assert read("XREADGROUP GROUP g c STREAMS s {s}t > >") == {b"s": [3], b"{s}t": [1]}
    assert read("XREADGROUP GROUP g c STREAMS s {s}t 0 0") == {b"s": [1, 2]}
    assert [it[3] for it in run(group, "XPENDING s g - + 9")] == [2, 2, 1]
    assert run(group, "XRANGE s - +") is REPLY_TOO_LARGE
    assert run(group, "XCLAIM s g d 0 1 2 3") is REPLY_TOO_LARGE
    assert run(group, "XPENDING s g")[3] == [[b"c", b"3"]]
    cursor, claimed, _ = run(group, "XAUTOCLAIM s g d 0 0")
    assert (cursor, ids(claimed)) == (b"3-0", [1, 2])


def test_counters_overflow_without_harm(group: Group) -> None:
    maximum = 2**63 - 1
    fill(group, 1)
    run(group, f"XSETID s 1 ENTRIESADDED {maximum}", f"XGROUP SETID s g 1 ENTRIESREAD {maximum}")
    run(group, "XADD s 2 f v", "XREADGROUP GROUP g c STREAMS s >")
    run(group, f"XCLAIM s g c 0 2 RETRYCOUNT {maximum}", "XCLAIM s g c 0 2")
    assert run(group, "XPENDING s g - + 1")[0][3] == -maximum - 1
    assert run(group, "XINFO GROUPS s")[0][b"lag"] == 0


# Many entries


def test_commands_on_many_entries_take_several_turns(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_tiny(monkeypatch)
    fill(group, 100)
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 20 * limits.ELEMENT_WORK_BYTES)

    def in_turns(line: str) -> Any:
        machine, turns = group.state_machine, 1
        replies: list[Any] = []
        group.index += 1
        machine.begin(group.index, encode(group.wall_ms, line.encode().split()))
        while not machine.execute(replies, limits.APPLY_WORK_BYTES):
            turns += 1
        assert turns > 3
        check_trees(group.dump())
        return replies[0]

    everything = list(range(1, 101))
    assert ids(in_turns("XREADGROUP GROUP g a STREAMS s >")[0][1]) == everything
    assert ids(in_turns("XREADGROUP GROUP g a STREAMS s 0")[0][1]) == everything
    assert ids(in_turns("XAUTOCLAIM s g b 0 0 COUNT 60")[1]) == everything[:60]
    assert in_turns("XGROUP|DELCONSUMER DELCONSUMER s g a") == 40
    assert run(group, "XPENDING s g") == [60, b"1-0", b"60-0", [[b"b", b"60"]]]
    assert {it[3] for it in run(group, "XPENDING s g - + 99")} == {3}


@pytest.mark.slow
@pytest.mark.parametrize("line", ["XTRIM s MAXLEN 1", "XGROUP DESTROY s g", "XPENDING s g"])
def test_the_work_of_these_does_not_grow_with_the_entries(line: str) -> None:
    def work_bytes(count: int) -> int:
        group = Group()
        fill(group, count)
        run(group, "XREADGROUP GROUP g c STREAMS s >")
        before = group.rows.work_bytes
        run(group, line)
        return group.rows.work_bytes - before

    assert work_bytes(3000) < 2 * work_bytes(300)


# Waiting


def test_a_waiting_reader_learns_its_ids_and_what_is_ready(group: Group) -> None:
    fill(group, 3)
    run(group, "XREADGROUP GROUP g c COUNT 1 STREAMS s >")
    view = View(group.rows, START_MS, START_MS)
    args = with_last_ids(view, b"XREAD BLOCK 50 STREAMS s s {s}t $ 1 $".split())
    assert args == b"XREAD BLOCK 50 STREAMS s s {s}t 3-0 1 0-0".split()

    def holding(args):
        conditions = waits.BLOCKING_COMMANDS[args[0]](args).row_conditions(view.prefix)
        return (waits.holds(group.rows, START_MS, *it) for it in conditions)

    assert list(holding(args)) == [False, True, False]
    in_groups = holding(b"XREADGROUP GROUP g c BLOCK 0 STREAMS s {s}t > >".split())
    assert next(in_groups)
    with pytest.raises(waits.GroupGone):
        next(in_groups)


def test_claimed_and_new_entries_share_the_count(group: Group) -> None:
    group.configure()
    fill(group, 9)
    run(group, "XREADGROUP GROUP g a COUNT 2 STREAMS s >")
    ((_, entries),) = run(group, "XREADGROUP GROUP g b COUNT 3 CLAIM 0 STREAMS s >")
    assert ids(entries) == [1, 2, 3]
    ((_, entries),) = run(group, "XREADGROUP GROUP g c COUNT 2 CLAIM 0 STREAMS s >")
    assert ids(entries) == [1, 2]


@pytest.mark.parametrize(
    "command",
    ["XDELEX s ACKED IDS 2 1 2", "XACKDEL s g ACKED IDS 2 1 2", "XTRIM s MAXLEN 0 ACKED"],
)
def test_acked_keeps_what_the_slowest_group_has_not_read(group: Group, command: str) -> None:
    group.configure()
    fill(group, 2)
    run(group, "XGROUP CREATE s slow 1", "XREADGROUP GROUP g a STREAMS s >")
    if not command.startswith("XACKDEL"):
        run(group, "XACK s g 1 2")
    assert ids(run(group, command, "XRANGE s - +")) == [2]
