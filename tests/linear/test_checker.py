"""The checker of histories against brute force, and on histories whose verdict is known."""

from collections.abc import Iterator
from math import inf
from random import Random
from time import perf_counter

import pytest

from tests.linear import checker
from tests.linear.checker import (
    BLIND,
    NOTHING,
    Operation,
    State,
    Undecided,
    execute,
    explain,
    explain_all,
)


def operations(*rows: tuple[str, bytes, float, float, object]) -> list[Operation]:
    return [Operation(*row) for row in rows]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("linearizable", "history"),
    [
        (True, operations(("SET", b"a", 0, 1, "OK"), ("GET", b"", 2, 3, b"a"))),
        (False, operations(("SET", b"a", 0, 1, "OK"), ("GET", b"", 2, 3, None))),
        (True, operations(("SET", b"a", 0, 3, "OK"), ("GET", b"", 1, 2, None))),
        (True, operations(("SET", b"a", 0, inf, None), ("GET", b"", 5, 6, b"a"))),
        (
            False,
            operations(
                ("SET", b"a", 0, inf, None), ("GET", b"", 5, 6, b"a"), ("GET", b"", 7, 8, None)
            ),
        ),
        (True, operations(("INCR", b"", 0, inf, None), ("INCR", b"", 5, 6, 1))),
        (True, operations(("INCR", b"", 0, inf, None), ("INCR", b"", 5, 6, 2))),
        (False, operations(("INCR", b"", 0, 1, 1), ("INCR", b"", 2, 3, 1))),
        (False, operations(("APPEND", b"ab", 0, 1, 2), ("GET", b"", 2, 3, b"abab"))),
        # The value was never read, but there was something to delete.
        (True, operations(("SET", b"a", 0, inf, None), ("DEL", b"", 2, 3, 1))),
        (False, operations(("GET", b"", 0, 1, b"never written"))),
        (
            True,
            operations(("SET", b"a", 0, 1, "OK"), ("DEL", b"", 2, 3, 1), ("GET", b"", 4, 5, None)),
        ),
        (False, operations(("SET", b"a", 0, 1, "OK"), ("DEL", b"", 2, 3, 0))),
        (True, operations(("SET", b"a", 0, 1, "OK"), ("GETSET", b"b", 2, 3, b"a"))),
    ],
)
def test_it_knows(linearizable: bool, history: list[Operation]) -> None:
    assert (explain(history) == "") is linearizable


@pytest.mark.parametrize(
    ("linearizable", "reads"),
    [
        (True, [(2, 3, b"a"), (11, 12, b"a"), (13, 14, None), (30, 31, None)]),
        (False, [(2, 3, None)]),  # too early
        (False, [(16, 17, b"a")]),  # too late
        (False, [(11, 12, None), (13, 14, b"a")]),  # back again
    ],
)
def test_a_key_is_gone_in_time_and_for_good(
    linearizable: bool, reads: list[tuple[float, float, object]]
) -> None:
    history = operations(*(("GET", b"", *read) for read in reads))
    history.append(Operation("SETPX", b"a", 0, 1, lapses=(10, 15)))
    assert (explain(history) == "") is linearizable


@pytest.mark.parametrize(
    ("linearizable", "length", "end"),
    [(True, 4, b"bc"), (True, 5, b"bc"), (False, 3, b"bc"), (False, 4, b"b")],
)
def test_any_declared_command_is_its_own_model(linearizable: bool, length: int, end: bytes) -> None:
    rows = [
        (b"SETRANGE k 2 ab", 0, 1, 4),
        (b"APPEND k c", 2, 5, 5),
        (b"STRLEN k", 3, 4, length),
        (b"GETRANGE k 3 -1", 6, 7, end),
    ]
    history = [Operation("ANY", b"", *row, args=tuple(line.split())) for line, *row in rows]
    assert (explain(history) == "") is linearizable


