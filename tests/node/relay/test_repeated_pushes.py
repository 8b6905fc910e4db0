"""A client that times out in an outage, and repeats its push, does not multiply the job."""

import pytest

from eraft import limits
from tests.jobs import payloads
from tests.node.relay.fronts import answer, replies
from tests.node.tickets.workers import pass_time
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import reopened

pytestmark = pytest.mark.slow

JOB = payloads.sidekiq()
PUSH = encoded(b"LPUSH", b"q", JOB)
RQ = ["MULTI", "SADD rq:queues q", "HSET rq:job:1 data x", "RPUSH rq:queue:q 1", "EXEC"]
SCRIPT = "EVAL 'return 1' 0"
WITHOUT_IDS = (
    b"plain",
    b'{"class":"Mail","args":[]}',
    payloads.sidekiq(jid=None),
    payloads.sidekiq(jid=""),
    payloads.celery(id=None),
    payloads.celery().replace(b'"id": "c-1", ', b""),
    payloads.laravel().replace(b'"uuid":"l-1",', b""),
)
"""Elements that other programs may push. Most of them are a library's job but for the id."""


class Outage:
    """A front is cut off, and a write is under way."""

    def __init__(self):
        self.world = world = reopened(1, 3, 2, Conditions(patience_s=8.0), mode="standalone")
        world.tick(5)
        self.front = world.others(world.leader(1))[0]
        answer(world, world.connect(self.front), "ACL SETUSER other on nopass ~* +@all")
        world.isolate(self.front)
        self.send("SET under way")
        pass_time(world, limits.HOLD_LONGEST_S)

    def send(self, *commands, end=None):
        client = self.world.connect(self.front)
        client.ask(*commands)
        with self.world.acting(self.front) as node:
            if end == "FIN":
                client.client.on_input_ended()
            elif end == "reset":
                node.disconnect(client.client)
        self.world.tick()
        return client

    def heal(self, *reads):
        world = self.world
        pass_time(world, limits.HOLD_LONGEST_S)
        last = self.send("SET behind all")
        world.heal()
        replicas = [it.replicas[1] for it in world.nodes.values()]
        world.until(lambda: last.received and len({it.applied for it in replicas}) == 1)
        return answer(world, world.connect(self.front), *reads)


@pytest.mark.parametrize(
    ("commands", "end", "copies"),
    [
        ([PUSH], "FIN", 1),
        ([PUSH], "reset", 1),
        (["MULTI", "SADD queues q", PUSH, "EXEC"], "FIN", 1),
        (RQ, "FIN", 1),
        ([PUSH], None, 3),
        ([PUSH, "LREM working 1 job"], "FIN", 3),
        (["LPUSH q plain"], "FIN", 3),
        ([encoded(b"LPUSH", b"q", JOB, b"plain")], "FIN", 6),
        (["MULTI", "INCR n", PUSH, "EXEC"], "FIN", 3),
        ([*RQ[:-1], "INCR rq:n", "EXEC"], "FIN", 3),
        ([*RQ[:2], *RQ[3:]], "FIN", 3),
    ],
)
def test_only_closed_connections_lose_copies_of_jobs_with_ids(commands, end, copies):
    outage = Outage()
    for _ in range(3):
        outage.send(*commands, end=end)
    assert outage.heal("LLEN rq:queue:q" if RQ[3] in commands else "LLEN q") == replies(copies)


def test_equal_pushes_without_a_job_id_are_all_executed(monkeypatch):
    monkeypatch.setattr(limits, "JOB_PARSED_BYTES", 500)  # a larger job is only searched for its id
    large = b'{"class":"Mail","args":["%b"]}' % (b"x" * limits.JOB_PARSED_BYTES)
    queues = {b"q%d" % number: it for number, it in enumerate((*WITHOUT_IDS, large))}
    outage = Outage()
    for queue, element in queues.items():
        for _ in range(2):
            outage.send(encoded(b"LPUSH", queue, element), end="FIN")
    for _ in range(2):
        outage.send(PUSH, end="FIN")
    lengths = outage.heal(*(encoded(b"LLEN", it) for it in queues), "LLEN q")
    assert lengths == replies(*[2] * len(queues), 1)


def test_celery_repeats_a_task_with_another_tag():
    outage = Outage()
    for attempt, task in enumerate("abaa"):
        message = payloads.tagged_celery(attempt, id=task)
        outage.send(encoded(b"LPUSH", b"q", message), end="FIN")
    assert outage.heal("LLEN q") == replies(2)


def test_the_other_writes_of_a_pipeline_stay():
    outage = Outage()
    first, second = (outage.send("INCR n", PUSH, end=it) for it in ("FIN", None))
    assert outage.heal("LLEN q") == replies(1)
    assert first.received.startswith(b":1\r\n-ERR the push was not executed")
    assert second.received == replies(2, 1)


def test_a_copy_of_the_same_connection_or_of_another_user_does_not_count():
    outage = Outage()
    outage.send(PUSH, PUSH, end="FIN")
    outage.send("AUTH other x", PUSH)
    assert outage.heal("LLEN q") == replies(3)


@pytest.mark.parametrize("before", [[SCRIPT], ["HELLO 3", "CLIENT TRACKING ON"]])
def test_a_copy_that_may_be_dropped_does_not_count(before):
    outage = Outage()
    outage.send(PUSH, end="FIN")
    pass_time(outage.world, limits.HOLD_LONGEST_S)
    outage.send(*before, PUSH, end="reset")
    assert outage.heal("LLEN q") == replies(1)


def test_a_copy_that_times_out_sooner_does_not_count():
    outage = Outage()
    outage.send(PUSH, end="FIN")
    pass_time(outage.world, 1)
    impatient = outage.send("HELLO 3", "CLIENT TRACKING ON", PUSH)
    outage.world.until(lambda: b"-CLUSTERDOWN" in impatient.received)
    impatient.hang_up()
    assert outage.heal("LLEN q") == replies(1)
