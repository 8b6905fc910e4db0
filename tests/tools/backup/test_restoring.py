"""The checks before `eraft backup restore`."""

from types import SimpleNamespace
from typing import Any

import pytest

from eraft.tools.backup import restoring


def test_a_cluster_that_still_elects_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    electing = {"gid": 1, "empty": False, "leader": None, "serving": False, "keys": None}
    elected = electing | {"leader": 1, "keys": 0}
    serving = elected | {"serving": True, "keys": 7}
    reports = ({"groups": [group]} for group in (electing, elected, serving))
    monkeypatch.setattr(restoring.status_report, "gather", lambda *_, **__: next(reports))
    nodes: Any = SimpleNamespace(addresses={})
    assert restoring._count_keys(nodes) == 7
