"""The next step of a move's target, decided from the applied state alone."""

import pytest

from eraft import limits
from eraft._impl import hashing, resp
from eraft.errors import ProtocolError
from eraft.metaserver.parts import Move
from eraft.node.moves.move_target import MOVE_COMMIT_S, Step, check_rows, may_freeze, next_step
from eraft.shardkv.moves.bucket_transfer import Import
from eraft.shardkv.ownership import Run, State

pytestmark = pytest.mark.slow


MOVE = Move(epoch=9, start=0, end=99, src=1, dst=2)


@pytest.mark.parametrize(
    ("runs", "step", "when_cancelling"),
    [
        ([Run(0, 99, State.NONE)], Step.IMPORT, Step.CANCEL),
        ([Run(0, 49, State.NONE), Run(50, 99, State.GONE, 7, 1)], Step.IMPORT, Step.CANCEL),
        ([Run(0, 99, State.IMPORTING, 7, 1)], Step.IMPORT, Step.CANCEL),
        ([Run(0, 49, State.NONE), Run(50, 99, State.FROZEN, 7, 1)], Step.WAIT, Step.WAIT),
        ([Run(0, 99, State.IMPORTING, 9, 1)], Step.COPY, Step.CANCEL),
        ([Run(0, 99, State.OWNED, 9, 1)], Step.ACTIVATED, Step.ACTIVATED),
        ([Run(0, 99, State.GONE, 9, 1)], Step.CANCELLED, Step.CANCELLED),
        # The table is older than the group's log.
        ([Run(0, 99, State.EXPORTING, 11, 3)], Step.WAIT, Step.WAIT),
    ],
)
def test_next_step(runs: list[Run], step: Step, when_cancelling: Step) -> None:
    assert next_step(MOVE, runs) is step
    assert next_step(MOVE._replace(cancelling=True), runs) is when_cancelling


def test_the_source_freezes_once_little_is_left_and_the_target_is_quick() -> None:
    small = Import(copied=True, passes=1, last_bytes=limits.MOVE_FREEZE_BYTES)
    large = Import(copied=True, passes=1, last_bytes=limits.MOVE_FREEZE_BYTES + 1)
    assert may_freeze(small, 0.01)
    assert not may_freeze(small, 2 * MOVE_COMMIT_S)
    assert not may_freeze(large, 0.01)
    assert not may_freeze(Import(), 0.01)


def test_a_value_that_never_rests_freezes_all_the_same() -> None:
    """But not before it is clear that the passes get no smaller: clients would wait for long."""
    left_bytes = 40 * limits.MOVE_FREEZE_BYTES
    frozen = [
        may_freeze(Import(copied=True, passes=passes, last_bytes=left_bytes), 1.0)
        for passes in range(limits.MOVE_PASSES + 9)
    ]
    assert frozen.index(True) == limits.MOVE_PASSES + 6
    assert all(frozen[limits.MOVE_PASSES + 6 :])


def rows(*commands: list[bytes]) -> bytes:
    batch = resp.WriteBatch(b"", limits.ENTRY_TARGET_BYTES)
    for command in commands:
        batch.add(command)
    return batch.take(0)[8:]


def test_rows_of_other_buckets_or_other_commands_are_refused() -> None:
    bucket = hashing.bucket_of(b"key")
    good = rows([b"SET", b"key", b"1"], [b"_PUT", b"key", b"5", b"1"], [b"_DROP", b"key"])
    check_rows(good, bucket, bucket)
    with pytest.raises(ProtocolError, match="is not in buckets"):
        check_rows(good, bucket + 1, bucket + 1)
    for command in ([b"SET", b"key", b"1", b"NX"], [b"FLUSHALL"], [b"_RELEASE", b"9"]):
        with pytest.raises(ProtocolError, match="page: a row as"):
            check_rows(rows(command), bucket, bucket)


@pytest.mark.parametrize("junk", [b"junk", b"*0\r\n", b"*2\r\n$5\r\n_DROP\r\n$3\r\nke"])
def test_rows_that_are_no_commands_do_not_stop_the_node(junk: bytes) -> None:
    with pytest.raises(ProtocolError, match="page: "):
        check_rows(junk, 0, 16383)
