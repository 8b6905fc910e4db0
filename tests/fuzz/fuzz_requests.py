"""Fuzz target for a whole node: no command of the table raises anywhere on its way.

An input is the seed of a random run on a simulated node, in either mode. Commands come alone, in
transactions, with idempotency tokens and from scripts.
"""

from random import Random
from typing import Final

from eraft import limits
from eraft.databases import MODES
from eraft.shardkv import internal_errors
from eraft.shardkv.command_table.specs import Kind
from tests.fuzz import odd_values
from tests.fuzz.inputs import Target
from tests.fuzz.odd_commands import TYPES, draw, specs
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import reopened

_REQUESTS: Final = 100
_ON_KEYS: Final = specs(Kind.READ, Kind.WRITE)
_LOCKING_OUT: Final = b"ACL|DELUSER", b"ACL|SETUSER", b"CLIENT|PAUSE"
"""After one of these the node may refuse all others, so they come last."""
_OTHERS: Final = [it for it in specs(*Kind) if it not in _ON_KEYS and it.name not in _LOCKING_OUT]
_LAST: Final = [it for it in specs(Kind.LOCAL) if it.name in _LOCKING_OUT]
_SCRIPT: Final = b"redis.setresp(ARGV[1] + 0); return redis.pcall(unpack(ARGV, 2))"


def check(data: bytes) -> None:
    rng = Random(data)
    world = reopened(1, 1, 2, Conditions(segment_bytes=limits.MIB), mode=rng.choice(MODES))
    world.setting_revisions = _REQUESTS
    if rng.random() < 0.5:
        setter = world.connect(1)
        setter.send("CONFIG SET notify-keyspace-events KEA")
        world.until(lambda: setter.received == b"+OK\r\n")
    requests = [[odd_values.fill(rng, group)] for group in TYPES * 2]
    requests += [_request(rng, b"%d" % number) for number in range(_REQUESTS)]
    requests += [[draw(rng, rng.choice(_LAST))] for _ in _LAST]
    client = None
    for commands in requests:
        if client is None:
            client = world.connect(1)
            client.ask(rng.choice(("HELLO 2", "HELLO 3")))
        try:
            reply = client.ask(b"".join(encoded(*args) for args in commands), "ECHO served")
            assert internal_errors.REPLY not in reply
        except Exception as error:
            error.add_note(f"{commands!r:.1000}")
            raise
        if client.closed or not reply.endswith(b"served\r\n"):  # it may be blocked, or subscribed
            client = None
    world.tick(2)
    assert world.ready(1)


def _request(rng: Random, token: bytes) -> list[list[bytes]]:
    """Return the commands of a random request."""
    args = draw(rng, rng.choice(_ON_KEYS if rng.random() < 0.5 else _OTHERS))
    if rng.random() < 0.2:
        args = [b"EVAL", _SCRIPT, b"1", b"{k}", rng.choice((b"2", b"3")), *args]
    match rng.randrange(8):
        case 0:
            return [[b"ERAFT.ONCE", b"{k}", token, *args]]
        case 1:
            return [[b"MULTI"], odd_values.fill(rng, rng.choice(TYPES)), args, [b"EXEC"]]
        case _:
            return [args]


TARGET: Final = Target(check, [b"run %d" % number for number in range(20)], mutations=200)
