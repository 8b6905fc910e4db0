"""Writes of workers that look like those of producers, or like any other."""

import pytest

from eraft._impl import resp
from eraft.node.admission.full_disks import urgency_and_role
from eraft.node.replica.disk_space import Role
from eraft.shardkv.transactions import EXEC
from eraft.shardkv.urgency import Urgency


@pytest.mark.parametrize(
    "parts",
    [
        ["ZREM rq:wip:q 1", "HSET rq:job:1 origin q", "ZADD rq:scheduled:q 9 1"],
        ["ZREM asynq:{q}:retry 1", "HSET asynq:{q}:t:1 msg m", "ZADD asynq:{q}:scheduled 9 1"],
    ],
)
def test_a_request_that_removes_a_job_and_schedules_it_is_no_producer_s(parts: list[str]) -> None:
    commands = [it.encode().split() for it in parts]
    together = [EXEC, commands[0][1], b"", resp.encode(commands, 0, len(commands), 2)]
    assert urgency_and_role(together)[0] is Urgency.EXCHANGE


def test_celery_gets_the_lock_under_which_it_restores_the_jobs_of_dead_workers() -> None:
    lock = b"SET unacked_mutex token NX PX 300000".split()
    assert urgency_and_role(lock) == (Urgency.EXCHANGE, Role.WORKER)
