"""The keys that the failures in a batch of ERAFT.REPLAY cost."""

import pytest

from eraft import features
from eraft.shardkv import replay
from eraft.tools.importer.replay import (
    refusals,
    replayer,  # noqa: F401  declares all commands
)
from eraft.tools.importer.replay.checkpoints import Failure


def wrong_keys(batch: str, protocol: int = features.REPLAY_FAILURES) -> str:
    """Return the wrong keys after some commands, of which those with `!` have failed."""
    lines = batch.split(" | ")
    errors = [b"ERR no" if it.startswith("!") else b"" for it in lines]
    failed = replay.read_failed(replay.failed_checkpoint(errors, protocol))
    commands = [it.lstrip("!").encode().split() for it in lines]
    return b" ".join(refusals.wrong_keys(Failure(0, commands, *failed, b"ERR no", 0))).decode()


@pytest.mark.parametrize(
    ("batch", "wanted"),
    [
        ("COPY a before | !SUNIONSTORE a read | RPUSH queue job | INCR read", "a"),
        ("!INCR a | RPUSH queue job | !INCR b", "a b"),
        ("!SADD a m | SUNIONSTORE b a read | SMOVE b c m", "a b c"),
        ("!INCR a | SORT l GET * STORE b | SORT l STORE sorted", "a b"),
        ("!INCR a | !INCR b | DEL a | SET a 1 | COPY a copy", "b"),
        ("!INCR a | FLUSHDB | SET a 1", ""),
    ],
)
def test_a_failure_costs_its_keys_and_those_that_are_made_from_them(batch: str, wanted: str):
    assert wrong_keys(batch) == wanted


def test_before_the_upgrade_no_write_behind_a_failure_is_trusted() -> None:
    batch = "INCR before | !INCR a | !INCR b | INCR c"
    assert wrong_keys(batch, features.REPLAY_FAILURES - 1) == "a b c"
