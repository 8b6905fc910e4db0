"""Ages and alerts of job queues where the signs are old, and the bounds of their records."""

from unittest.mock import Mock

import pytest

from eraft import limits
from eraft.diagnosis.job_records import Cohort, Figures, JobQueue
from eraft.jobs.declaration import QueueId
from eraft.node.monitoring.queues.watched_queue import WatchedQueue
from tests.node.monitoring.site import SAMPLE, Site
from tests.node.relay.fronts import leader_of

AN_HOUR_OLD = Figures(waiting=2, oldest_s=3600)


def reported(index: int) -> JobQueue:
    """Return the record of a leader that knows one job to be an hour old."""
    cohorts = (Cohort(0, 1, 3600),)
    return JobQueue(0, "unknown", "", "q", "", 1, index, 1, False, 600, AN_HOUR_OLD, cohorts)


def sample(queue: WatchedQueue, length: int, *, now_s: int, index: int) -> int | None:
    """Return the age of a list that gets no jobs."""
    replies = {"call.return_value": length, "arrivals.return_value": 0, "blocked.return_value": 0}
    queue.sample(Mock(now_ms=1000 * now_s, **replies), now_s, index)
    return queue.figures.oldest_s


@pytest.fixture
def queue() -> WatchedQueue:
    """A list with two jobs, on a replica that has just started."""
    queue = WatchedQueue(QueueId("unknown", b"", b"q"), b"q", 1)
    sample(queue, 2, now_s=1, index=10)
    return queue


def test_an_age_that_was_taken_over_ends_when_a_job_leaves(queue: WatchedQueue) -> None:
    queue.inherit(reported(10), 1)
    assert sample(queue, 2, now_s=3, index=10) == 3602
    assert sample(queue, 1, now_s=5, index=11) == 4


@pytest.mark.parametrize(("index", "age_s"), [(10, 4), (11, 3602), (12, 4)])
def test_an_age_is_only_taken_over_for_the_same_jobs(queue: WatchedQueue, index, age_s) -> None:
    sample(queue, 1, now_s=3, index=11)
    queue.inherit(reported(index), 3)
    assert sample(queue, 1, now_s=5, index=11) == age_s


@pytest.mark.parametrize("paused", [False, True])
def test_the_jobs_of_a_paused_queue_are_not_too_old(paused: bool) -> None:
    figures = AN_HOUR_OLD._replace(paused=paused)
    assert JobQueue(0, "rq", "rq:", "q", "", 1, 1, 1, False, 600, figures).is_old != paused


@pytest.mark.slow
@pytest.mark.ci
def test_a_dramatiq_worker_that_holds_a_job_lives_only_while_its_heart_beats(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 1.0)
    site = Site()
    now_ms = site.world.nodes[1].turn.wall_ms
    for name, beat_ms in (("busy", now_ms), ("dead", now_ms - 61_000)):
        site.do(
            f"ZADD dramatiq:__heartbeats__ {beat_ms} {name}",
            f"HSET dramatiq:{name}.msgs 1 held 2 waiting",
            f"SADD dramatiq:__acks__.{name}.{name} 1",
            f"RPUSH dramatiq:{name} 2",
        )
    assert site.stuck() == {"dead"}


@pytest.mark.slow
@pytest.mark.ci
def test_only_so_many_queues_without_room_are_remembered(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUES_WATCHED", 2)
    monkeypatch.setattr(limits, "QUEUES_OMITTED", 3)
    site = Site()
    site.do(*(f"RPUSH asynq:{{{it}}}:pending job" for it in range(9)))
    assert (len(site.queues()), site.page()["omitted_queues"]) == (2, 3)


@pytest.mark.slow
@pytest.mark.ci
def test_the_last_report_of_a_dead_node_is_not_shown_for_long(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_REPORT_S", 3.0)
    site = Site()
    site.do("CONFIG SET watched-queues 0:q=60")
    assert {*site.queues()} == {"q"}
    site.world.crash(leader_of(site.world))
    site.tick(SAMPLE)
    site.admin("META", "WATCH", 0, "q", "NONE")
    assert site.queues() == {}
