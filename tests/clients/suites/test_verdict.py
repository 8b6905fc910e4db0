"""Only a listed test is excused, and only for the failure that its entry names."""

import re

import pytest

from tests.clients.suites.runners import SUITES
from tests.clients.suites.verdict import REPEATS, Excuse, Excuses, judge

TEST = "file.py::test_one[pool]"
OTHER = "file.py::test_two"
LATE = "    assert receive() == 'message'\nE   assert None == 'message'"
WRONG = "    assert receive() == 'message'\nE   assert 'other' == 'message'"
LATENESS = [Excuse("It is impatient.", ["test_one"], ["^E +assert None =="])]
REPEATING = Excuses(repeat=LATENESS)


def verdict_of(*attempts, excuses=REPEATING, test=TEST):
    """Return the verdict on a test. The judge has to use up all attempts, and ask for no more."""
    left = list(attempts)
    verdict = judge(lambda _: left.pop(0), ["file.py"], excuses)
    assert not left
    return [kind for kind, tests in verdict._asdict().items() if test in tests]


def test_a_listed_failure_is_excused_once_the_test_passes():
    assert verdict_of({TEST: ""}) == ["passed"]
    assert verdict_of({TEST: LATE}, {TEST: LATE}, {TEST: ""}) == ["repeated"]
    assert verdict_of(*[{TEST: LATE}] * (1 + REPEATS)) == ["failed"]


@pytest.mark.parametrize("test", [OTHER, "file.py::test_one_more", "file.py::a_test_one"])
def test_a_test_that_is_not_listed_fails_at_once(test):
    assert verdict_of({test: LATE}, test=test) == ["failed"]


def test_another_failure_of_a_listed_test_is_final_at_any_attempt():
    assert verdict_of({TEST: WRONG}) == ["failed"]
    assert verdict_of({TEST: LATE}, {TEST: WRONG}) == ["failed"]


def test_a_test_does_not_borrow_the_failure_of_another_entry():
    excuses = Excuses(repeat=[*LATENESS, Excuse("It races.", ["test_two"], ["'other'"])])
    assert verdict_of({TEST: WRONG}, excuses=excuses) == ["failed"]


def test_a_test_that_does_not_run_again_has_failed():
    assert verdict_of({TEST: LATE}, *[{}] * REPEATS) == ["failed"]


def test_a_failed_test_gains_nothing_by_running_along_with_a_repeated_one():
    assert verdict_of({TEST: LATE, OTHER: WRONG}, {TEST: "", OTHER: ""}, test=OTHER) == ["failed"]


@pytest.mark.parametrize("error", ["E   redis.exceptions.ConnectionError", "ReplyError: NOSCRIPT"])
def test_an_error_is_never_taken_for_a_delay(error):
    assert verdict_of({TEST: f"{error}\n{LATE}"}) == ["failed"]


def test_a_test_is_left_out_only_for_its_listed_failure():
    excuses = Excuses(left_out=LATENESS)
    assert verdict_of({TEST: LATE}, excuses=excuses) == ["left_out"]
    assert verdict_of({TEST: WRONG}, excuses=excuses) == ["failed"]


@pytest.mark.parametrize("suite", SUITES)
def test_each_excuse_gives_a_reason_and_accepts_no_arbitrary_failure(suite):
    excuses = Excuses.of(suite)
    arbitrary = f"{WRONG}\nE   AssertionError: 1 != 2\nAssertionError: expected 'a' to be 'b'"
    for excuse in (*excuses.repeat, *excuses.left_out):
        assert excuse.why.endswith(".")
        assert excuse.tests and excuse.failures
        assert not [it for it in excuse.failures if re.search(it, arbitrary, re.MULTILINE)]