@pytest.mark.parametrize(
    ("linearizable", "seen"),
    [(True, [None, None]), (True, [b"1", b"2"]), (False, [b"1", None]), (False, [b"2", b"1"])],
)
def test_a_transaction_on_several_keys_is_seen_whole(
    linearizable: bool, seen: list[bytes | None]
) -> None:
    parts = (b"SET", b"{k}a", b"1"), (b"COPY", b"{k}a", b"{k}b"), (b"INCR", b"{k}b")
    history = [
        Operation("ANY", b"", 0, 3, [b"OK", 1, 2], parts=parts),
        Operation("ANY", b"", 1, 2, seen, args=(b"MGET", b"{k}a", b"{k}b")),
    ]
    assert (explain(history) == "") is linearizable


@pytest.mark.parametrize(
    ("linearizable", "watched", "returned", "seen"),
    [
        (True, b"1", 3, b"new"),
        (False, b"0", 3, b"new"),
        (True, b"1", inf, b"new"),
        (True, b"0", inf, b"1"),
        (False, b"0", inf, b"new"),
    ],
)
def test_a_transaction_changes_nothing_once_a_watched_key_has_changed(
    linearizable: bool, watched: bytes, returned: float, seen: bytes
) -> None:
    transaction = Operation("ANY", b"", 2, returned, parts=((b"SET", b"k", b"new"),))
    transaction.watched = (b"GET", b"k"), watched
    transaction.result = [b"OK"] if transaction.known else None
    history = [
        Operation("ANY", b"", 0, 1, b"OK", args=(b"SET", b"k", b"1")),
        transaction,
        Operation("ANY", b"", 4, 5, seen, args=(b"GET", b"k")),
    ]
    assert (explain(history) == "") is linearizable


@pytest.mark.parametrize(
    ("linearizable", "watch_returned", "between"),
    [
        (True, 1, [Operation("DEL", b"", 2, 3, 0)]),
        (True, 1, [Operation("SET", b"a", 2)]),
        (False, 1, [Operation("SET", b"a", 2, 3), Operation("DEL", b"", 4, 5, 1)]),
        (True, 5, [Operation("SET", b"a", 2, 3), Operation("DEL", b"", 4, 5, 1)]),
        (False, 1, [Operation("SETPX", b"a", 2, 3, lapses=(4, 5))]),
        (False, 1, [Operation("SET", b"a", 2), Operation("DEL", b"", 4, 5, 1)]),
    ],
)
def test_a_watched_key_that_comes_and_goes_has_changed(
    linearizable: bool, watch_returned: float, between: list[Operation]
) -> None:
    watch = Operation("WATCH", b"", 0, watch_returned)
    transaction = Operation("GETSET", b"new", 6, 7, None, watch=watch)
    assert (explain([*between, transaction]) == "") is linearizable


def test_a_key_that_persists_is_not_gone() -> None:
    history = operations(("PERSIST", b"", 2, 3, 1), ("GET", b"", 20, 21, b"a"))
    history.append(Operation("SETPX", b"a", 0, 1, lapses=(10, 15)))
    assert not explain(history)
    history[0].result = 0
    assert explain(history)


def test_the_order_of_a_connection_is_kept() -> None:
    history = [
        Operation("SET", b"a", 0, 5, "OK", connection=1, position=1),
        Operation("GET", b"", 0, 5, None, connection=1, position=2),
    ]
    assert explain(history)
    history[0].connection = 2
    assert not explain(history)


def test_a_write_of_unknown_outcome_does_not_overtake_its_connection() -> None:
    history = [
        Operation("SET", b"a", 0, connection=1, position=1),
        Operation("SET", b"b", 0, 5, "OK", connection=1, position=2),
        Operation("GET", b"", 6, 7, b"a"),
    ]
    assert explain(history)
    history[0].connection = 2
    assert not explain(history)


def test_the_first_key_that_is_wrong_is_named() -> None:
    right = operations(("GET", b"", 0, 1, None))
    wrong = operations(("GET", b"", 0, 1, b"x"))
    assert explain_all({b"k": right}) == ""
    assert "b'wrong'" in explain_all({b"k": right, b"wrong": wrong})


def test_to_give_up_is_not_to_pass() -> None:
    history = [Operation("SET", b"<%d>" % number, 0, 10, "OK") for number in range(12)]
    history.append(Operation("DEL", b"", 20, 21, 0))
    with pytest.raises(Undecided):
        explain(history, limit=500)


