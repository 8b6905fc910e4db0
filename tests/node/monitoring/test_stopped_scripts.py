"""Scripts that a limit keeps stopping are named by the console, the status and the metrics."""

import pytest

from eraft import limits
from eraft.node.scripts.stopped_scripts import StoppedScripts
from eraft.node.turn import Turn
from tests.node.monitoring.site import SAMPLE, Site, jobs
from tests.node.relay.fronts import answer

SCRIPT = ["EVAL \"redis.call('LRANGE', KEYS[2], 0, -1)\" 2 {due}first due"]
TRANSACTION = ["MULTI", "INCR {due}n", "LRANGE due 0 -1", "EXEC"]
REASON = f"the reply exceeds {limits.REPLY_SIZE_BYTES} bytes"


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["cluster", "standalone"])
@pytest.mark.parametrize(("sent", "key"), [(SCRIPT, "{due}first"), (TRANSACTION, "due")])
def test_repeated_stops_name_the_key_and_the_limit(monkeypatch, mode, sent, key):
    site, database = Site(mode), 3 * (mode == "standalone")
    site.do(f"SELECT {database}", f"RPUSH due {jobs(20)}", "ACL SETUSER u on nopass +@all ~x")
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 100)
    for _ in range(limits.STOPS_REPORTED):
        assert not site.page()["stopped_scripts"]
        assert answer(site.world, site.client, *sent).endswith(b"nothing was executed\r\n")
        site.tick(SAMPLE)
    page = site.page()
    assert page["headline"] == "Scripts keep failing"
    assert any(f'"{key}"' in it["what"] and REASON in it["why"].lower() for it in page["problems"])
    found = {"database": database, "name": key, "reason": REASON, "stops": limits.STOPS_REPORTED}
    assert site.admin("STATUS", "USAGE")["stopped_scripts"] == [found]
    assert site.page(b"u")["stopped_scripts"] == [found | {"name": None}]
    (sample,) = site.metrics(node_id=site.node_id)["eraft_script_stops"]
    assert sample.labels == {"db": str(database), "key": key, "reason": REASON}


@pytest.mark.slow
def test_each_readable_key_is_named_and_the_others_count_as_one(monkeypatch):
    site = Site("standalone")
    site.do("ACL SETUSER u on nopass +@all ~e", *(f"RPUSH {it} {jobs(20)}" for it in "abcde"))
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 100)
    for key in "a" + "abcde" * limits.STOPS_REPORTED:
        answer(site.world, site.client, f"EVAL \"redis.call('LRANGE', KEYS[1], 0, -1)\" 1 {key}")
    site.tick(SAMPLE)
    assert sum("keep failing" in it["what"] for it in site.page()["problems"]) == 5
    stops = {it["name"]: it["stops"] for it in site.page(b"u")["stopped_scripts"]}
    assert stops == {None: limits.STOPS_REPORTED + 1, "e": limits.STOPS_REPORTED}


def test_a_repeated_stop_outlasts_many_single_ones_and_ends_by_time():
    turn = Turn(0, 0.0)
    stopped = StoppedScripts(turn)
    for _ in range(limits.STOPS_REPORTED):
        turn.now_s += limits.STOP_REMEMBERED_S - 1
        stopped.note(0, b"due", b"why")
    for number in range(3 * limits.STOPPED_KEYS):
        stopped.note(0, b"%d" % number, b"why")
    assert [it.name for it in stopped.repeated()] == ["due"]
    turn.now_s += limits.STOP_REMEMBERED_S
    assert not stopped.repeated()


def test_no_more_keys_are_told_than_a_report_takes():
    stopped = StoppedScripts(Turn(0, 0.0))
    for number in range(2 * limits.STOPPED_KEYS * limits.STOPS_REPORTED):
        stopped.note(0, b"%d" % (number // limits.STOPS_REPORTED), b"why")
    assert len(stopped.repeated()) == limits.STOPPED_KEYS
