"""Throttling of a move: the pauses between its pages."""

import pytest

from eraft.node.moves.move_source import MOVE_COMMAND_S, MOVE_REST_S, Pace

pytestmark = pytest.mark.slow


MANY = 1_000_000


def test_a_move_does_not_rest_while_no_client_sends_anything() -> None:
    pace = Pace(7, now_s=1.0)
    assert pace.next_s(7, now_s=1.5) == 1.5


def test_a_move_rests_for_each_command_but_not_longer_than_its_page_took() -> None:
    pace = Pace(0, now_s=1.0)
    assert pace.next_s(10, now_s=1.1) == pytest.approx(1.1 + 10 * MOVE_COMMAND_S)
    rested_s = pace.next_s(MANY, now_s=1.2)
    assert 1.2 < rested_s < 1.3
    assert pace.next_s(2 * MANY, now_s=rested_s + 0.05) == pytest.approx(rested_s + 0.1)
    assert pace.next_s(3 * MANY, now_s=9.0) == 9.0 + MOVE_REST_S


def test_a_new_leader_that_counts_from_zero_again_does_not_matter() -> None:
    pace = Pace(MANY, now_s=1.0)
    assert pace.next_s(0, now_s=1.5) == 1.5
