"""Commands beyond the parser's table: an inspector admits them, as the slow path would."""

from collections import Counter
from itertools import product
from random import Random

import pytest

from eraft import databases, limits
from eraft._impl import resp
from eraft.fast_syntax import CALL_OFFSET, FAST_ARGS
from eraft.metaserver.users import User
from eraft.node.admission.cost import count_values
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.fast_commands import fast_path_commands
from eraft.shardkv.command_table.inspection import INSPECTED_ELEMENTS, inspectors
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.permissions import Permissions
from eraft.types import BUCKETS, PROTOCOL
from tests.fuzz.odd_commands import draw, specs
from tests.hot.parsing import PREFIXES, TIMESTAMP_BYTES, Connection, command

TAG = databases.TAGS[1]
VALUE_BYTES = limits.CACHED_ROW_BYTES
ESTIMATED = "BITOP INCRBYFLOAT RESTORE"
WAITING = "BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN WATCH"


def connect(resp, tag=b"", table=None, is_paged=True):
    connection = Connection(resp, admit=bytearray(b"\1") * BUCKETS, batch_bytes=1 << 30)
    parser = connection.parser
    parser.table = table or resp.CommandTable(fast_path_commands(), inspectors=inspectors())
    connection.batches[1].large_rows = set()
    connection.batches[1].may_be_paged = lambda _: is_paged
    parser.tag = tag
    parser.relayed = tuple(resp.WriteBatch(b"", limits.RELAY_BATCH_BYTES) for _ in "wr")
    return connection


def admitted(connection, args):
    """Return what the parser has made of a command, None if it has handed it out."""
    ((kind, number, detail),) = connection.parse(command(*args))
    if kind == "COMMAND":
        assert number == args
        return None
    if kind == "READS":
        return detail[0][CALL_OFFSET:]
    if connection.parser.tag:
        batch = connection.parser.relayed[number - connection.resp.RELAYED_WRITES]
        return batch.take(0)[TIMESTAMP_BYTES:]
    return connection.batched(number)


def is_fast(connection, line):
    return admitted(connection, line.encode().split()) is not None


@pytest.mark.slow
@pytest.mark.parametrize("tag", [b"", TAG])
def test_every_command_is_admitted_as_on_the_slow_path(twin, tag):
    rng, counts = Random(1), Counter()
    table = twin.resp.CommandTable((), inspectors=inspectors())
    on_keys = specs(Kind.READ, Kind.WRITE)
    for spec in on_keys * 20:
        args = draw(rng, spec, rng.choice((0, 0.3)))
        if spec.name == b"ERAFT.RESTORE" and rng.random() < 0.5:
            args = [spec.name, b"k", twin.row_codec.encode_row(1, 0, b"v")]
        args[0] = rng.choice((args[0], args[0].lower()))
        connection = connect(twin.resp, tag, table, is_paged=False)
        found = admitted(connection, args)
        if found is not None:
            spec = validation.lookup(args)
            logged = tags.add(spec, validation.admit(spec, args, tag), tag)
            assert found == command(*logged)
            if spec.kind is Kind.WRITE and not tag:
                assert connection.parser.reserved_bytes >= count_values(logged) * VALUE_BYTES
            counts[spec.name] += 1
    never = {spec.name.decode() for spec in on_keys if not counts[spec.name]}
    assert never == {*ESTIMATED.split(), *WAITING.split()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "fast"),
    [
        (f"RPOP k {INSPECTED_ELEMENTS}", True),
        (f"RPOP k {INSPECTED_ELEMENTS + 1}", False),
        (f"LMPOP 2 k {{k}}2 LEFT COUNT {INSPECTED_ELEMENTS // 2}", True),
        (f"LMPOP 2 k {{k}}2 LEFT COUNT {INSPECTED_ELEMENTS // 2 + 1}", False),
        ("LMPOP 2 k other LEFT", False),
        (f"SETRANGE k {VALUE_BYTES // 2 - 1} v", True),
        (f"SETRANGE k {VALUE_BYTES // 2} v", False),
        (f"BITFIELD k SET u8 #{VALUE_BYTES // 2} 1", False),
        ("XREADGROUP GROUP g c COUNT 1 STREAMS k >", True),
        ("XREADGROUP GROUP g c STREAMS k >", False),
        ("XREADGROUP GROUP g c COUNT 1 block 0 STREAMS k >", False),
        ("XAUTOCLAIM k g c 0 0 COUNT 2", True),
        ("XAUTOCLAIM k g c 0 0 -2147483649", False),
        ("xinfo groups k", True),
        ("XINFO|GROUPS GROUPS k", False),
        ("XINFO HELP", False),
        ("XINFO", False),
        ("SORT_RO k ALPHA", True),
        ("SORT_RO k BY other*", False),
        (f"ZUNION {FAST_ARGS - 2}" + " k" * (FAST_ARGS - 2), True),
        (f"ZUNION {FAST_ARGS - 1}" + " k" * (FAST_ARGS - 1), False),
        ("XGROUP DESTROY k " + "g" * VALUE_BYTES, False),
    ],
)
def test_only_calls_with_a_small_bound_are_admitted(twin, line, fast):
    assert is_fast(connect(twin.resp), line) == fast


