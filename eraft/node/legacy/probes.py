"""Probes: reads that tell whether a blocking command would get something now.

A command that polls must not log a pop at each tick, so it probes its keys first. `polling` calls
this for a client of the leader, `ReadBatch` for a relayed `_LOOK`, and `OlderFronts` for a wait.
"""

from functools import lru_cache

from eraft import limits
from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.node.admission.batch_checks import Checker
from eraft.node.relay.relay_frames import decode_command
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import CommandError
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.waits import BLOCKING_COMMANDS, BlockingRequest, holds

# A leader caches parsed blocking commands, so that it need not check them again. These two bound
# the number of cached commands, and the size of each.
RELAY_CACHED_WAITS = 256
RELAY_CACHED_WAIT_BYTES = 1 * limits.KIB


def probe(shard: ShardBase, request: BlockingRequest) -> list[bytes] | bool | resp.ReplyError:
    """Return whether a blocking command would end its wait now.

    If it has stream ids such as `$`, return its arguments with these resolved instead, or the
    error.
    """
    rows = shard.rows
    clock_ms = shard.clock_ms
    shard.turn.read_budget.left_bytes -= limits.REQUEST_WORK_BYTES * len(request.conditions)
    if request.resolve_ids is not None:
        try:
            return request.resolve_ids(View(rows, clock_ms, clock_ms)).args
        except CommandError as refusal:
            return refusal.reply
    for row_key, condition in request.row_conditions(rows.data_prefix):
        try:
            if holds(rows, clock_ms, row_key, condition):
                return True
        except CommandError:
            # Some errors end a wait, as when the group of XREADGROUP is gone. Others do not.
            if condition.can_end:
                return True
    return False


def read_blocking(command: bytes, tag: bytes) -> BlockingRequest:
    """Return what an encoded command waits for; ProtocolError unless it blocks."""
    if len(command) <= RELAY_CACHED_WAIT_BYTES:
        return _read_blocking(command, tag)
    return _read_blocking.__wrapped__(command, tag)  # without the cache


@lru_cache(RELAY_CACHED_WAITS)  # a worker sends the same one for each job
def _read_blocking(command: bytes, tag: bytes) -> BlockingRequest:
    args = decode_command(command)
    Checker(tag, (Kind.READ, Kind.WRITE)).check(args)
    try:
        request = BLOCKING_COMMANDS[args[0]](args) if args[0] in BLOCKING_COMMANDS else None
    except CommandError:
        request = None
    if request is None or len(request.conditions) > limits.WAIT_KEYS:
        raise ProtocolError(f"relay: this {args[0][:20]!r} cannot wait")
    return request
