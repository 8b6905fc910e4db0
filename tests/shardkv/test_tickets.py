"""The tickets of a group: what is served and returned, and that replicas agree on it."""

import pytest

from eraft import features, limits
from eraft._impl import entry_log, reply_codec, resp
from eraft.errors import InvariantViolation
from eraft.raft.kinds import COMMANDS
from eraft.shardkv import batches, transactions
from eraft.shardkv.row_checks import check_row
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.tickets import calls, messages
from eraft.shardkv.tickets.messages import Answer
from eraft.shardkv.tickets.records import State
from eraft.shardkv.tickets.ticket_table import LATE
from tests.hot.parsing import command
from tests.shardkv.group import encode
from tests.shardkv.ticket_front import TAG, Front, words


@pytest.fixture
def front():
    return Front()


LIST, SORTED = (
    ("RPUSH $k a b c d e", "LRANGE $k 0 -1"),
    ("ZADD $k 1 a 2.5 b inf c -0.1 d", "ZRANGE $k 0 -1 WITHSCORES"),
)


@pytest.mark.parametrize(
    ("pop", "value"),
    [
        *((f"{it} $x $k 0", LIST) for it in ("BLPOP", "BRPOP")),
        *((it, LIST) for it in ("BLMOVE $k $x LEFT RIGHT 0", "BRPOPLPUSH $k $x 0", "LPOP $k")),
        *((it, LIST) for it in ("BLMPOP 0 2 $x $k right COUNT 3", "RPOP $k 2", "LMPOP 1 $k LEFT")),
        *((it, SORTED) for it in ("BZPOPMIN $k 0", "BZPOPMAX $k 0", "BZMPOP 0 1 $k MAX COUNT 3")),
        *((it, SORTED) for it in ("ZPOPMIN $k", "ZPOPMAX $k 3", "ZMPOP 1 $k MIN")),
        *((it, ("SADD $k a b c", "SMISMEMBER $k a b c")) for it in ("SPOP $k", "SPOP $k 2")),
    ],
)
def test_a_return_undoes_pops(front, pop, value):
    fill, read = value
    before = front.run(fill, "PEXPIRE $k 5000", read, "PEXPIRETIME $k", "EXISTS $x")[2:]
    front.send(*[pop] * 6)
    assert front.run("EXISTS $k") == [0]
    front.evict(of_all=True)
    assert front.run(read, "PEXPIRETIME $k", "EXISTS $x") == before
    assert not front.tickets


@pytest.mark.parametrize(
    ("write", "value"),
    [
        *((it, LIST) for it in ("LPOP $k", "RPOP $k 5", "LMPOP 2 $x $k RIGHT COUNT 2")),
        *((it, SORTED) for it in ("ZREM $k b", "ZREM $k d x c d a b", "ZPOPMAX $k")),
        ("SPOP $k 3", ("SADD $k a b c", "SMISMEMBER $k a b c")),
    ],
)
def test_a_return_undoes_the_pop_of_a_script(front, write, value):
    fill, read = value
    before = front.run(fill, "PEXPIRE $k 5000", read, "PEXPIRETIME $k")[2:]
    front.take(write)
    assert front.run(read) != before[:1]
    front.send(back=[1])
    assert front.run(read, "PEXPIRETIME $k") == before
    assert not front.tickets


def test_the_first_message_of_a_start_keeps_the_ticket_of_its_script(front):
    front.run("ZADD $k 2.5 a")
    front.take("ZREM $k a")
    assert front.send(leave=[1]) == Answer(0, [1], 0)
    assert front.replies() == {1: [[b"a", 2.5]]}


def test_the_script_of_a_new_start_pops_before_the_elements_of_the_last_one_return(front):
    front.run("RPUSH $k a b c")
    front.send("LPOP $k")
    front.serial = 0
    front.take("LPOP $k", start=2)
    assert (front.replies(), front.run("LRANGE $k 0 -1")) == ({1: b"b"}, [[b"a", b"c"]])


def test_the_script_of_an_earlier_start_pops_nothing(front):
    front.run("RPUSH $k a")
    front.head = front.head._replace(start=2)
    front.send()
    front.take("LPOP $k", start=1)
    assert (front.replies(), front.run("LRANGE $k 0 -1")) == ({}, [[b"a"]])


def test_a_script_pops_however_many_tickets_its_entry_has_filled(front, monkeypatch):
    monkeypatch.setattr(limits, "ENTRY_TICKET_BYTES", 0)
    front.run("RPUSH $k a")
    front.take("LPOP $k")
    assert front.replies() == {1: b"a"}


