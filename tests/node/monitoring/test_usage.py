"""Queues, databases and disks, as the console, the metrics and `eraft status` get them."""

import json

import pytest
from prometheus_client.parser import text_string_to_metric_families

from eraft import limits
from eraft.cli.admin import encode
from eraft.diagnosis import problems, usage_problems
from eraft.diagnosis.usage_records import Database, Disk, Usage
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.monitoring.metrics import Exposition
from eraft.node.monitoring.overview import Overview
from eraft.node.monitoring.usage import view
from eraft.node.monitoring.usage.backlog import Backlog
from eraft.node.monitoring.usage.meter import DiskTrend
from tests.node.monitoring.watched import Watched
from tests.node.relay.fronts import answer, gid_of, leader_of
from tests.sim.opening import opened

pytestmark = pytest.mark.slow
SAMPLE = round(limits.USAGE_SAMPLE_S / limits.TICK_S)
JOB = "j" * 100


class Site(Watched):
    """A cluster whose nodes all watch, and a client of it."""

    def __init__(self, mode: str = "standalone", groups: int = 1) -> None:
        self.world = opened(groups, 3, mode=mode)
        self.watches = {it: Watch(node) for it, node in self.world.nodes.items()}
        self.tick(3 * SAMPLE)
        self.node_id = self.world.others(self.world.leader(1))[0] if groups == 1 else 1
        self.client = self.world.connect(
            self.node_id if mode == "standalone" else self.world.leader(1)
        )

    def do(self, *commands: str | bytes) -> bytes:
        encoded = (encode(*it.split()) if isinstance(it, str) else it for it in commands)
        replies = answer(self.world, self.client, *encoded)
        assert b"\n-" not in b"\n" + replies, replies
        return replies

    def run(self, *commands: str | bytes, samples: int = 8) -> None:
        """Send the commands before each sample; `#` stands for its number."""
        for n in range(samples):
            self.do(*(it.replace("#", str(n)) if isinstance(it, str) else it for it in commands))
            self.tick(SAMPLE)

    def wait(self, command: str) -> None:
        self.world.connect(self.node_id).send(command)
        self.tick(2)

    def page(self, user: bytes | None = None) -> dict:
        node = self.world.nodes[self.node_id]
        return json.loads(Overview(node, self.watches[self.node_id]).body(self._reader(user)))

    def _reader(self, user: bytes | None):
        return user and self.world.nodes[self.node_id].authenticator.accounts[user].permissions

    def queues(self) -> dict[str, dict]:
        self.tick(2 * SAMPLE)
        return {it["name"]: it for it in self.page()["queues"]}

    def stuck(self) -> set[str]:
        return {name for name, it in self.queues().items() if it["stuck_s"] is not None}

    def metrics(self, user: bytes | None = None) -> dict[str, list]:
        leader, texts = leader_of(self.world), []
        with self.world.acting(leader) as node:
            Exposition(node, self.watches[leader]).get(texts.append, self._reader(user))
        self.world.until(lambda: bool(texts))
        return {it.name: it.samples for it in text_string_to_metric_families(texts[0].decode())}


@pytest.fixture
def site(monkeypatch) -> Site:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 9.0)
    return Site()


def jobs(count: int, job: str = JOB) -> str:
    return " ".join([job] * count)


@pytest.mark.ci
def test_only_queues_that_grow_while_nothing_is_taken_are_stuck(site: Site) -> None:
    site.do(
        *(f"RPUSH {it} {jobs(300)}" for it in ("slow", "equal", "resting")),
        f"RPUSH large {jobs(3, 'x' * 5000)}",
        *(f"XGROUP CREATE {it} g 0 MKSTREAM" for it in ("unread", "read")),
        "ZADD busy:queue 0 a 0 b 0 c 0 d 0 e 0 f 0 g 0 h 0 i 999 z",
    )
    site.run(
        "LPUSH left #",
        f"RPUSH right {jobs(20)}",
        "LPUSH slow a# b#",
        "RPOP slow",
        f"RPUSH equal {jobs(5)}",
        "LPOP equal",
        f"RPUSH large {'y' * 5000}#a {'y' * 5000}#b {'y' * 5000}#c",
        "LPOP large 2",
        "LPUSH capped #",
        "LTRIM capped 0 4",
        "ZADD index # m#",
        "ZADD arq:queue # m#",
        "ZADD busy:queue 5 m# 6 n#",
        "ZPOPMIN busy:queue",
        *(f"XADD {it} * a b" for it in ("log", "unread", "read", "read")),
        "XREADGROUP GROUP g c COUNT 1 STREAMS read >",
    )
    assert site.stuck() == {"left", "right", "arq:queue", "unread"}
    page = site.page()
    assert page["headline"] == 'Queue "right" in db0 and 3 more are stuck'
    assert page["problems"][0]["why"].startswith("It has 160 jobs, ")
    assert page["alarms"][-1] == "1 more queue is stuck."
    (group,) = site.queues()["read"]["groups"]
    assert group == {"name": "g", "lag": 8, "pending": 8, "workers": 0, "stuck_s": None}
    site.do("RPOP left", "DEL right", "ZPOPMAX arq:queue", "XREADGROUP GROUP g c STREAMS unread >")
    assert (site.stuck(), site.page()["headline"]) == (set(), problems.ALL_SERVED)