def test_a_value_that_was_written_twice_hides_no_other() -> None:
    """A client that repeated a command leaves its value twice in what is read from then on."""
    history = [Operation("APPEND", b"again>", 0, returned) for returned in (1, inf)]
    text = b"again>again>"
    for start in range(10, 100, 10):
        parts = [b"%d>" % number for number in range(start, start + 5)]
        text += b"".join(parts)
        history += [Operation("APPEND", part, start, start + 5) for part in parts]
    history.append(Operation("GET", b"", 100, 101, text))
    assert explain(history) == ""


def with_lapses(history: list[Operation]) -> list[Operation]:
    """Add the operations that end the times to live."""
    lapses = [
        Operation("LAPSE", op.value, op.lapses[0], op.lapses[1] if op.known else inf)
        for op in history
        if op.lapses
    ]
    return history + lapses


def brute_force(history: list[Operation]) -> bool:
    return fits(with_lapses(history) + [op.watch for op in history if op.watch], NOTHING)


def fits(left: list[Operation], state: State) -> bool:
    """Whether these operations can take effect in some order; those of unknown outcome need not."""
    if not any(op.known for op in left):
        return True
    for op in left:
        before = [other for other in left if precedes(other, op)]
        if any(other.known for other in before):
            continue
        result, after = execute(op.name, op.value, state)
        if op.known and op.name not in BLIND and result != op.result:
            continue
        rest = [other for other in left if other is not op and other not in before]
        watched = any(other.watch and all(it is not other.watch for it in left) for other in rest)
        allowed = after == state or not watched
        if (allowed and fits(rest, after)) or (op.name == "FLUSHSOME" and fits(rest, state)):
            return True
    return False


def precedes(one: Operation, other: Operation) -> bool:
    """Whether `one` cannot take effect after `other`."""
    return (
        one.returned < other.called
        or (one.connection == other.connection != 0 and one.position < other.position)
        or (one.name == "SETPX" and other.name == "LAPSE" and one.value == other.value)
    )


def random_history(random: Random, names: tuple[str, ...], size: int) -> list[Operation]:
    """Let each operation take effect at a random moment; then falsify some results."""
    history, moments = [], []
    for number in range(size):
        called = random.randrange(20)
        moment = called + random.random() * 6
        name = random.choice(names)
        writes = name in ("SET", "SETPX", "SETNX", "SETXX", "APPEND", "GETSET")
        value = b"<%d>" % number if writes else b""
        op = Operation(name, value, called, moment + random.randrange(6))
        if random.random() < 0.4:
            op.connection, op.position = random.choice((1, 2)), called * 100 + number
        history.append(op)
        moments.append((moment, number))
        if name == "SETPX":
            end = moment + random.random() * 6
            op.lapses = (end - random.random(), end + random.random())
            moments.append((end, -number - 1))
    state = NOTHING
    for _, number in sorted(moments):
        if number < 0:
            state = execute("LAPSE", history[-number - 1].value, state)[1]
            continue
        op = history[number]
        if random.random() < 0.3 and op.name not in ("GET", "GETRANGE"):
            op.returned = inf
            if random.random() < 0.5:
                continue
        before = state
        op.result, state = execute(op.name, op.value, state)
        if op.name == "FLUSHSOME" and random.random() < 0.5:
            state = before
        if not op.known:
            op.result = None
    reads = [op for op in history if op.known and op.name == "GET"]
    if len(reads) > 1 and random.random() < 0.8:
        one, other = random.sample(reads, 2)
        one.result, other.result = other.result, one.result
    return history


@pytest.mark.slow
@pytest.mark.parametrize(
    "names",
    [
        ("SET", "GET", "GET"),
        ("SET", "APPEND", "GET", "GETRANGE"),
        ("INCR", "GET"),
        ("SET", "APPEND", "GETSET", "DEL", "GET"),
        ("SETNX", "SETNX", "SETXX", "DEL", "FLUSHALL", "GET", "GET", "GET", "GET"),
        ("SETPX", "PERSIST", "GET", "GET", "GET"),
        ("SET", "SET", "FLUSHSOME", "GET", "GET", "GET"),
        ("SETPX", "SETNX", "APPEND", "DEL", "GETRANGE", "GET", "GET"),
    ],
)
def test_against_brute_force(names: tuple[str, ...]) -> None:
    random = Random(repr(names))
    verdicts = []
    for _ in range(1000):
        history = random_history(random, names, random.choice((3, 4, 5, 5, 6)))
        verdicts.append(brute_force(history))
        assert (explain(history) == "") is verdicts[-1], history
    assert 50 < sum(verdicts) < 950, "both verdicts have to be common to show anything"


