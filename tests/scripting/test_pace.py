"""How much of the time of a long script counts."""

import pytest

from eraft.scripting import Pace, Stopped, pace


@pytest.mark.parametrize(("in_command", "slices"), [(False, 3), (True, 51)])
def test_time_in_commands_counts_less(
    monkeypatch: pytest.MonkeyPatch, in_command: bool, slices: int
) -> None:
    ended: list[None] = []
    monkeypatch.setattr(pace, "thread_time", lambda: len(ended))
    paced = Pace(lambda: ended.append(None), 2.52)
    paced.begin_command()
    if not in_command:
        paced.end_command()
    with pytest.raises(Stopped, match="script_time_s"):
        while True:
            paced.end_slice()
    assert len(ended) == slices