@pytest.mark.ci
def test_a_stream_is_stuck_if_any_of_its_groups_is(site: Site) -> None:
    site.do(*(f"XGROUP CREATE events {it} 0 MKSTREAM" for it in "abc"))
    site.run("XADD events * f v", *(f"XREADGROUP GROUP {it} w STREAMS events >" for it in "ac"))
    assert site.stuck() == {"events"}
    assert site.page()["problems"][0]["why"].startswith('Consumer group "b" has 8 entries to read')


@pytest.mark.ci
def test_a_burst_is_stuck_and_stays_so_under_another_leader(site: Site) -> None:
    site.do("SELECT 3", f"RPUSH mail {jobs(1000, 'j')}", f"RPUSH few {jobs(999, 'j')}")
    assert site.stuck() == set()
    site.tick(4 * SAMPLE)
    site.world.crash(leader_of(site.world))
    site.tick(2 * SAMPLE)
    assert site.stuck() == {"mail"}
    assert site.page()["headline"] == 'Queue "mail" in db3 is stuck'


@pytest.mark.ci
def test_a_restart_finds_the_queues_and_takes_them_for_no_growth(site: Site) -> None:
    site.do(f"RPUSH old {jobs(2000)}", "ZADD z 1 a 2 b", "SET text v", "HSET hash f v")
    for node_id in (1, 2, 3):
        site.world.stop(node_id)
    for node_id in (1, 2, 3):
        site.start(node_id)
    site.tick(8 * SAMPLE)
    found = {name: (it["length"], it["stuck_s"]) for name, it in site.queues().items()}
    assert found == {"old": (2000, None), "z": (2, None)}


@pytest.mark.ci
def test_workers_are_counted_at_the_queue_that_they_serve(site: Site) -> None:
    site.do("XGROUP CREATE events g $ MKSTREAM", "XGROUP CREATE events h $")
    for command in (
        "BRPOP celery celery\x06\x163 0",
        "BRPOP celery 0",
        "BZPOPMIN bull:mail:marker 0",
        "BZPOPMIN sorted 0",
        "XREADGROUP GROUP h c BLOCK 0 STREAMS events >",
    ):
        site.wait(command)
    queues = site.queues()
    workers = {name: it["workers"] for name, it in queues.items()}
    assert workers == {"celery": 2, "bull:mail:wait": 1, "sorted": 1, "events": 1}
    assert [it["workers"] for it in queues["events"]["groups"]] == [0, 1]
    site.run("ZADD sorted 1 a# 2 b#")
    assert site.stuck() == {"sorted"}


@pytest.mark.ci
@pytest.mark.parametrize("end", ["FLUSHDB", "FLUSHALL", "SET q text", "PEXPIRE q 1", "RENAME h q"])
def test_a_queue_that_is_gone_is_not_shown(site: Site, end: str) -> None:
    site.do(f"RPUSH q {jobs(100)}", "HSET h f v")
    assert [*site.queues()] == ["q"]
    site.do(end)
    assert site.queues() == {}


@pytest.mark.ci
def test_among_many_queues_the_longest_and_the_stuck_one_are_found(site: Site) -> None:
    site.do(*(f"RPUSH q{n} {jobs(1 + n % 3, 'j')}" for n in range(2000)))
    site.do(f"RPUSH long {jobs(500, 'j')}", "ZADD z 1 a")
    site.run(f"RPUSH stuck {jobs(150)}", "RPUSH history a b c")
    queues = site.queues()
    assert (site.stuck(), len(queues)) == ({"stuck"}, 2 + limits.QUEUES_SHOWN)
    assert (queues["long"]["length"], "z" in queues, site.page()["more_queues"]) == (
        500,
        True,
        True,
    )
    for node in site.world.nodes.values():
        assert len(node.replicas[1].rows.longest.known) <= limits.QUEUES_WATCHED + 1
    assert len(site.metrics()["eraft_queue_length"]) == len(queues)
    site.do(*(f"DEL q{n}" for n in range(2000)))
    site.run("RPUSH new a", samples=2)
    assert "new" in site.queues()