@pytest.mark.slow
def test_no_number_makes_a_write_reserve_less_than_one_value(twin):
    rng, table = Random(2), twin.resp.CommandTable((), inspectors=inspectors())
    for spec in specs(Kind.WRITE):
        args = draw(rng, spec, 0)
        for index, number in product(range(2, len(args) + 1), (b"0", b"-1", b"%d" % -(2**63))):
            connection = connect(twin.resp, table=table)
            if admitted(connection, [*args[:index], number, *args[index + 1 :]]):
                assert connection.parser.reserved_bytes >= VALUE_BYTES, (args, index)


def test_a_large_key_is_left_to_the_estimate(twin):
    connection = connect(twin.resp)
    connection.batches[1].large_rows = {twin.row_codec.data_key(PREFIXES[0], b"{k}2")}
    assert is_fast(connection, "LMPOP 1 k LEFT")
    assert not is_fast(connection, "LMPOP 2 k {k}2 LEFT")
    assert not is_fast(connection, "SETBIT {k}2 1 1")


@pytest.mark.parametrize("line", ["RPOP k 1000", "RENAME k {k}2", "SUNIONSTORE k {k}2 {k}3"])
def test_whole_values_are_admitted_only_without_pages(twin, line):
    assert is_fast(connect(twin.resp, is_paged=False), line)
    assert not is_fast(connect(twin.resp), line)
    assert not is_fast(connect(twin.resp, is_paged=False), "SUNIONSTORE" + " k" * 5)


def test_each_element_reserves_room(twin):
    connection = connect(twin.resp)
    connection.parse(command(b"RPOP", b"k", b"3") + command(b"XCLAIM", b"k", *b"g c 0 1 2".split()))
    assert connection.parser.reserved_bytes == 5 * VALUE_BYTES
    assert connection.calls == {b"RPOP": (1, 1, 0), b"XCLAIM": (1, 1, 0)}


def test_an_old_value_reserves_room(twin):
    connection = connect(twin.resp)
    assert is_fast(connection, f"GETEX k PXAT {10**15}")  # too many digits for the table
    assert (connection.parser.inspections, connection.parser.reserved_bytes) == (1, VALUE_BYTES)


def test_a_call_of_the_parser_inspects_only_so_many(twin):
    connection, args = connect(twin.resp), [b"OBJECT", b"ENCODING", b"k"]
    found = connection.parse(command(*args) * (limits.PARSED_INSPECTIONS + 2))
    assert (len(found[0][2]), found[1:]) == (limits.PARSED_INSPECTIONS, [("COMMAND", args, 0)])
    assert connection.parser.inspections == limits.PARSED_INSPECTIONS
    assert (connection.resume()[0][0], connection.parser.inspections) == ("READS", 1)
    assert (connection.resume(), connection.parser.inspections) == ([], 0)


