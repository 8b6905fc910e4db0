"""The rules of streams that Redis has changed since 7.0. A real 7.4 confirms each expectation."""

import random
from collections.abc import Callable
from io import BytesIO
from typing import Any

import pytest

from eraft import features, limits
from eraft._core.kv import apply as compiled
from eraft._impl import apply, resp
from eraft._pure.kv import apply as pure
from eraft.shardkv import entry_executor
from eraft.shardkv.types.stream_groups import ConsumerGroup
from tests.shardkv.commands import recorded_streams
from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import Group

Run = Callable[..., Any]
FIVE = [*(f"XADD s {it} f v" for it in range(1, 6)), "XGROUP CREATE s g 0"]
READ = "XREADGROUP GROUP g c {} STREAMS s >"


def runner(server: Group | Connection) -> Run:
    """Return a function that executes commands, and returns the reply of the last one."""
    return lambda *lines: [server.execute(*it.encode().split()) for it in lines][-1]


def configured(protocol: int = features.STREAMS_7_4) -> Group:
    group = Group(wall_ms=2_000_000_000_000)
    group.configure(protocol=protocol)
    return group


@pytest.fixture(params=["eraft", pytest.param("7.4", marks=pytest.mark.slow)])
def run(request: pytest.FixtureRequest, servers: Callable[[str], Connection]) -> Run:
    if request.param == "eraft":
        return runner(configured())
    servers("7.4").execute(b"FLUSHALL")
    return runner(servers("7.4"))


def fields(reply: Any, *names: bytes) -> list[tuple[Any, ...]]:
    """Return some fields of each map in a reply."""
    maps = (it if type(it) is dict else dict(zip(it[::2], it[1::2], strict=True)) for it in reply)
    return [tuple(it[name] for name in names) for it in maps]


def position(run: Run) -> tuple[Any, ...]:
    return fields(run("XINFO GROUPS s"), b"entries-read", b"lag")[0]


@pytest.mark.parametrize(
    ("removal", "before", "after"),
    [
        ("XDEL s 3", (2, None), (5, 0)),
        ("XTRIM s MAXLEN 1", (2, 1), (5, 0)),
        ("XTRIM s MAXLEN 0", (2, 0), (2, 0)),
    ],
)
def test_entries_that_are_removed_unread_leave_no_lag(
    run: Run, removal: str, before: tuple[Any, ...], after: tuple[Any, ...]
) -> None:
    run(*FIVE, READ.format("COUNT 2"), removal)
    assert position(run) == before
    run(READ.format(""))
    assert position(run) == after


def test_a_consumer_exists_before_it_gets_an_entry(run: Run) -> None:
    run("XGROUP CREATE s g $ MKSTREAM", READ.format(""), "XCLAIM s g d 0 1", "XAUTOCLAIM s g e 0 0")
    run("XADD s 1 f v", READ.format("NOACK"))
    found = fields(run("XINFO CONSUMERS s g"), b"name", b"inactive")
    assert found == [(b"c", -1), (b"d", -1), (b"e", -1)]


def test_the_last_id_stays_above_a_deleted_one(run: Run) -> None:
    assert run(*FIVE, "XDEL s 5", "XSETID s 4").endswith(b"than current max_deleted_entry_id")


def test_the_old_rules_hold_until_the_upgrade_is_finished() -> None:
    run = runner(configured(features.STREAMS_7_4 - 1))
    run(*FIVE, READ.format("COUNT 2"), "XTRIM s MAXLEN 1", READ.format(""))
    assert position(run) == (3, 2)
    run("XREADGROUP GROUP g d STREAMS s >", "XAUTOCLAIM s g e 9 0")
    assert fields(run("XINFO CONSUMERS s g"), b"name") == [(b"c",)]
    assert run("XDEL s 5", "XSETID s 4") == resp.OK


def test_a_consumer_that_polls_is_not_idle_and_changes_few_rows() -> None:
    run = runner(group := configured())
    run(*FIVE, READ.format(""))
    group.wall_ms += limits.CONSUMER_SEEN_MS - 1
    digest = group.rows.digest
    run(READ.format(""))
    assert group.rows.digest == digest
    group.wall_ms += 1
    found = fields(run(READ.format(""), "XINFO CONSUMERS s g"), b"idle", b"inactive")
    assert found == [(0, limits.CONSUMER_SEEN_MS)]


@pytest.mark.parametrize(
    ("command", "is_change"),
    [
        (READ.format(""), False),
        ("XREADGROUP GROUP g new STREAMS s >", False),
        ("XREADGROUP GROUP g new STREAMS s s 0 >", True),
        ("XAUTOCLAIM s g c 1000000 0", False),
        ("XCLAIM s g c 1000000 1", False),
        ("XCLAIM s g c 1000000 1 LASTID 9", True),
        ("XREADGROUP GROUP g c STREAMS s 0", True),
    ],
)
def test_a_consumer_that_gets_nothing_changes_no_watched_stream(command, is_change) -> None:
    run = runner(group := configured())
    run(*FIVE, READ.format(""))
    watched = run("WATCH s")
    group.wall_ms += limits.CONSUMER_SEEN_MS
    assert min(fields(run(command, "XINFO CONSUMERS s g"), b"idle")) == (0,)
    assert (run("WATCH s") != watched) == is_change


@pytest.mark.slow
def test_random_commands_get_the_recorded_replies() -> None:
    group = configured()
    for args, expected in zip(
        recorded_streams.commands(), recorded_streams.recorded(), strict=True
    ):
        reply = Frame.read(BytesIO(resp.encode([group.execute(*args)], 0, 1, 2)))
        assert recorded_streams.checksum(args, reply) == expected, (args, reply)


@pytest.mark.slow
def test_the_recorded_replies_are_those_of_redis(servers: Callable[[str], Connection]) -> None:
    assert recorded_streams.checksums_of(servers("7.4")) == recorded_streams.recorded()


# The compiled handler


@pytest.mark.slow
def test_the_compiled_handler_counts_and_notes_as_the_function_does(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def digests(implementation: Any) -> list[int]:
        monkeypatch.setattr(apply, "apply_fast_path", implementation.apply_fast_path)
        rng, group, found = random.Random(1), configured(), []
        run = runner(group)
        run("XGROUP CREATE s g 0 MKSTREAM")
        for number in range(1, 1500):
            group.wall_ms += rng.choice((0, 1, limits.CONSUMER_SEEN_MS - 1))
            read = f"XREADGROUP GROUP g c{rng.randrange(30)} COUNT {rng.randint(1, 3)} STREAMS s >"
            deletion = f"XDEL s {max(number - rng.randrange(8), 0)}"
            trim = f"XTRIM s MAXLEN {rng.randrange(4)}"
            run(rng.choice([*[f"XADD s {number} f v"] * 4, read, read, read, deletion, trim]))
            found.append(group.rows.digest)
        return found

    assert digests(compiled) == digests(pure)


def test_workers_that_poll_or_delete_their_jobs_need_no_declared_function(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    run = runner(group := configured())
    run(*FIVE, READ.format("COUNT 2"), "XDEL s 2")
    monkeypatch.setattr(entry_executor, "_KEYED", {})
    monkeypatch.delattr(ConsumerGroup, "find")
    replies = group.entry(*[READ.format("COUNT 1").encode().split()] * 4)
    assert [it is resp.NO_ARRAY for it in replies] == [False, False, False, True]
