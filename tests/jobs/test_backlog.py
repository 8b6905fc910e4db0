"""The age of a backlog, and the change of a number within a minute."""

from random import Random

import pytest

from eraft.jobs.backlog import Backlog, LastMinute

NEXT = {"fifo": lambda rng, n: 0, "lifo": lambda rng, n: -1, "any": lambda rng, n: rng.randrange(n)}


@pytest.mark.parametrize("order", NEXT)
@pytest.mark.parametrize("seed", range(3))
def test_an_age_never_overstates_and_is_close_for_jobs_in_order(order: str, seed: int) -> None:
    rng, jobs, arrivals, backlog = Random(seed), [], 7, Backlog(0, 0, 7)
    for now_s in range(2, 3 * 3600, 2):
        is_behind = now_s // 4000 != 1
        for _ in range(rng.randrange(4)):
            jobs.append(now_s)
            arrivals += 1
        for _ in range(min(rng.randrange(2 if is_behind else 9), len(jobs))):
            jobs.pop(NEXT[order](rng, len(jobs)))
        backlog.note(now_s, len(jobs), arrivals)
        true_s = now_s - jobs[0] if jobs else 0
        assert (0.8 * true_s if order == "fifo" else 0) <= backlog.age_s(now_s) <= true_s
        assert len(backlog._points) <= 64


@pytest.mark.parametrize("order", NEXT)
def test_an_age_that_replicas_pass_on_never_overstates(order: str) -> None:
    rng, jobs, arrivals, cohorts = Random(1), [], 0, {}
    leader, follower = Backlog(0, 0, 0), Backlog(0, 0, 0)
    for now_s in range(1, 2000):  # also the index; the two take their samples in turn
        added = rng.randrange(4)
        jobs, arrivals = jobs + [now_s] * added, arrivals + added
        for _ in range(min(rng.randrange(3), len(jobs))):
            jobs.pop(NEXT[order](rng, len(jobs)))
        if now_s % 500 == 0:
            leader, follower = follower, Backlog(now_s, len(jobs), arrivals, now_s)
        elif now_s % 2:
            leader.note(now_s, len(jobs), arrivals, now_s)
            cohorts = leader.cohorts(now_s)
            assert all(age_s <= now_s - jobs[count - 1] for count, age_s in cohorts.items())
        else:
            follower.note(now_s, len(jobs), arrivals, now_s)
            for count, age_s in cohorts.items() if now_s % 500 < 10 else ():
                follower.inherit(count, now_s - age_s, now_s - 1)
    assert order != "fifo" or follower.age_s(now_s) > 0.8 * (now_s - jobs[0])


def test_jobs_from_before_the_history_are_as_old_as_that() -> None:
    backlog = Backlog(100, 2, 0)
    backlog.note(110, 2, 1)
    assert (backlog.age_s(110), backlog.is_inherited) == (10, True)
    backlog.note(120, 1, 1)
    assert (backlog.age_s(120), backlog.is_inherited) == (10, False)


@pytest.mark.parametrize(("length", "arrivals", "age_s"), [(5, 1, 0), (9, 5, 20), (5, 10, 0)])
def test_jobs_that_replace_others_or_were_not_counted_are_new(length, arrivals, age_s) -> None:
    backlog = Backlog(0, 5, 5)
    backlog.note(20, length, arrivals)
    assert backlog.age_s(20) == age_s
    backlog.note(30, 1, arrivals)
    assert backlog.age_s(30) == 10


def test_a_change_is_of_the_last_minute() -> None:
    minute = LastMinute()
    changes = {it: minute.change(it, 10 * min(it, 170)) for it in range(0, 242, 2)}
    assert [changes[it] for it in (0, 10, 100, 200, 240)] == [None, 100, 600, 300, 0]
    assert (minute.change(242, None), minute.change(244, 1), minute.change(364, 9)) == (
        None,
        None,
        4,
    )