def test_a_relayed_batch_has_no_more_elements_than_the_leader_takes(twin):
    connection = connect(twin.resp, TAG)
    ((_, _, count),) = connection.parse(command(b"RPOP", b"k", b"4") * 400)
    assert connection.stopped == "BATCH_FULL"
    assert count == limits.RELAY_RESERVED_BYTES // VALUE_BYTES // 4 - 2  # their bytes count too


@pytest.mark.slow
def test_a_relayed_batch_has_no_more_inspections_than_the_leader_makes(twin):
    connection, destroy = connect(twin.resp, TAG), command(b"XGROUP", b"DESTROY", b"k", b"g")
    for _ in range(limits.RELAY_INSPECTIONS + 1):
        connection.parse(destroy)
    assert connection.stopped == "BATCH_FULL"


def test_a_transaction_is_queued_by_the_slow_path(twin):
    connection = connect(twin.resp)
    connection.parser.queue = twin.resp.WriteBatch(PREFIXES[0], 1 << 20)
    assert not is_fast(connection, "XGROUP DESTROY k g")


def test_permissions_versions_and_tickets_count():
    def allows(line, *rules, keys=("~*",), protocol=PROTOCOL, table="fast_commands"):
        permissions = Permissions(User(commands=("+@all", *rules), keys=keys), protocol)
        return is_fast(connect(resp, TAG, getattr(permissions, table)), line)

    assert allows("XINFO STREAM k", "-xinfo|groups")
    assert not allows("XINFO GROUPS k", "-xinfo|groups")
    assert not allows("XINFO GROUPS k", protocol=2)
    assert not allows("XINFO GROUPS k", keys=())
    assert allows("ZUNION 2 a1 a2 WITHSCORES", keys=("%R~a*",))
    assert not allows("ZUNION 2 a1 b WITHSCORES", keys=("%R~a*",))
    assert allows("LMPOP 1 a LEFT", keys=("~a*",))
    assert not allows("LMPOP 1 a LEFT", keys=("%R~a*",))
    assert not allows("LMPOP 1 a LEFT", keys=("%W~a*",))
    assert not allows("LMPOP 1 a LEFT", table="fast_without_pops")


def skip_cheap(twin, *lines, max_values=6, inspections=9):
    table = twin.resp.CommandTable(fast_path_commands(), inspectors=inspectors())
    batch = twin.resp.WriteBatch(PREFIXES[0], 1)
    batch.large_rows = {twin.row_codec.data_key(PREFIXES[0], TAG + b"large")}
    commands = b"".join(command(*it.encode().replace(b"@", TAG).split()) for it in lines)
    scanner = twin.relayed.Scanner(table, TAG, commands, inspections)
    return scanner.skip_cheap(batch, max_values), scanner.count


@pytest.mark.slow
@pytest.mark.parametrize(
    "stop",
    [
        "RPOP @k 4",
        "LMPOP 2 @k @large LEFT",
        "LMPOP 2 @k {db2}k LEFT",
        "LMPOP 3 @k LEFT",
        "XGROUP DESTROY @k g",
        "XGROUP|SETID DESTROY @k g",
        "XGROUP|DESTROY DESTROY {db2}k g",
        "XINFO|GROUPS GROUPS @k",
    ],
)
def test_the_scanner_passes_only_what_a_front_has_admitted_and_is_cheap(twin, stop):
    assert skip_cheap(twin, "RPOP @k 2", "XGROUP|DESTROY destroy @k g", stop) == (3, 2)


def test_the_scanner_inspects_only_so_many(twin):
    assert skip_cheap(twin, *["RPOP @k 2", "DEL @k"] * 3, inspections=2) == (4, 4)
