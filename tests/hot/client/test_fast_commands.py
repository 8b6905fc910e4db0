"""The table of fast-path commands: which calls the parser admits by itself, and in which form."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft import limits
from eraft._core.client import resp as compiled
from eraft._pure.client import resp as pure
from eraft.fast_syntax import FAST_ARGS, FastOption, FastSyntax, ReplyShape, range_of, range_shape
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.fast_commands import fast_path_commands, has_short_reply
from eraft.shardkv.command_table.specs import COMMANDS, Kind
from tests.hot.differential import thorough
from tests.hot.parsing import BUCKETS, PREFIXES, Connection, command

pytestmark = pytest.mark.slow


FAST_COMMANDS = fast_path_commands()
KEY = b"k"  # of an odd bucket, so of batch 2
NX = FastOption(b"NX", 1)


@pytest.fixture
def connection(twin: Any) -> Connection:
    return Connection(twin.resp)


@pytest.mark.parametrize(
    ("commands", "what"),
    [
        ([FastSyntax(b"set", b"kv")], "not an upper-case name"),
        ([FastSyntax(b"", b"kv")], "not an upper-case name"),
        ([FastSyntax(b"X" * 33, b"k")], "not an upper-case name"),
        ([FastSyntax(b"GET", b"")], "no arguments"),
        ([FastSyntax(b"GET", b"vk")], "no arguments"),
        ([FastSyntax(b"GET", b"kx")], "no arguments"),
        ([FastSyntax(b"GET", b"k" * FAST_ARGS)], "no arguments"),
        ([FastSyntax(b"GET", b"k", repeats=2)], "cannot repeat"),
        ([FastSyntax(b"DEL", b"k", repeats=1, options=(NX,))], "cannot repeat"),
        ([FastSyntax(b"GET", b"k", form=ReplyShape.RANGE)], "a range has"),
        ([FastSyntax(b"SET", b"kv", options=(FastOption(b"nx", 1),))], "no option"),
        ([FastSyntax(b"SET", b"kv", options=(FastOption(b"EX", 1, b"tt"),))], "no option"),
        ([FastSyntax(b"GET", b"k"), FastSyntax(b"GET", b"kv")], "the same name"),
        ([FastSyntax(b"X%d" % i, b"k") for i in range(193)], "more than 192"),
        ([FastSyntax(b"SET", b"kv", options=(NX,) * 65)], "or 64 options"),
    ],
)
def test_refuses_a_senseless_table(twin: Any, commands: Any, what: str) -> None:
    with pytest.raises(ValueError, match=what):
        twin.resp.CommandTable(commands)


LIMIT = 2**23
WRITTEN = "WRITES", 2, 1


@pytest.mark.parametrize(
    ("line", "is_fast"),
    [
        ("SETEX k 1 v", True),
        ("SETEX k 999999999999999 v", True),
        *((f"SETEX k {number} v", False) for number in ("''", "0", "01", "-1", "+1", "x", "1e9")),
        ("SETEX k 1000000000000000 v", False),
        *((f"INCRBY k {number}", True) for number in ("0", "-1", "9" * 18, "-" + "9" * 18)),
        *((f"INCRBY k {it}", False) for it in ("''", "-", "-0", "01", "1" * 19, "-" + "1" * 19)),
        ("SET k v ex 10", True),
        ("SET k v xX Ex 10 XX EX 20", True),
        ("SET k v KEEPTTL", True),
        ("SET k v KEEPTTL EX 10", False),
        ("SET k v EX 10 KEEPTTL", False),
        ("SET k v EX", False),
        ("SET k v EX 0", False),
        ("SET k v E 1", False),
        ("SET k v ''", False),
        ("SET k v NX", False),
        ("DEL k {k}1 {k}2", True),
        ("DEL k {k}1 a", False),  # of another bucket, but the same batch
        ("DEL " + "k " * (FAST_ARGS - 1), True),
        ("DEL " + "k " * FAST_ARGS, False),
        ("MSET k 1 {k}2 2", True),
        ("MSET k 1 {k}2", False),
        ("MSET k", False),
    ],
)
def test_writes_that_fit_are_admitted(connection: Connection, line: str, is_fast: bool) -> None:
    """What does not fit is handed out, and refused elsewhere if it is wrong."""
    args = [b"" if arg == "''" else arg.encode() for arg in line.split()]
    expected = [WRITTEN] if is_fast else [("COMMAND", args, 0)]
    assert connection.parse(command(*args)) == expected
    connection.resume()
    assert connection.parse(line.encode() + b"\r\n") == expected
    assert connection.batched(2) == (2 * command(*args) if is_fast else b"")


@pytest.mark.parametrize(
    ("name", "fitting", "others"),
    [(b"GETBIT", b"0 999999999", b"-1 01 x 4294967296"), (b"BITPOS", b"0 1", b"2 -1 01 10")],
)
def test_only_valid_offsets_and_bits_are_admitted(
    connection: Connection, name: bytes, fitting: bytes, others: bytes
) -> None:
    connection.parser.table = connection.resp.CommandTable(FAST_COMMANDS)
    for arg in fitting.split() + others.split():
        (item,) = connection.parse(command(name, KEY, arg))
        assert item[0] == ("READS" if arg in fitting.split() else "COMMAND"), arg


def test_each_form_is_a_run_and_some_commands_are_runs_of_their_own(
    twin: Any, connection: Connection
) -> None:
    sent = "GET k|STRLEN k|STRLEN {k}1|EXISTS k|EXISTS {k}1|EXISTS k k|EXISTS k k|MGET k|MGET k"
    found = connection.parse(b"".join(command(*it.split()) for it in sent.encode().split(b"|")))
    k, k1 = (twin.row_codec.data_key(PREFIXES[1], key) for key in (KEY, b"{k}1"))
    assert [(subject & 255, subject >> 8, keys) for _, subject, keys in found] == [
        (2, ReplyShape.VALUE, [k]),
        (2, ReplyShape.LENGTH, [k, k1]),
        (2, ReplyShape.EXISTS, [k, k1]),
        *[(2, ReplyShape.COUNT, [k, k])] * 2,
        *[(2, ReplyShape.VALUES, [k])] * 2,
    ]


def test_the_form_of_a_range_has_its_start_and_end(connection: Connection) -> None:
    offsets = (0, 1, -1, 1000, LIMIT - 1, -LIMIT)
    for start, end in ((start, end) for start in offsets for end in offsets):
        sent = command(b"GETRANGE", KEY, b"%d" % start, b"%d" % end)
        ((_, subject, _),) = connection.parse(sent)
        assert subject == 2 | range_shape(start, end) << 8
        assert -(2**63) <= subject < 2**63
        assert (subject >> 8 & 255, range_of(subject >> 8)) == (ReplyShape.RANGE, (start, end))
    for offset in (LIMIT, -LIMIT - 1):
        for args in ((b"0", b"%d" % offset), (b"%d" % offset, b"0")):
            assert connection.parse(command(b"GETRANGE", KEY, *args))[0][0] == "COMMAND"


def test_who_copies_a_large_value_is_weighed_elsewhere(twin: Any, connection: Connection) -> None:
    batch = connection.batches[2]
    copying = [b"APPEND", KEY, b"v"], [b"SET", KEY, b"v", b"GET"]
    for rows, is_fast in (
        (None, False),
        (set(), True),
        ({twin.row_codec.data_key(PREFIXES[1], b"{k}1")}, True),
        ({twin.row_codec.data_key(PREFIXES[1], KEY)}, False),
    ):
        batch.large_rows = rows
        for args in copying:
            expected = WRITTEN if is_fast else ("COMMAND", args, 0)
            assert connection.parse(command(*args)) == [expected]
        assert connection.parse(command(b"SET", KEY, b"v")) == [WRITTEN]


@pytest.mark.parametrize("appended_bytes", [0, limits.CACHED_ROW_BYTES // 2])
def test_replies_that_are_values_need_room(connection: Connection, appended_bytes: int) -> None:
    connection.batches[2].large_rows = set()
    if appended_bytes:
        connection.parse(command(b"APPEND", KEY, bytes(appended_bytes - 30)))
    count = limits.RESERVED_REPLY_BYTES // limits.CACHED_ROW_BYTES // (2 if appended_bytes else 1)
    args = [b"SET", KEY, b"v", b"GET"]
    assert connection.parse(command(*args) * (count + 1)) == [
        (*WRITTEN[:2], count),
        ("COMMAND", args, 0),
    ]
    assert connection.parse(command(b"APPEND", KEY, b"v")) == [WRITTEN]
    connection.parser.reserved_bytes = 0
    assert connection.parse(command(*args)) == [WRITTEN]


def test_a_large_value_counts_before_it_is_applied(twin: Any, connection: Connection) -> None:
    batch = connection.batches[2]
    batch.large_rows = set()
    value = bytes(limits.CACHED_ROW_BYTES)
    connection.parse(command(b"MSET", KEY, b"v", b"{k}1", value[:9]))
    assert not batch.large_rows
    connection.parse(command(b"MSET", KEY, b"v", b"{k}1", value))
    assert batch.large_rows == {twin.row_codec.data_key(PREFIXES[1], key) for key in (KEY, b"{k}1")}


def test_all_keys_need_a_prefix(connection: Connection) -> None:
    table = connection.resp.CommandTable(FAST_COMMANDS, [b"k", b"{k}:"])
    connection.parser.table = table
    assert connection.parse(command(b"DEL", KEY, b"{k}:1")) == [WRITTEN]
    refused = [b"DEL", KEY, b"{k}1"]
    assert connection.parse(command(*refused)) == [("COMMAND", refused, 0)]


def test_calls_are_counted_by_name(connection: Connection) -> None:
    sent = (
        *("set k v", "SET k v XX", "GET k", "SET k v EX 9", "get k", "DEL k", "DEL k k", "INCR k"),
        *("SET k v EX 9 XX", "SET k v"),
    )
    data = b"".join(command(*line.encode().split()) for line in sent)
    connection.parse_all([data])
    admitted = {b"SET": (5, 2, 0), b"GET": (2, 0, 0), b"DEL": (2, 1, 0), b"INCR": (1, 0, 0)}
    assert connection.calls == admitted
    connection.admit[:] = bytes(len(connection.admit))
    connection.parser.redirects = dict.fromkeys(range(len(connection.admit)), b"-MOVED 1 a:1\r\n")
    connection.parse(data)
    assert connection.calls == {name: (it[0], it[1], it[0]) for name, it in admitted.items()}


# The commands of eraft

KEYS = st.sampled_from([KEY, b"{k}1", b"{k}"])
BY_KIND = {
    ord("k"): KEYS,
    ord("v"): st.binary(max_size=9),
    ord("i"): st.integers(1 - 10**18, 10**18 - 1).map(lambda number: b"%d" % number),
    ord("t"): st.integers(1, 10**15 - 1).map(lambda number: b"%d" % number),
    ord("o"): st.integers(0, 10**9 - 1).map(lambda number: b"%d" % number),
    ord("b"): st.sampled_from([b"0", b"1"]),
    ord("f"): st.from_regex(rb"-?[0-9]{1,15}(\.[0-9]{1,15})?", fullmatch=True),
}


@pytest.mark.parametrize("text", [b"", b"-", b"1.", b".5", b"-.5", b"1.2.3", b"1e3", b"9" * 33])
def test_only_a_plain_fraction_takes_the_fast_path(twin: Any, text: bytes) -> None:
    connection = Connection(twin.resp, admit=bytearray(b"\1") * BUCKETS)
    connection.parser.table = twin.resp.CommandTable(FAST_COMMANDS)
    connection.batches[1].large_rows = set()
    kinds = [
        connection.parse(command(b"HINCRBYFLOAT", KEY, b"f", it))[0][0] for it in (b"-1.5", text)
    ]
    assert kinds == ["WRITES", "COMMAND"]


def test_the_sum_of_a_fraction_counts_as_a_value(twin: Any) -> None:
    """A field such as 1e4900 makes a reply of 4,901 digits."""
    args = [b"HINCRBYFLOAT", KEY, b"f", b"1"]
    connection = Connection(twin.resp, admit=bytearray(b"\1") * BUCKETS)
    connection.parser.table = twin.resp.CommandTable(FAST_COMMANDS)
    connection.batches[1].large_rows = set()
    assert connection.parse(command(*args))[0][0] == "WRITES"
    assert connection.parser.reserved_bytes == limits.CACHED_ROW_BYTES
    assert not has_short_reply(validation.lookup(args), args)


@st.composite
def calls(draw: st.DrawFn) -> list[bytes]:
    """Return a call that fits its line in the table, but for options that exclude each other."""
    syntax = draw(st.sampled_from(FAST_COMMANDS))
    repeated = syntax.kinds[-syntax.repeats :] * draw(st.integers(0, 9)) if syntax.repeats else b""
    args = [syntax.name, *(draw(BY_KIND[kind]) for kind in syntax.kinds + repeated)]
    if syntax.open:
        args += draw(st.lists(BY_KIND[ord("v")], max_size=4))
    if syntax.options:
        for option in draw(st.lists(st.sampled_from(syntax.options), max_size=3)):
            args += [draw(st.sampled_from([option.word, option.word.lower()]))]
            args += [draw(BY_KIND[kind]) for kind in option.value]
    return args


@pytest.mark.parametrize("resp", [compiled, pure], ids=["cython", "python"])
@thorough
@given(calls())
def test_what_the_parser_admits_is_well_formed(resp: Any, args: list[bytes]) -> None:
    """It is logged as sent, and what copies its key's old value is known to do so."""
    connection = Connection(resp, admit=bytearray(b"\1") * BUCKETS)
    connection.parser.table = resp.CommandTable(FAST_COMMANDS)
    connection.batches[1].large_rows = set()
    (item,) = connection.parse(command(*args))
    spec = validation.lookup(args)
    if item[0] == "COMMAND":
        assert len(args) > 4 or spec.shape == ReplyShape.RANGE, "only what its kinds cannot tell"
        return
    assert validation.admit(spec, args) is args
    assert item[0] == ("WRITES" if spec.kind is Kind.WRITE else "READS")
    connection.batches[1].large_rows = None
    may_be_large = spec.copies_value(args) or spec.name == b"HINCRBYFLOAT"
    assert (connection.parse(command(*args))[0][0] == "COMMAND") == may_be_large


def test_fast_path_commands_are_commands() -> None:
    for syntax in FAST_COMMANDS:
        assert COMMANDS[syntax.name].kind is (Kind.READ if syntax.form else Kind.WRITE)
