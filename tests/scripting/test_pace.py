"""Which slices of a long script count towards its time."""

import pytest

from eraft import limits
from eraft.scripting import Pace, Stopped, pace


@pytest.fixture
def paced(monkeypatch: pytest.MonkeyPatch) -> Pace:
    """A script with three seconds; each slice takes one."""
    now_s = [0]

    def give_way() -> None:
        now_s[0] += 1

    monkeypatch.setattr(pace, "thread_time", lambda: now_s[0])
    found = Pace(give_way, 3)
    found.in_script = True
    give_way()
    return found


def test_a_loop_over_commands_that_pause_once_is_stopped(paced: Pace) -> None:
    with pytest.raises(Stopped, match="script_time_s"):
        for _ in range(2):
            paced.renew()
            paced.pause_command()


def test_one_command_may_take_longer_than_the_script(paced: Pace) -> None:
    for _ in range(int(limits.LONG_RUN_S)):
        paced.pause_command()
    with pytest.raises(Stopped, match="its commands take"):
        paced.pause_command()


def test_a_transaction_may_take_longer_than_its_scripts(paced: Pace) -> None:
    paced.in_script = False
    for _ in range(10):
        paced.renew()