@pytest.mark.parametrize("change", ["FLUSHALL", "SET $k text", "LREM $x 0 a", "expiry"])
def test_no_element_returns_after(front, change):
    front.run("RPUSH $k a", "PEXPIRE $k 1000")
    front.send("BLMOVE $k $x LEFT LEFT 0" if "LREM" in change else "BLPOP $k 0")
    if change == "expiry":
        front.wall_ms += 1000
    else:
        front.run(change)
    front.send(back=[1])
    assert front.run("TYPE $k") != [b"list"]
    assert not front.state_machine.tickets.returned


@pytest.mark.parametrize(
    ("target", "change"), [("$k", "PING"), ("$x", "LPOP $x"), ("$x", "SET $k text")]
)
def test_an_eviction_keeps_the_reply_to_a_move_that_it_cannot_undo(front, target, change):
    front.run("RPUSH $k a b")
    front.send(f"BLMOVE $k {target} LEFT RIGHT 0")
    front.entry(words(change))
    before = front.run("DUMP $k", "DUMP $x")
    for _ in range(2):
        front.evict(of_all=True)
    assert front.send(leave=[1]) == Answer(messages.RETURN, [1], messages.RETURN)
    front.entry(messages.eviction(front.head, messages.Extent.ALL))
    assert (front.tickets, front.run("DUMP $k", "DUMP $x")) == ({}, before)


def test_a_member_that_was_added_again_keeps_its_score(front):
    front.run("ZADD $k 1 a")
    front.send("BZPOPMIN $k 0")
    front.run("ZADD $k 9 a")
    front.send(back=[1])
    assert front.run("ZSCORE $k a") == [9]


def test_a_returned_element_fills_the_next_ticket(front):
    front.send("BLPOP $k 0", "BLPOP $k 0")
    front.run("RPUSH $k a")
    front.send(back=[1])
    assert front.replies() == {2: [b"k", b"a"]}


def test_the_oldest_ticket_is_served_first_whatever_the_order_of_the_writes(front):
    front.send("BLPOP $b 0", "BLPOP $a $b 0", "BLMOVE $c $a LEFT LEFT 0", "BLPOP $a 0")
    writes = b"".join(command(*words(f"RPUSH ${it} {it}")) for it in "cab")
    front.entry(transactions.command(transactions.EXEC, TAG, writes, None))
    assert front.replies() == {1: [b"b", b"b"], 2: [b"a", b"a"], 3: b"c", 4: [b"a", b"c"]}


@pytest.mark.parametrize("fast", [False, True])
def test_tickets_are_served_between_the_commands_of_a_batch_but_not_of_a_transaction(front, fast):
    front.send("BLPOP $k 0", "BLPOP $k 0")
    push, pop = command(*words("RPUSH $k a")), command(*words("LPOP $k"))
    both = command(*transactions.command(transactions.EXEC, TAG, push + pop, None))
    front.entry([batches.BATCH, TAG, batches.ID.pack(1, 1, 1), b"", b""])
    batch = [batches.BATCH, TAG, batches.ID.pack(1, 1, 2), b"", push + pop + both + push]
    if fast:
        log, got, machine = entry_log.EntryLog(), [], front.state_machine
        log.append(1, COMMANDS, encode(front.wall_ms, batch))
        index = front.index + 1
        if machine.execute_fast_path(index, log.slice(1, 1, 1 << 20)[0], got, 1 << 20)[0] == index:
            if not front.rows.partial:
                machine.begin(index, encode(front.wall_ms, batch))
            assert machine.execute(got, 1 << 20)
    else:
        got = front.entry(batch)
    assert reply_codec.decode(got[0]) == [1, None, [1, b"a"], 1]
    assert front.replies() == {1: [b"k", b"a"], 2: [b"k", b"a"]}


def test_a_message_takes_effect_once_and_leave_spares_a_filled_ticket(front):
    front.run("RPUSH $k a b")
    first = front.message("BLPOP $k 0", "BLPOP $x 0", leave=[1, 2])
    assert front.entry(first, first) == [Answer(0, [1], 0)] * 2
    assert front.entry(front.message(done=[1]), first) == [Answer(0, [], 0), LATE]
    assert (front.tickets, front.run("LLEN $k")) == ({}, [1])


def test_an_eviction_has_no_effect_behind_a_later_message(front):
    front.send("BLPOP $k 0")
    late = messages.eviction(front.head, messages.Extent.ALL)
    assert front.entry(front.message(), late, front.message())[2] == Answer(0, [], 0)
    assert front.tickets


