"""The history of each queue's backlog, from which the console draws its charts."""

import pytest

from eraft import limits
from eraft.diagnosis.job_records import Figures, JobQueue, Jobs
from eraft.node.monitoring.queues import backlog_history
from eraft.node.monitoring.queues.backlog_history import BacklogHistory
from tests.node.monitoring.site import Site, jobs

INTERVAL = round(limits.HISTORY_POINT_S / limits.TICK_S)


def report(sampled_ms: int = 0, **waiting: int) -> Jobs:
    return Jobs(
        tuple(
            JobQueue(0, "rq", "rq:", name, "", 1, 0, sampled_ms, False, None, Figures(count))
            for name, count in waiting.items()
        )
    )


def points(history: BacklogHistory, name: str) -> list[int | None]:
    return history.of({"database": 0, "layout": ("rq", "rq:", name, "")})


def test_a_time_without_a_sample_is_a_gap() -> None:
    history = BacklogHistory()
    history.add([report(mail=1)], 1)
    history.add([], 1)
    history.add([report(mail=2)], 3)
    assert points(history, "mail") == [1, None, None, None, 2]


def test_the_newer_of_two_reports_counts() -> None:
    history = BacklogHistory()
    history.add([report(2, mail=5), report(1, mail=9)], 1)
    assert points(history, "mail") == [5]


def test_the_history_has_a_limit_on_its_points_and_on_its_queues(monkeypatch) -> None:
    monkeypatch.setattr(backlog_history, "MAX_QUEUES", 2)
    history = BacklogHistory()
    history.add([report(a=1, b=1, c=1)], 1)
    assert points(history, "c") == []
    history.add([report(a=2, c=2)], 10**9)
    assert len(points(history, "a")) == limits.HISTORY_POINTS
    assert (points(history, "b"), points(history, "c")) == ([], [2])


@pytest.mark.slow
@pytest.mark.ci
def test_a_follower_has_the_backlogs_and_a_benchmark_leaves_no_queue() -> None:
    site = Site()
    site.do("XGROUP CREATE {bench}:eraft-bench-1:stream workers $ MKSTREAM")
    site.wait("BRPOP {bench}:eraft-bench-1:list 0")
    for _ in range(2):
        site.do(f"LPUSH huey.redis.mail {jobs(3)}")
        site.tick(2 * INTERVAL)
    (queue,) = site.page()["job_queues"]
    assert [*dict.fromkeys(queue["backlog"])] == [3, 6]
    site.do("ACL SETUSER blind on nopass +info")
    assert [it["backlog"] for it in site.page(b"blind")["job_queues"]] == [[]]