@pytest.mark.ci
def test_names_are_text_and_only_for_those_who_may_read_them(site: Site) -> None:
    names = (b'web:"}\n`<b>\xff', b"secret", b"web:" + b"x" * 300 + b":public")
    site.do("ACL SETUSER web on nopass +info ~web:*", "ACL SETUSER all on nopass +info %R~*")
    site.do("ACL SETUSER writer on nopass +info %W~*", "XGROUP CREATE hidden private 0 MKSTREAM")
    site.run(*(encode("RPUSH", it, "j") for it in names), "RPUSH secret j", "XADD hidden * a b")
    escaped = r"web:\"}\x0a\x60<b>\xff"
    assert {it["name"] for it in site.page(b"web")["queues"]} == {escaped, None}
    assert site.page(b"web")["headline"].startswith("A queue that you may not read in db0 and 3")
    assert [it.labels["queue"] for it in site.metrics(b"web")["eraft_queue_length"]] == [escaped]
    for shown in (site.page(b"writer"), site.metrics(b"writer")):
        assert not any(it in str(shown) for it in ("secret", "hidden", "private", "web:"))
    assert site.metrics(b"writer")["eraft_queues_stuck"][0].value == 4
    assert site.page(b"all")["queues"] == site.page()["queues"]
    site.do(encode("RPUSH", names[2] + b"2", "j"))
    assert sum(it.startswith("web:" + "x" * 252 + "...") for it in site.queues()) == 2


@pytest.mark.system
def test_databases_have_keys_bytes_and_the_clients_of_all_nodes(site: Site) -> None:
    for node_id in (1, 2, 3):
        answer(site.world, site.world.connect(node_id), "SELECT 5")
    site.do("SELECT 2", *(f"SET key{n} {JOB}" for n in range(6000)))
    site.do(*[f"RPUSH q {jobs(1000)}"] * 9, "LTRIM q 6000 -1", "SELECT 4", "SET a b")
    site.tick(45 * SAMPLE)
    large, small, empty = site.page()["databases"]
    assert (large["database"], large["keys"], large["clients"]) == (2, 6001, 0)
    assert large["size_bytes"] == pytest.approx(6000 * 135 + 3000 * 105, rel=0.15)
    assert (small["keys"], small["clients"], 0 < small["size_bytes"] < 50) == (1, 1, True)
    assert (empty["database"], empty["keys"], empty["clients"]) == (5, None, 3)


@pytest.mark.ci
def test_cluster_mode_has_queues_and_no_databases(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 9.0)
    site = Site("cluster")
    site.run("RPUSH {db3}q a")
    assert site.page()["headline"] == 'Queue "{db3}q" is stuck'


def test_standalone_mode_says_which_databases_are_not_served() -> None:
    site = Site(groups=2)
    other = next(it for it in range(16) if gid_of(site.world, it) != gid_of(site.world))
    spans = tuple((a, b) for a, b, gid in site.world.table.buckets if gid == gid_of(site.world))

    def headline(*used: int) -> str:
        groups = {1: problems.GroupState((1,), leader=False, ranges=spans)}
        state = problems.State(1, {}, groups, standalone=True, used=frozenset(used))
        (problem,) = found = problems.find(state)
        assert "its databases are not served" in problem.what
        return problems.headline(state, found)

    assert headline(0) == "No key is served"
    assert headline(0, other) == "db0 is not served"
    assert headline(other).count("db") == 8
    site.do("SET a b")
    site.tick(SAMPLE)
    assert site.watches[1]._state.used == {0}


def test_the_trend_is_of_the_last_minute() -> None:
    backlog = Backlog(0, 0)
    for second in range(2, 202, 2):
        backlog.note(second, 10 * min(second, 170), taken=False)
        if second in (10, 100):
            assert backlog.per_minute(second) == 600
    assert (backlog.per_minute(200), backlog.per_minute(300)) == (300, 0)


def test_a_list_that_nobody_ever_served_becomes_data() -> None:
    backlog = Backlog(0, 0)
    backlog.note(2, 5000, taken=False)
    assert [backlog.stuck_s(it, had_workers=False) for it in (31, 32, 3700)] == [None, 30, None]
    assert backlog.stuck_s(3700, had_workers=True) == 3698


@pytest.mark.parametrize(
    ("lost_bytes", "full_in_s"),
    [
        (lambda s: 1000 * s, 6400),
        (lambda s: 1000 * (s % 400), None),
        (lambda s: (s > 900) << 22, None),
    ],
    ids=["fills", "compactions", "one-import"],
)
def test_only_a_disk_that_keeps_filling_has_an_end(lost_bytes, full_in_s) -> None:
    trend = DiskTrend()
    for second in range(0, 3601, 2):
        trend.note(second, 10**7 - lost_bytes(second))
        assert second > 280 or trend.full_in_s is None
    assert trend.full_in_s == (full_in_s and pytest.approx(full_in_s, rel=0.01))


def test_a_disk_that_fills_soon_is_a_problem() -> None:
    def sample(full_in_s: int) -> Usage:
        return Usage((), False, (Database(0, 1, 0, None, None),), Disk(1, 2, full_in_s))

    usage = view.of_cluster({1: sample(3600), 2: sample(limits.DISK_FILLS_S)}, None)
    ((problem, _),) = usage_problems.find(usage, standalone=True)
    assert problem.what == "The disk of node 1 is full in about 1h00m."