def test_the_first_eviction_spares_filled_tickets(front):
    front.run("RPUSH $k a")
    front.send("BLPOP $k 0", "BLPOP $k 0")
    front.evict(of_all=False)
    assert front.send(leave=[1, 2]) == Answer(1, [1], 1)


@pytest.mark.parametrize("lost", [{"number": 5}, {"evictions": 3}, {"start": 2, "number": 0}])
def test_all_tickets_go_back_if_the_front_has_restarted_or_knows_more_than_the_log(front, lost):
    front.run("RPUSH $k a")
    front.send("BLPOP $k 0", "BLPOP $k 0")
    front.head = front.head._replace(**lost)
    assert front.send().evictions == front.head.evictions + messages.RETURN * ("start" not in lost)
    assert (front.tickets, front.run("LLEN $k")) == ({}, [1])


def test_an_entry_fills_only_so_much(front, monkeypatch):
    monkeypatch.setattr(limits, "ENTRY_TICKET_BYTES", 100)
    front.send(*["BLPOP $k 0"] * 3)
    front.run("RPUSH $k " + f"{'a' * 60} " * 3)
    assert [it.state for it in front.tickets.values()] == [State.FILLED, State.FILLED, State.AGAIN]
    assert front.run("LLEN $k") == [1]


def test_a_group_waits_for_only_so_many_keys(front, monkeypatch):
    monkeypatch.setattr(limits, "WAITED_KEYS", 2)
    front.run("RPUSH $c a")
    front.send("BLPOP $a $b 0", "BLPOP $a 0", "BLPOP $c 0")
    assert type(front.replies()[2]) is resp.ReplyError
    assert front.replies()[3] == [b"c", b"a"]
    front.send(back=[1])
    front.send(f"BLPOP ${'k' * 3 * calls.BYTES_PER_KEY} 0")
    assert type(front.replies()[4]) is resp.ReplyError


def test_many_tickets_take_several_turns_in_which_the_rows_are_torn(front):
    front.send(*["BLPOP $k 0"] * 2000)
    machine, got = front.state_machine, []
    machine.begin(front.index + 1, encode(front.wall_ms, words("RPUSH $k" + " a" * 2000)))
    assert not machine.execute(got, limits.APPLY_WORK_BYTES)
    assert front.rows.torn
    while not machine.execute(got, limits.APPLY_WORK_BYTES):
        pass
    assert (got, len(front.replies())) == ([2000], 2000)


def test_no_entry_begins_while_a_command_is_under_way(front):
    front.send(*["BLPOP $k 0"] * 2000)
    machine = front.state_machine
    machine.begin(front.index + 1, encode(front.wall_ms, words("RPUSH $k" + " a" * 2000)))
    assert not machine.execute(None, limits.APPLY_WORK_BYTES)
    with pytest.raises(InvariantViolation, match="begins within entry"):
        machine.begin(front.index + 2, encode(front.wall_ms))


def test_a_replica_that_has_restarted_makes_the_same_rows():
    fronts = Front(), Front()
    for front in fronts:
        front.run("RPUSH $f a b")
        front.send("BLPOP $k 0", "BLPOP $k 0", "BLPOP $f 0", "BRPOP $k 0", "BLPOP $f 0")
        front.send("BLPOP $x $k 0", leave=[1], done=[3])
        front.send("BLPOP $k 0")  # the newest ticket, in the lowest slot
    fronts[1].state_machine = ShardStateMachine(fronts[1].rows)
    for front in fronts:
        front.send("BLPOP $k 0", "BLPOP $k 0", "BLPOP $k 0")
        front.run("RPUSH $k 1 2 3 4")
        front.send(back=[5, 2])
    assert fronts[0].dump() == fronts[1].dump()
    assert fronts[0].rows.digest == fronts[1].rows.digest
    for key, row in fronts[0].dump().items():
        check_row(key, row)


def test_a_group_without_readers_is_no_longer_checked_while_another_one_waits(front):
    front.run(*(f"XGROUP CREATE $s {it} 0 MKSTREAM" for it in "gh"))
    front.send(*(f"XREADGROUP GROUP {it} c BLOCK 0 STREAMS $s >" for it in "gh"))
    front.send(leave=[1])
    lines = front.state_machine.tickets.index.ending.values()
    assert [[it.serial for it in line] for line in lines] == [[2]]


def test_a_member_returns_even_if_ordering_its_ties_exceeds_the_memory_budget():
    front = Front(protocol=features.ORDERED_TIES - 1)
    for number in range(20):
        front.run(f"ZADD $k 1 {'x' * 100_000}{number}")
    front.configure(limits.MIB)
    front.send("BZPOPMIN $k 0")
    front.send(back=[1])
    assert front.run("ZCARD $k") == [20]
