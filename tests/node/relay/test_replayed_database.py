"""Clients of a database into which an import replays writes, at every node and by every way."""

from typing import Any

import pytest

from eraft import features
from eraft.databases import TAGS
from eraft.shardkv import replay
from eraft.tools.failures import CommandFailed
from eraft.tools.importer.replay.checkpoints import Checkpoints
from tests.sim.commands import Refusal, parse
from tests.tools.archive.site import Site

pytestmark = pytest.mark.slow

REFUSED = Refusal(replay.UNDER_WAY)
PUSHING = "EVAL \"return redis.call('rpush', KEYS[1], 'x')\" 1 q"
POPPING = "EVAL \"return redis.call('rpop', KEYS[1])\" 1 q"
READING = "EVAL \"return redis.call('llen', KEYS[1])\" 1 q"


def request(expected: str, wanted: str, commands: str = "") -> str:
    return f'ERAFT.REPLAY {replay.CHECKPOINTS[0].decode()} "{expected}" "{wanted}" {commands}'


def leader_of(site: Site) -> int:
    return site.world.leader(site.owner(0))


def send(site: Site, expected: str, wanted: str, commands: str = "") -> None:
    reply = site.ask("ERAFT.STORED", request(expected, wanted, commands), node=leader_of(site))[1]
    assert reply[0] == wanted.encode()


def check_refused(site: Site) -> None:
    plain = ["RPUSH q x", "RPOP q", "DEL q", "DEL q __eraft_replay__", "ERAFT.ONCE q t RPUSH q x"]
    blocking = ["BRPOP q 0", "BRPOP none 0", "BLMOVE q other LEFT LEFT 0", "BZPOPMIN z 0"]
    for node in site.world.nodes:
        for command in (*plain, *blocking, PUSHING, POPPING, f"ERAFT.ONCE q t {PUSHING}"):
            assert site.ask(command, node=node) == [REFUSED], command
        for command in ("RPUSH q x", PUSHING, "FLUSHDB"):
            assert site.ask("MULTI", command, "SET k 1", "EXEC", node=node)[-1] == REFUSED
        assert site.ask("LRANGE q 0 -1", READING, "PUBLISH news 1", node=node) == [[b"a"], 1, 0]
        assert site.ask("MULTI", "LLEN q", "PUBLISH news 1", "EXEC", node=node)[-1] == [1, 0]
        assert site.ask("SELECT 1", "SET k 1", node=node) == [b"OK", b"OK"]


def test_no_client_writes_until_the_cut_over_also_after_a_failover_and_a_move() -> None:
    site = Site()
    world = site.world
    send(site, "", "one", "3 RPUSH {db0}q a")
    check_refused(site)
    world.crash(leader := leader_of(site))
    world.start(leader)
    world.until(lambda: all(map(world.ready, (0, 1, 2))))
    check_refused(site)
    site.move(0, site.owner(site.other_database()))
    check_refused(site)
    send(site, "one", "", "3 RPUSH {db0}q b")
    assert site.ask("ERAFT.ONCE q t RPUSH q x", "BLPOP q 0") == [3, [b"q", b"a"]]


@pytest.mark.parametrize("cure", ["FLUSHDB", "FLUSHALL", "DEL __eraft_replay__"])
def test_the_refusal_lets_its_cure_pass(cure: str) -> None:
    site = Site()
    send(site, "", "one")
    assert site.ask(cure) in ([b"OK"], [1])
    assert site.ask("SET k 1") == [b"OK"]


def test_a_checkpoint_that_a_restore_brings_as_a_key_counts_too() -> None:
    site = Site(1)
    site.ask("ERAFT.STORED", "SET {db0}__eraft_replay__ one", node=leader_of(site))
    site.world.until(lambda: site.ask("SET k 1") == [REFUSED])


def test_a_request_that_has_taken_effect_still_gets_its_reply() -> None:
    site = Site(1)
    assert site.ask("ERAFT.ONCE k t DEL k") == [0]
    send(site, "", "one")
    assert site.ask("ERAFT.ONCE k t DEL k") == [0]


def test_a_waiting_worker_takes_no_imported_job_but_a_reader_sees_it() -> None:
    site = Site(1)
    workers = [site.world.connect(node) for node in (1, 2, 3)]
    for worker in workers:
        worker.ask("BRPOP q 0")
    reader = site.world.connect(1)
    reader.ask("XREAD BLOCK 0 STREAMS s 0")
    send(site, "", "one", "3 RPUSH {db0}q a 5 XADD {db0}s 1-1 f v")
    site.world.until(lambda: all(it.received for it in (*workers, reader)))
    assert {it.received for it in workers} == {b"-%b\r\n" % replay.UNDER_WAY}
    assert b"1-1" in reader.received
    assert site.ask("LRANGE q 0 -1") == [[b"a"]]


def test_a_log_of_an_earlier_protocol_still_fills_the_ticket(monkeypatch) -> None:
    monkeypatch.setattr(features, "REPLAY_ENDS_POPS", features.REPLAY_ENDS_POPS + 1)
    site = Site(1)
    worker = site.world.connect(1)
    worker.ask("BRPOP q 0")
    send(site, "", "one", "3 RPUSH {db0}q a")
    site.world.until(lambda: worker.received == b"*2\r\n$1\r\nq\r\n$1\r\na\r\n")


class RacingSender:
    """The importer's sender. A client pushes a job just before the first checkpoint."""

    max_value_bytes = load_library = None

    def __init__(self, site: Site) -> None:
        self._site = site
        self._has_pushed = False

    def request(self, data: bytes, _key: bytes) -> Any:
        site = self._site
        if b"run -1" in data and not self._has_pushed:
            self._has_pushed = True
            assert site.ask("RPUSH q job") == [1]
        client = site.world.connect(leader_of(site))
        client.ask("ERAFT.STORED")
        client.received = b""
        client.send(data)
        site.world.until(lambda: parse(client.received, 0) is not None)
        return parse(client.received, 0)[0]


def test_an_import_gives_way_to_a_write_between_its_check_and_its_first_checkpoint() -> None:
    site = Site(1)
    checkpoints = Checkpoints(RacingSender(site))
    with pytest.raises(CommandFailed, match="database 0 of the cluster has 1 key"):
        checkpoints.begin(TAGS[1::-1], "run")
    checkpoints.discard()
    assert site.ask("RPUSH q next", "SELECT 1", "SET k 1") == [2, b"OK", b"OK"]
