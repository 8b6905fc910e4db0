"""The swarm repeats its worlds, and its oracles can fail. `make swarm` runs the seeds."""

from io import BytesIO
from itertools import count

import pytest

from tests.shardkv.commands.frames import Frame
from tests.sim.check_state import Violation
from tests.sim.swarm.crowds import Call, Crowd
from tests.sim.swarm.operations import LISTS
from tests.sim.swarm.oracles import check_elements, check_errors
from tests.sim.swarm.seeds import run_seed

JOB, NOTHING, ONE = b"*1\r\n$3\r\n<0>\r\n", b"*0\r\n", b":1\r\n"
TOO_LARGE = b"-REFUSED the reply exceeds 9 bytes\r\n"
TIMEOUT = b"-TIMEOUT outcome unknown\r\n"


def answered(name, reply):
    operation = next(it for it in (LISTS.add, *LISTS.fetches) if it.text.startswith(name))
    (request,) = Crowd((Call("list", operation, False),)).requests_of(0, count())
    request.reply = Frame.read(BytesIO(reply))
    return request


def check(replies, stored, has_failed):
    requests = [answered(*it) for it in replies.items()]
    check_errors(requests, has_failed)
    check_elements(requests, [Frame.read(BytesIO(stored))], "blocking", has_failed)


@pytest.mark.parametrize(
    ("replies", "stored", "rule"),
    [
        ({"LPOP": b"-EXECUTED too large\r\n"}, NOTHING, "no error after an effect"),
        ({"LRANGE": b"*2\r\n" + TOO_LARGE + ONE}, NOTHING, "no error after an effect"),
        ({"RPUSH": ONE, "LPOP": TOO_LARGE}, NOTHING, "no element lost"),
        ({"RPUSH": ONE, "BRPOP": TIMEOUT}, NOTHING, "no element lost"),
        ({"RPUSH": ONE, "LPOP": JOB}, JOB, "no element twice"),
        ({"RPUSH": TOO_LARGE}, JOB, "no element invented"),
        ({"RPUSH": TOO_LARGE, "LPOP": JOB}, NOTHING, "no element invented"),
    ],
)
def test_no_failure_excuses_these_histories(replies, stored, rule):
    with pytest.raises(Violation, match=rule):
        check(replies, stored, has_failed=True)


@pytest.mark.parametrize(
    ("replies", "stored"),
    [({"RPUSH": ONE, "LPOP": TIMEOUT}, NOTHING), ({"RPUSH": ONE, "BRPOP": JOB}, JOB)],
)
def test_only_a_failure_excuses_these_histories(replies, stored):
    check(replies, stored, has_failed=True)
    with pytest.raises(Violation):
        check(replies, stored, has_failed=False)


@pytest.mark.slow
def test_a_world_has_the_same_traffic_without_the_worlds_before_it():
    together, alone = run_seed(1, range(4)), run_seed(1, range(3, 4))
    assert alone.digests == {3: together.digests[3]}
    assert len(set(together.digests.values())) == 4
