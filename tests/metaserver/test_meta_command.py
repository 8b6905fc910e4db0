"""The META commands of the admin port."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft.errors import ProtocolError
from eraft.metaserver.operation_kinds import COMMANDS, Operation
from eraft.metaserver.operations import (
    Cancel,
    DeleteUsers,
    Forget,
    History,
    Join,
    Leave,
    Move,
    Open,
    Pause,
    Query,
    Rate,
    Rebalance,
    Replicas,
    Resume,
    SetUser,
    Weight,
    decode,
    encode,
    parse,
)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "operation"),
    [
        ("JOIN 1 1", Join(1, (1,))),
        ("join 4294967295 3 1 2", Join(4294967295, (3, 1, 2))),
        ("JOIN 1 1 2 3 weight 7", Join(1, (1, 2, 3), 7)),
        ("OPEN", Open()),
        ("QUERY", Query()),
        ("query 12", Query(12)),
        ("REPLICAS 1 ADD 4", Replicas(1, (4,), ())),
        ("replicas 0 remove 2 add 4 5 remove 3", Replicas(0, (4, 5), (2, 3))),
        ("REPLICAS 1 ADD 2 REMOVE 2", Replicas(1, (2,), (2,))),
        ("FORGET 3", Forget(3)),
        ("LEAVE 4", Leave(4)),
        (
            "SETUSER ops on >p +@all",
            SetUser("ops", ("on", "#" + hashlib.sha256(b"p").hexdigest(), "+@all")),
        ),
        ("DELUSER ops a", DeleteUsers(("ops", "a"))),
        ("MOVE 2 7", Move(2, ((7, 7),))),
        ("move 2 0-99 200-200 102 101 100", Move(2, ((0, 102), (200, 200)))),
        ("REBALANCE", Rebalance()),
        ("REBALANCE BYTES 3 4", Rebalance("bytes", (3, 4))),
        ("WEIGHT 2 5", Weight(2, 5)),
        ("CANCEL", Cancel(((0, 16383),))),
        ("CANCEL 5 7-9", Cancel(((5, 5), (7, 9)))),
        ("PAUSE", Pause()),
        ("RESUME", Resume()),
        ("RATE 0", Rate(0)),
        ("LOG", History()),
        ("LOG 40", History(40)),
    ],
)
def test_commands(line: str, operation: Operation) -> None:
    assert parse(line.encode().split()) == operation


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("", "META needs a subcommand: JOIN, REPLICAS, FORGET, OPEN, MODE, UPGRADE, DRAIN, "),
        ("JOYN 1 1", "unknown subcommand META 'JOYN'"),
        ("JOIN", "META JOIN: needs a gid and at least one node id; usage: META JOIN gid"),
        ("JOIN 1", "needs a gid and at least one node id"),
        ("JOIN WEIGHT 2", "needs a gid and at least one node id"),
        ("JOIN 0 1", "gid: must be from 1"),
        ("JOIN one 1", "gid: must be a whole number, not 'one'"),
        ("JOIN 1 -1", "node id: must be a whole number, not '-1'"),
        ("JOIN 1 4294967296", "node id: must be from 1 to 4294967295"),
        ("JOIN 1 1 1", "node 1 is named twice"),
        ("JOIN 1 1 2 3 4 5 6 7 8", "8 nodes, must be 1 to 7"),
        ("JOIN 1 1 WEIGHT 0", "weight: must be from 1"),
        ("JOIN 1 1 WEIGHT", "node id: must be a whole number, not 'WEIGHT'"),
        ("REPLICAS", "META REPLICAS: needs a gid; usage: META REPLICAS gid"),
        ("REPLICAS 1", "no node to add or to remove"),
        ("REPLICAS 1 ADD", "no node to add or to remove"),
        ("REPLICAS 1 4", "ADD or REMOVE comes before '4'"),
        ("REPLICAS 1 ADD 4 4", "node 4 is named twice"),
        ("REPLICAS 1 ADD 1 2 3 4 5 6 7 8", "8 nodes, must be 0 to 7"),
        ("REPLICAS x ADD 1", "gid: must be a whole number, not 'x'"),
        ("REPLICAS 1 ADD 0", "node id: must be from 1"),
        ("FORGET", "META FORGET: needs a node id"),
        ("FORGET 1 2", "META FORGET: needs a node id"),
        ("LEAVE", "META LEAVE: needs a gid"),
        ("LEAVE 0", "gid: must be from 1"),
        ("OPEN now", "META OPEN: too many arguments"),
        ("MOVE 1", "META MOVE: needs a gid and at least one bucket; usage: META MOVE gid"),
        ("MOVE 0 1", "gid: must be from 1"),
        ("MOVE 1 16384", "bucket: must be from 0 to 16383"),
        ("MOVE 1 9-5", "last bucket: must be from 9 to 16383, not 5"),
        ("MOVE 1 5-", "last bucket: must be a whole number, not ''"),
        ("MOVE 1 -5", "bucket: must be a whole number, not ''"),
        ("MOVE 1 5 0-9", "META MOVE: bucket 5 is named twice"),
        ("MOVE 1 7 7", "bucket 7 is named twice"),
        ("CANCEL 7 7", "META CANCEL: bucket 7 is named twice"),
        ("REBALANCE 3", "must be by buckets, bytes, load, not '3'"),
        ("REBALANCE load", "0 loads: 16384 must be a multiple of that"),
        ("REBALANCE load 1 2 3", "3 loads: 16384 must be a multiple of that"),
        ("REBALANCE buckets 1", "by buckets it needs no loads"),
        ("WEIGHT 1", "META WEIGHT: needs a gid and a weight"),
        ("WEIGHT 1 0", "weight: must be from 1"),
        ("WEIGHT 1 -1", "weight: must be a whole number, not '-1'"),
        ("RATE", "META RATE: needs a rate in bytes/s"),
        ("PAUSE 1", "META PAUSE: too many arguments"),
        ("LOG 1 2", "META LOG: too many arguments"),
        ("QUERY 1 2", "META QUERY: too many arguments"),
        ("QUERY x", "version: must be a whole number, not 'x'"),
    ],
)
def test_mistakes_are_named(line: str, complaint: str) -> None:
    with pytest.raises(ProtocolError) as error:
        parse(line.encode().split())
    assert complaint in str(error.value)


def test_a_thousand_moves_are_one_command() -> None:
    words = [b"%d" % bucket for bucket in range(0, 8192, 2)]
    operation = parse([b"MOVE", b"2", *words])
    assert operation == Move(2, tuple((bucket, bucket) for bucket in range(0, 8192, 2)))
    assert decode(encode("1-0123456789ab-100", operation, 2**42)).operation == operation
    with pytest.raises(ProtocolError, match="4097 ranges, must be 1 to 4096"):
        parse([b"MOVE", b"2", *words, b"9000"])


@pytest.mark.slow
@given(
    st.lists(
        st.sampled_from(
            [name.encode() for name in COMMANDS] + [b"1", b"2", b"5-9", b"ADD", b"load"]
        )
        | st.binary(),
        max_size=6,
    )
)
def test_whatever_arrives_is_a_command_or_a_clear_error(args: list[bytes]) -> None:
    try:
        parse(args)
    except ProtocolError as error:
        assert str(error).isprintable()


def test_a_mistake_shows_the_usage() -> None:
    for name, kind in COMMANDS.items():
        with pytest.raises(ProtocolError) as error:
            parse([name.encode(), b"", b"", b""])
        assert str(error.value).endswith(f"; usage: {kind.usage}")
