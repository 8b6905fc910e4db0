"""Commands wait for the leader of a group before they change its members."""

from typing import Any

import pytest

from eraft.tools.cluster_client import status_report
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle.member_changes import Members


def test_the_wait_continues_although_no_node_answers_for_a_moment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    leaderless, led = ({"groups": [{"gid": 1, "leader": it}], "nodes": []} for it in (None, 2))
    reports = iter([leaderless, None, led])

    def gather(_: object) -> Any:
        if (report := next(reports)) is None:
            raise CommandFailed("no node answers")
        return report

    monkeypatch.setattr(status_report, "gather", gather)
    monkeypatch.setattr(status_report, "leader_of", lambda group: group["leader"])
    said: list[str] = []
    assert Members({1: "10.0.0.1:1"}, said.append, 60.0).wait_led(1)["leader"] == 2
    assert said == ["waiting: group 1 has no leader", "waiting: no node answers"]
