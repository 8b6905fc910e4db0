"""Log messages about node processes that have exited."""

import signal

import pytest

from eraft.tools.supervisor.machines import cgroups
from eraft.tools.supervisor.machines.keeper import Keeper


def test_each_kill_for_memory_explains_one_end(monkeypatch: pytest.MonkeyPatch) -> None:
    kills = 5
    monkeypatch.setattr(cgroups, "oom_kills", lambda: kills)
    keeper = Keeper()
    kills += 1
    assert "lack of memory" in keeper._why(-signal.SIGKILL)
    assert keeper._why(-signal.SIGKILL) == "SIGKILL"


def test_a_signal_without_a_name_is_named_by_its_number() -> None:
    assert Keeper()._why(-40) == "signal 40"
