"""Fuzz target for all commands on keys: none raises, whatever its arguments and the values are.

An input is the seed of a random run, on the state machines of both twins.
"""

from contextlib import suppress
from random import Random
from typing import Final

from eraft._impl import hashing, resp, row_codec
from eraft.node.admission import cost
from eraft.shardkv import internal_errors
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import CommandError
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.waits import BLOCKING_COMMANDS
from tests.fuzz import odd_values
from tests.fuzz.inputs import Target
from tests.fuzz.odd_commands import ALL_KEYS, KEYS, TYPES, draw, specs
from tests.fuzz.oracle import same
from tests.fuzz.replicas import Replica, twin_replicas
from tests.sim.internal_errors import raise_internal_errors

raise_internal_errors()

_COMMANDS: Final = 60
_SPECS: Final = [it for it in specs(Kind.READ, Kind.WRITE) if it.name != b"WATCH"]
_LARGE_BYTES: Final = 64 * 1024
"""A larger value is deleted at once: it would take the time of a thousand commands."""


def check(data: bytes) -> None:
    rng, replicas = Random(data), twin_replicas(hashing.bucket_of(b"{k}"))
    group, sent = rng.choice(TYPES), []
    own = [spec for spec in _SPECS if spec.group in (group, "generic")]
    try:
        for step in range(_COMMANDS):
            if step < 3 or rng.random() < 0.1:
                args = _store(rng, replicas[0], group if rng.random() < 0.8 else rng.choice(TYPES))
            else:
                args = draw(rng, rng.choice(own if rng.random() < 0.7 else _SPECS))
            sent.append(args)
            _execute(replicas, args)
            if rng.random() < 0.03:
                same(replicas, Replica.advance, rng.choice((1, 10_000)))
    except Exception as error:
        error.add_note("\n".join(f"{args!r:.300}" for args in sent))
        raise


def _store(rng: Random, replica: Replica, group: str) -> list[bytes]:
    """Return a command that gives a key an odd value, perhaps a forgery of its present one."""
    key, way = rng.choice(KEYS[group]), rng.random()
    row = replica.rows.get(row_codec.data_key(replica.rows.data_prefix, key))
    if row is not None and way < 0.2:
        return odd_values.forged_row(rng, key, row)
    if row is not None and way < 0.4:
        payload = replica.machine.read([b"DUMP", key], replica.now_ms, 0, replica.counts)
        if type(payload) is bytes:
            return odd_values.forged_dump(rng, key, payload)
    return odd_values.fill(rng, group)


def _execute(replicas: list[Replica], args: list[bytes]) -> None:
    """Do all that a leader and its followers do with a command."""
    try:
        args = validation.admit(validation.lookup(args), args)
    except CommandError:
        return
    cost.estimate(args, len, len)
    list(cost.sizes_of_all(args, len))
    _wait(replicas[0], args)
    logged = resp.encode([args], 0, 1, 2)
    (reply, digest), (other_reply, other_digest) = (it.apply(logged) for it in replicas)
    assert internal_errors.REPLY not in reply + other_reply
    assert digest == other_digest
    assert reply == other_reply or b"RAND" in args[0]
    rows = replicas[0].rows
    for key in ALL_KEYS if rows.large else ():
        head = rows.head(row_codec.data_key(rows.data_prefix, key))
        if head is not None and head[1] > _LARGE_BYTES:
            same(replicas, Replica.apply, resp.encode([[b"DEL", key]], 0, 1, 2))


def _wait(replica: Replica, args: list[bytes]) -> None:
    """Look at the keys as tickets do."""
    view = View(replica.rows, replica.now_ms, replica.now_ms)
    with suppress(CommandError):
        wanted = BLOCKING_COMMANDS[args[0]](args) if args[0] in BLOCKING_COMMANDS else None
        if wanted is not None:
            wanted = wanted.resolve_ids(view) if wanted.resolve_ids else wanted
            for row_key, condition in wanted.row_conditions(view.prefix):
                condition.holds(replica.rows, replica.now_ms, row_key)


TARGET: Final = Target(check, [b"run %d" % number for number in range(100)], mutations=700)
