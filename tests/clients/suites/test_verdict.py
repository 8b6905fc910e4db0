"""A repeated test excuses only a failure that a delay can explain."""

import pytest

from tests.clients.suites.verdict import REPEATS, judge

TEST = "file.py::test_one[pool]"
LATE = "E   assert None == 'message'"


def verdict_of(*attempts, patterns=()):
    outcomes = iter(attempts)
    verdict = judge(lambda _: next(outcomes), ["file.py"], patterns)
    return [kind for kind, tests in verdict._asdict().items() if TEST in tests]


def test_a_late_reply_is_excused_once_the_test_passes():
    assert verdict_of({TEST: ""}) == ["passed"]
    assert verdict_of({TEST: LATE}, {TEST: LATE}, {TEST: ""}) == ["repeated"]
    assert verdict_of(*[{TEST: LATE}] * (1 + REPEATS), {TEST: ""}) == ["failed"]


def test_a_test_that_does_not_run_again_has_failed():
    assert verdict_of({TEST: LATE}, *[{}] * REPEATS) == ["failed"]


@pytest.mark.parametrize("error", ["E   redis.exceptions.ConnectionError", "ReplyError: NOSCRIPT"])
def test_an_error_is_never_excused(error):
    assert verdict_of({TEST: error}, {TEST: ""}) == ["failed"]
    assert verdict_of({TEST: LATE}, {TEST: error}, {TEST: ""}) == ["failed"]


def test_a_pattern_leaves_out_only_whole_names():
    assert verdict_of({TEST: "ReplyError"}, patterns=["test_one"]) == ["left_out"]
    assert verdict_of({TEST: "ReplyError"}, patterns=["test_on", "one"]) == ["failed"]


def test_a_pattern_can_leave_out_only_one_failure():
    patterns = ["test_one => is late"]
    assert verdict_of({TEST: "ReplyError: it is late"}, patterns=patterns) == ["left_out"]
    assert verdict_of({TEST: "ReplyError: out of order"}, patterns=patterns) == ["failed"]
