"""What Celery's workers send to the cluster of `workers.py`."""

from eraft import limits
from tests.jobs.payloads import tag, tagged_celery
from tests.node.relay.fronts import answer, leader_of, replies
from tests.node.tickets.workers import FRONT, pass_time, until_returned
from tests.sim.conversation import encoded

STALL_S = limits.TICKET_STALL_S + 1
KOMBU_KEYS = b"q", b"q\x06\x163", b"q\x06\x166", b"q\x06\x169"


def note(number, key=b"unacked"):
    return encoded(b"HSET", key, tag(number), b'[%b, "", "q"]' % tagged_celery(number))


class Worker:
    """It pops on one connection and writes on another, as kombu does."""

    def __init__(self, world, writes_at=FRONT):
        self.world, self.pops, self.writes = world, world.connect(FRONT), world.connect(writes_at)

    def take(self, number, key=b"q", **headers):
        answer(self.world, self.writes, encoded(b"LPUSH", key, tagged_celery(number, **headers)))
        self.pops.ask(encoded(b"BRPOP", key, b"1"))
        self.world.until(lambda: not self.pops.client.blocked)

    def note(self, number):
        index = encoded(b"ZADD", b"unacked_index", b"1", tag(number))
        answer(self.world, self.writes, "MULTI", index, note(number), "EXEC")


def requeue(world, number):
    job = tagged_celery(number, redelivered=True)
    commands = encoded(b"HDEL", b"unacked", tag(number)), encoded(b"RPUSH", b"q", job)
    answer(world, world.connect(leader_of(world)), "MULTI", *commands, "EXEC")
    return job


def bystander(world):
    return min({*world.nodes} - {leader_of(world), world.leader(0), world.leader(2)})


def pop_first(world, keys=KOMBU_KEYS, name=b"BRPOP"):
    """Return a new connection that has popped."""
    pops = world.connect(FRONT)
    pops.ask(encoded(name, *keys, b"1"))
    world.until(lambda: not pops.client.blocked)
    return pops


def returns(world, ask, pops, after_s=STALL_S):
    """Hang up after a while, and return whether the queue has a job then."""
    pass_time(world, after_s)
    pops.hang_up()
    until_returned(world)
    return ask("LLEN q") == replies(1)
