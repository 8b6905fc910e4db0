"""The locks of BullMQ's workers while very many delayed jobs are promoted."""

import pytest

from eraft import limits
from eraft.tools.cluster_client.admin import encode
from tests.node.monitoring.site import SAMPLE, Site

pytestmark = [pytest.mark.slow, pytest.mark.ci]
SECOND = round(1 / limits.TICK_S)
LOCK_MS = 30_000
MAIL, OTHER = "bull:{q}mail:", "bull:{q}other:"
PROMOTE = """
local due = redis.call('ZRANGE', KEYS[1], 0, ARGV[1] - 1)
return redis.call('ZREM', KEYS[1], unpack(due))"""


def with_queues(
    mode: str = "standalone", due_in_s: int = -1, jobs: int = 10_000, database: int = 0
) -> Site:
    """Return a cluster that knows two queues, of which the first has delayed jobs."""
    site = Site(mode)
    site.do(f"SELECT {database}")
    score = (site.world.nodes[1].turn.wall_ms + 1000 * due_in_s) << 12
    site.do(encode("ZADD", MAIL + "delayed", *(it for n in range(jobs) for it in (score, n))))
    for base in (MAIL, OTHER):
        site.do(f"HSET {base}meta version 6", f"XADD {base}events * event added")
    site.tick(3 * SAMPLE)
    return site


def take(site: Site, base: str, job: str = "job", lock_ms: int = LOCK_MS) -> None:
    site.do(f"LPUSH {base}active {job}", f"SET {base}{job}:lock token PX {lock_ms}")
    site.do(f"HSET {base}{job} processedOn 1")


def promote(site: Site, seconds: int, jobs: int = 1000) -> None:
    for _ in range(seconds):
        site.do(encode("EVAL", PROMOTE, 1, MAIL + "delayed", jobs))
        site.tick(SECOND)


def used_ms(site: Site, base: str, job: str = "job") -> int:
    return LOCK_MS - int(site.do(f"PTTL {base}{job}:lock")[1:])


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_the_locks_of_all_queues_run_down_slowly_during_a_burst(mode: str) -> None:
    site = with_queues(mode)
    promote(site, 2)
    take(site, MAIL)
    take(site, OTHER)
    promote(site, 8)
    assert 0 < used_ms(site, MAIL) < 2000
    assert 0 < used_ms(site, OTHER) < 2000


def test_a_lock_expires_as_usual_once_the_burst_is_over() -> None:
    site = with_queues(jobs=3000)
    take(site, MAIL)
    promote(site, 3)
    site.tick(2 * SECOND)
    before_ms = used_ms(site, MAIL)
    site.tick(5 * SECOND)
    assert used_ms(site, MAIL) - before_ms >= 5000


@pytest.mark.parametrize(("due_in_s", "jobs"), [(3600, 1000), (-1, 100)])
def test_no_lock_is_extended_unless_a_thousand_due_jobs_leave(due_in_s: int, jobs: int) -> None:
    site = with_queues(due_in_s=due_in_s)
    take(site, MAIL)
    promote(site, 5, jobs)
    assert used_ms(site, MAIL) >= 5000


def test_a_backlog_in_another_database_is_no_burst() -> None:
    site = with_queues(database=3)
    take(site, MAIL)
    promote(site, 5, jobs=100)
    assert used_ms(site, MAIL) >= 5000


def test_the_lock_of_a_dead_worker_expires_even_if_the_burst_goes_on(monkeypatch) -> None:
    monkeypatch.setattr(limits, "BURST_LOCK_SHARE", 0.5)
    site = with_queues()
    promote(site, 2)
    take(site, MAIL, lock_ms=3000)
    promote(site, 4)
    assert site.do(f"EXISTS {MAIL}job:lock") == b":1\r\n"
    promote(site, 3)
    assert site.do(f"EXISTS {MAIL}job:lock") == b":0\r\n"


def test_an_extension_does_not_undo_a_renewal_that_it_has_not_seen() -> None:
    site = with_queues("cluster")
    take(site, MAIL)
    for tick in range(4 * SECOND):
        lock_ms = (tick + 2) * LOCK_MS
        site.do(f"PEXPIRE {MAIL}job:lock {lock_ms}")
        assert int(site.do(f"PTTL {MAIL}job:lock")[1:]) > lock_ms - 1000
        if tick % SECOND == 0:
            site.do(encode("EVAL", PROMOTE, 1, MAIL + "delayed", 1000))
        site.tick(1)


