"""Clients of a database that is being restored, at every node and by every way."""

import pytest

from eraft.databases import BUCKET_OF
from eraft.node.monitoring import node_status
from eraft.shardkv import fence
from tests.sim.commands import Refusal
from tests.sim.opening import opened
from tests.tools.archive.site import Site

pytestmark = pytest.mark.slow

LOADING = Refusal(fence.LOADING)
SCRIPT = "EVAL \"return redis.call('get', KEYS[1])\" 1 {}k"


def restore(site: Site, expected: str, wanted: str, commands: str = "") -> None:
    request = f'ERAFT.REPLAY {fence.KEYS[0].decode()} "{expected}" "{wanted}" {commands}'
    reply = site.ask("ERAFT.STORED", request, node=site.world.leader(site.owner(0)))[1]
    assert reply[0] == wanted.encode()


def check_refused(site: Site) -> None:
    reads = ["GET k", "LRANGE q 0 -1", "KEYS *", "SCAN 0", "DBSIZE", "WATCH k", SCRIPT.format("")]
    writes = ["RPOP q", "BRPOP q 0", "BRPOP none 0", "XREAD BLOCK 0 STREAMS x $", "FLUSHDB"]
    for node in site.world.nodes:
        for command in (*reads, *writes):
            assert site.ask(command, node=node) == [LOADING], command
        assert site.ask("MULTI", "GET k", "RPOP q", "EXEC", node=node)[-1] == LOADING
        assert site.ask("PUBLISH news 1", node=node) == [0]
        assert site.ask("SELECT 1", "SET k 1", "GET k", node=node)[1:] == [b"OK", b"1"]
    stored = ["GET {db0}k", "LRANGE {db0}q 0 -1", "RPOP {db0}q", SCRIPT.format("{db0}")]
    for command in (*stored, "KEYS *", "SCAN 0"):
        leader = site.world.leader(site.owner(0))
        assert site.ask("ERAFT.STORED", command, node=leader)[1] == LOADING, command


def test_no_client_sees_half_a_database_also_after_a_failover_and_a_move() -> None:
    site = Site()
    world = site.world
    site.ask("SET k old", "GET k")
    restore(site, "", "one", "3 SET {db0}k half 3 RPUSH {db0}q a")
    check_refused(site)
    world.crash(leader := world.leader(site.owner(0)))
    world.start(leader)
    world.until(lambda: all(map(world.ready, (0, 1, 2))))
    check_refused(site)
    site.move(0, site.owner(site.other_database()))
    check_refused(site)
    restore(site, "one", "open 1", "3 RPUSH {db0}q b")
    assert site.ask("GET k", "BRPOP q 0") == [b"half", [b"q", b"b"]]
    assert site.latest()["k"] == "half"


def test_a_waiting_worker_takes_nothing_from_half_a_list() -> None:
    site = Site(1)
    workers = [site.world.connect(node) for node in (1, 2, 3)]
    for worker in workers:
        worker.ask("BRPOP q 0")
    restore(site, "", "one", "3 RPUSH {db0}q a")
    site.world.until(lambda: all(it.received for it in workers))
    assert {it.received for it in workers} == {b"-%b\r\n" % fence.LOADING}
    restore(site, "one", "open 1")
    assert site.ask("LRANGE q 0 -1") == [[b"a"]]


def test_a_worker_waits_through_a_short_restore() -> None:
    site = Site(1)
    worker = site.world.connect(site.world.others(site.world.leader(1))[0])
    worker.ask("BRPOP q 0")
    restore(site, "", "one", "3 RPUSH {db0}q a")
    restore(site, "one", "open 1", "3 RPUSH {db0}q b")
    site.world.until(lambda: bool(worker.received))
    assert worker.received == b"*2\r\n$1\r\nq\r\n$1\r\nb\r\n"


def test_a_job_in_a_ticket_is_back_before_the_load() -> None:
    site = Site(1)
    site.world.connect(2).ask("BRPOP kept 0")
    site.ask("LPUSH kept a b")
    restore(site, "", "one")
    assert not site.world.nodes[1].replicas[1].state_machine.tickets.popped(b"\1" * 16384)
    restore(site, "one", "open 1")
    site.world.tick(100)
    assert site.ask("LRANGE kept 0 -1") == [[b"b", b"a"]]


def test_a_reserved_cluster_lets_no_worker_wait() -> None:
    world = opened(nodes=1)
    worker = world.connect(1)
    worker.ask("BRPOP q 0")
    for words in (("SETUSER", "restoring", "on"), ("RESERVE", "restoring")):
        assert world.meta(1, *words).startswith(b"$")
    world.until(lambda: worker.received.startswith(b"-LOADING"))
    world.until(lambda: node_status.of_node(world.nodes[1], {})["tickets"] == 0)


def test_a_backup_is_refused_meanwhile() -> None:
    site = Site(1)
    restore(site, "", "one", "3 SET {db0}k half")
    leader = site.world.leader(1)
    assert b"database 0 is half restored" in site.world.admin(leader, "COPY", "1")
    assert BUCKET_OF[0] in site.world.nodes[leader].replicas[1].state_machine.ownership.fenced


def test_a_reservation_for_a_name_that_no_log_can_hold_is_refused() -> None:
    world = opened(nodes=1)
    assert world.meta(1, "SETUSER", "a*", "on").startswith(b"$")
    assert b"only letters, digits" in world.meta(1, "RESERVE", "a*")
