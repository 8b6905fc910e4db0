"""The version of a watched key means something only between entries, and in one epoch."""

import pytest

from eraft._impl import IMPL, relayed, reply_codec, resp
from eraft._shared import pending_replies
from eraft.shardkv import transactions
from eraft.shardkv.command_table.fast_commands import all_commands
from eraft.shardkv.ownership import Run, State
from eraft.shardkv.types.keyspace import EntryUnfinished
from eraft.shardkv.watching import Watched
from eraft.types import BUCKETS
from tests.hot.parsing import command
from tests.shardkv.group import Group


def owner(epoch: int) -> Group:
    """Return a group that has all buckets since `epoch`. Its key `k` always has version 2."""
    group = Group()
    group.state_machine.ownership.set(Run(0, BUCKETS - 1, State.OWNED, epoch))
    group.execute("SET", "k", epoch)
    return group


def watch(group: Group) -> Watched:
    return group.state_machine.read([b"WATCH", b"k"], 0, 0, pending_replies.Counts())


def executes(group: Group, watched: Watched) -> bool:
    transaction = transactions.command(b"_EXEC", b"k", command(b"SET", b"k", b"v"), watched)
    return group.entry(transaction) == [[resp.OK]]


def test_watch_waits_for_the_rest_of_an_entry() -> None:
    group = owner(1)
    group.rows.partial = True
    with pytest.raises(EntryUnfinished):
        watch(group)


def test_the_same_version_in_another_epoch_counts_as_changed() -> None:
    source, target = owner(1), owner(2)
    watched = watch(source)
    assert watched.versions == watch(target).versions
    assert not executes(target, watched)
    assert executes(source, watched)


def test_a_transaction_is_not_aborted_by_its_own_write_when_python_takes_it_over() -> None:
    group = owner(1)
    # Only Python makes the error of the second command.
    commands = command(b"SET", b"k", b"x") + command(b"INCR", b"k") + command(b"SET", b"k", b"y")
    [replies] = group.entry(transactions.command(b"_EXEC", b"k", commands, watch(group)))
    assert [type(it) for it in replies] == [resp.Simple, resp.ReplyError, resp.Simple]


@pytest.mark.parametrize("change", ["SET k 1", "DEL k", "PEXPIRE k 9000"])
def test_a_change_in_the_same_entry_aborts_a_transaction(change: str) -> None:
    group = owner(1)
    transaction = transactions.command(b"_EXEC", b"k", command(b"SET", b"k", b"v"), watch(group))
    assert group.entry(change.encode().split(), transaction)[1] is resp.NO_ARRAY


def test_a_key_that_has_expired_counts_as_changed() -> None:
    group = owner(1)
    group.execute("PEXPIRE", "k", 10)
    watched = watch(group)
    group.wall_ms += 11
    assert not executes(group, watched)


@pytest.mark.parametrize("lines", ["", "SET k 1", "HSET k f 1", "SET k 1 PX 1", "SET k 1 PX 9999"])
@pytest.mark.parametrize("is_partial", [False, True])
def test_the_scanner_answers_watch_as_python_does_or_not_at_all(lines, is_partial) -> None:
    group = owner(3)
    group.execute("DEL", "k")
    if lines:
        group.execute(*lines.split())
    machine, now_ms, parts = group.state_machine, group.wall_ms + 5, []
    group.rows.partial = is_partial
    scanner = relayed.Scanner(all_commands(), b"", command(b"WATCH", b"k"))
    counts, epoch_of = pending_replies.Counts(), machine.ownership.epoch_of
    scanner.answer_reads(group.rows, machine.clock_ms, now_ms, parts, counts, 9999, epoch_of)
    is_noted = bool(group.rows.key_index.absent)
    if is_partial or lines.endswith("PX 1") or IMPL == "python":
        assert not parts
    else:
        assert Watched.decode(reply_codec.decode(parts[0])) == watch(group)
        assert is_noted == (not lines)


def test_a_second_watch_does_not_hide_a_move_since_the_first() -> None:
    source, target = owner(1), owner(2)
    watched = watch(source)
    watched.add(watch(target))
    assert not executes(target, watched)
    assert executes(target, watch(target))


@pytest.mark.parametrize("was_set", [False, True])
def test_a_flush_changes_an_absent_key_only_if_that_was_set_meanwhile(was_set: bool) -> None:
    group = Group()
    watched = watch(group)
    group.execute("SET", "k" if was_set else "other", 1)
    group.rows.write()
    group.execute("FLUSHALL")
    assert executes(group, watched) != was_set