def test_the_lock_of_a_job_that_is_listed_twice_is_extended_once() -> None:
    site = with_queues()
    promote(site, 2)
    take(site, MAIL)
    site.do(encode("LPUSH", MAIL + "active", *range(2000), "job"))
    promote(site, 5)
    assert 0 < used_ms(site, MAIL) < 2000


def test_a_job_without_a_lock_or_without_a_ttl_is_left_as_it_is() -> None:
    site = with_queues()
    site.do(f"LPUSH {MAIL}active stalled eternal", f"SET {MAIL}eternal:lock token")
    site.do(f"HSET {MAIL}eternal processedOn 1")
    promote(site, 4)
    assert site.do(f"PTTL {MAIL}stalled:lock", f"PTTL {MAIL}eternal:lock") == b":-2\r\n:-1\r\n"


def test_keys_that_only_look_like_a_queue_keep_their_ttls() -> None:
    site, shop = with_queues(), "shop:{q}orders:"
    site.do(f"INCR {shop}id", f"LPUSH {shop}active 42")
    site.tick(3 * SAMPLE)
    promote(site, 2)
    site.do(f"SET {shop}42:lock token PX {LOCK_MS}")
    promote(site, 5)
    assert used_ms(site, shop, "42") >= 5000


def test_a_lock_gets_no_long_freeze_back_that_it_has_not_lived_through() -> None:
    site = with_queues()
    promote(site, 3)
    site.do(encode("EVAL", PROMOTE, 1, MAIL + "delayed", 1000))
    clocks = site.world.clocks
    site.world.clocks = lambda node: (clocks(node)[0] + 3_600_000, clocks(node)[1] + 3600)
    site.client = site.world.connect(site.world.leader(1))
    take(site, MAIL)
    promote(site, 1)
    site.tick(5 * SECOND)
    assert -1000 * limits.BURST_GAP_S < used_ms(site, MAIL) < 0


def test_a_queue_that_is_known_by_several_names_gets_each_extension_once() -> None:
    site, base, jobs = with_queues(), "bull:a:b:", 3000
    for it in ("bull:x:", base):
        site.do(f"INCR {it}id", f"HSET {it}waiting opts 1", f"LPUSH {it}wait waiting")
    site.do(encode("LPUSH", base + "active", *range(jobs)), f"HSET {base}0 processedOn 1")
    site.tick(3 * SAMPLE)
    site.admin("META", "WATCH", 0, "a:b", 60)
    site.tick(4 * SAMPLE)
    promote(site, 2)
    site.do(*(f"SET {base}{it}:lock token PX {LOCK_MS}" for it in range(jobs)))
    promote(site, 7)
    assert -1000 < used_ms(site, base, "0") < 2000


def test_the_oldest_locks_are_extended_in_a_queue_with_more_than_the_limit() -> None:
    site = with_queues()
    promote(site, 2)
    take(site, MAIL, "oldest")
    site.do(encode("LPUSH", MAIL + "active", *range(limits.BURST_LOCKS - 2)))
    take(site, MAIL, "last")
    take(site, MAIL, "beyond")
    promote(site, 5)
    assert used_ms(site, MAIL, "oldest") < 2000
    assert used_ms(site, MAIL, "last") < 2000
    assert used_ms(site, MAIL, "beyond") >= 5000


@pytest.mark.parametrize("watched", [MAIL, OTHER])
def test_a_queue_needs_no_place_among_the_watched_ones(monkeypatch, watched: str) -> None:
    monkeypatch.setattr(limits, "QUEUES_WATCHED", 1)
    site = with_queues()
    site.do(encode("LPUSH", watched + "wait", *range(50_000)))
    site.tick(4 * SAMPLE)
    assert [*site.queues()] == [watched.removeprefix("bull:").removesuffix(":")]
    promote(site, 2)
    take(site, OTHER)
    promote(site, 8)
    assert 0 < used_ms(site, OTHER) < 2000