def test_watches_against_brute_force() -> None:
    random = Random(1)
    names = ("SET", "SETPX", "DEL", "DEL", "FLUSHSOME", "GET")
    foiled = 0
    for _ in range(500):
        history = random_history(random, names, random.choice((3, 4, 5)))
        unwatched = brute_force(history)
        for op in history:
            if op.known and random.random() < 0.4:
                called = op.called - random.randrange(4, 12)
                op.watch = Operation("WATCH", b"", called, called + 3)
        verdict = brute_force(history)
        assert (explain(history) == "") is verdict, history
        foiled += unwatched and not verdict
    assert 25 < foiled < 400, "watches have to decide often to show anything"


def long_histories() -> Iterator[list[Operation]]:
    """Sixteen clients, one operation in twenty without an answer, half of these executed."""
    random = Random(3)
    for names in (("SET", "GET"), ("SET", "APPEND", "GET"), ("INCR", "GET")):
        history: list[Operation] = []
        moments = []
        free = [0.0] * 16
        for number in range(4000):
            client = min(range(16), key=lambda op: free[op])
            name = random.choice(names)
            called = free[client] + random.random()
            moment = called + random.random() * 3
            free[client] = moment + random.random() * 3
            value = b"<%d>" % number if name in ("SET", "APPEND") else b""
            history.append(Operation(name, value, called, free[client]))
            moments.append((moment, number))
        state: State = NOTHING
        for _, number in sorted(moments):
            op = history[number]
            if random.random() < 0.05 and op.name != "GET":
                op.returned = inf
                if random.random() < 0.5:
                    continue
            op.result, state = execute(op.name, op.value, state)
        yield history


@pytest.mark.slow
@pytest.mark.timed
def test_long_histories_with_many_unknown_operations_are_decided_fast() -> None:
    for history in long_histories():
        started_s = perf_counter()
        assert explain(history) == ""
        assert perf_counter() - started_s < 20


@pytest.mark.ci
def test_long_histories_with_many_unknown_operations_are_decided_in_few_steps(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    steps, after = [], checker._Search._after
    monkeypatch.setattr(checker._Search, "_after", lambda *args: steps.append(1) or after(*args))
    for history in long_histories():
        steps.clear()
        assert explain(history) == ""
        assert len(steps) < 2 * len(history)  # in fact 1.1 for each operation
        last = max((op for op in history if op.name == "GET"), key=lambda op: op.called)
        last.result = next(op.result for op in history if op.name == "GET" and op.result)
        assert explain(history)


def test_a_write_that_shows_only_by_its_lapse_is_found_without_trying_all_other_orders() -> None:
    history = [Operation("APPEND", b"%d;" % number, 0, 1) for number in range(10)]
    history.append(Operation("SETPX", b"unseen;", 2, lapses=(2, inf)))
    history.append(Operation("GET", b"", 4, 5, None))
    assert explain(history, limit=1000) == ""


def declared(text: str, *times: float, result: object = None) -> Operation:
    return Operation("ANY", b"", *times, result=result, args=tuple(text.encode().split()))


@pytest.mark.slow
def test_two_recent_ones_of_many_unknown_writes_explain_a_reply() -> None:
    texts = [*(f"APPEND k {it}" for it in range(60)), "SET k e", "SETBIT k 2 0", "APPEND k x"]
    unknown = [declared(text, moment) for moment, text in enumerate(texts)]
    assert explain([*unknown, declared("GET k", 70, 71, result=b"E")], limit=40_000) == ""


@pytest.mark.slow
def test_one_wrong_step_before_many_unknown_writes_is_taken_back() -> None:
    unknown = [declared(f"SETBIT k {bit} 1", 0) for bit in range(30)]
    history = [
        declared("SET k v", 1, 2, result=b"OK"),
        Operation("FLUSHALL", b"", 3, 5),
        declared("GETEX k", 3, 6, result=b"v"),
    ]
    assert explain(unknown + history, limit=20_000) == ""
