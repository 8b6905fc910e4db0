"""Compiled code may do much work on a read, and then leave it to Python."""

from eraft import limits
from tests.sim.conversation import encoded
from tests.sim.opening import opened


def test_work_in_vain_does_not_end_a_list_without_replies(monkeypatch):
    world = opened(mode="standalone")
    client = world.connect(world.others(world.leader(1))[0])
    fields = [word for number in range(2000) for word in (b"f%d" % number, b"value")]
    client.send(encoded(b"HSET", b"h", *fields))
    world.until(lambda: client.received == b":2000\r\n")
    monkeypatch.setattr(limits, "REPLY_PIECE_BYTES", 1024)
    client.send("HGETALL h")
    world.until(lambda: client.received.count(b"value") == 2000)
