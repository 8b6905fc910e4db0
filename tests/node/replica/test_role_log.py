"""A new leader makes the refusals of a replica news again."""

import logging

import pytest

from eraft.raft import Reason, Refusal, Role, RoleChange
from tests.sim.opening import opened


def test_a_refusal_is_logged_again_after_there_was_a_leader(
    caplog: pytest.LogCaptureFixture,
) -> None:
    role_log = opened(nodes=1).nodes[1].replicas[1].role_log
    refusal = Refusal(2, Reason.HEARS_LEADER, 5)
    role_log.on_refused(refusal)
    role_log.on_role_changed(RoleChange(Role.FOLLOWER, 6, 3, "the test wants it"))
    caplog.set_level(logging.INFO, "eraft.replica")
    caplog.clear()
    role_log.on_refused(refusal)
    assert refusal.why.value in caplog.text
