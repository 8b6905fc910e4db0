"""PFADD, PFMERGE and PFCOUNT, the commands on HyperLogLogs.

A HyperLogLog, here called a *sketch*, is a string in Redis's dense or sparse format. The module
`hyperloglog` of `eraft._impl` reads and changes its registers. This file has the estimator.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

import math
from collections.abc import Callable
from typing import Any, Final, TypeVar

from eraft import features, limits
from eraft._impl import hyperloglog, resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.commands.many_keys import to_read
from eraft.shardkv.errors import INT64_MAX, REPLY_TOO_LARGE, CommandError
from eraft.shardkv.types.keyspace import Data, Reply, View

T = TypeVar("T")

_NO_SKETCH: Final = resp.ReplyError(b"WRONGTYPE Key is not a valid HyperLogLog string value.")
_DAMAGED: Final = resp.ReplyError(b"INVALIDOBJ Corrupted HLL object detected")
_DENSE = b"HYLL\0"
_SPARSE = b"HYLL\1"
_DENSE_BYTES: Final = hyperloglog.HEADER_BYTES + hyperloglog.REGISTERS * 6 // 8
_CACHED_COUNT: Final = slice(8, hyperloglog.HEADER_BYTES)
_MAX_ZEROS: Final = 50
"""The number of bits in a hash that do not choose the register."""
_ALPHA: Final = 0.7213475204444817  # 1 / (2 ln 2)
# The work that is charged for one pass over all registers.
_MERGE_WORK_BYTES: Final = 64 * limits.KIB
# The work that is charged for each register that a sparse sketch may have gained.
_SPLIT_WORK_BYTES: Final = 8 * limits.KIB

sketches = CommandGroup("hyperloglog", "hyperloglog")


def _find(view: View, key: bytes) -> tuple[bytes, int] | None:
    """Return the sketch at a key with its expiry time, None if there is no such key."""
    try:
        found = view.find(key)
    except CommandError as refusal:
        # A string that is too large for a reply is certainly no sketch.
        raise CommandError(_NO_SKETCH) if refusal.reply is REPLY_TOO_LARGE else refusal from None
    if found is None:
        return None
    _, expiry_ms, value = found
    is_dense = value.startswith(_DENSE) and len(value) == _DENSE_BYTES
    if not (is_dense or (value.startswith(_SPARSE) and len(value) >= hyperloglog.HEADER_BYTES)):
        raise CommandError(_NO_SKETCH)
    return value, expiry_ms


def _checked(function: Callable[..., T], *args: Any) -> T:
    """Call a function of `hyperloglog`, which raises ValueError for a damaged sketch."""
    try:
        return function(*args)
    except ValueError:
        raise CommandError(_DAMAGED) from None


def _union(view: View, keys: list[bytes]) -> tuple[bytearray, bool]:
    """Return the highest of each register, and whether one of the sketches is dense."""
    registers = bytearray(hyperloglog.REGISTERS)
    has_dense = False
    for key in to_read(view, keys):
        if found := _find(view, key):
            sketch, _ = found
            view.add_work(_MERGE_WORK_BYTES)
            _checked(hyperloglog.merge, registers, sketch)
            has_dense = has_dense or sketch.startswith(_DENSE)
    return registers, has_dense


@sketches.write(
    "PFADD key [element [element ...]]",
    "2.8.9",
    "Adds elements to a HyperLogLog",
    flags="denyoom fast",
    use="RW insert",
    copies=True,
    protocol=features.REDIS_7_4,
)
def pfadd(data: Data, key: bytes, elements: list[bytes]) -> Reply:
    found = _find(data, key)
    old, expiry_ms = found or (hyperloglog.EMPTY, 0)
    new = _checked(hyperloglog.add, old, elements)
    # `add` returns None if no register has changed. A missing key is created even then.
    if new is None and found is None:
        new = hyperloglog.raise_to(old, bytes(hyperloglog.REGISTERS), False)
    if new is None:
        return 0
    # The change of size tells about how many registers a sparse sketch has gained.
    data.add_work(min(abs(len(new) - len(old)), len(elements)) * _SPLIT_WORK_BYTES)
    data.put(key, new, expiry_ms, expiry_ms)
    data.notify(b"pfadd", key)
    return 1


@sketches.write(
    "PFMERGE destkey [key ...]",
    "2.8.9",
    "Adds the elements of other HyperLogLogs to one",
    flags="denyoom",
    use="RW access insert, RO access",
    keys=lambda args: args[1:],
    copies=True,
    protocol=features.REDIS_7_4,
)
def pfmerge(data: Data, keys: list[bytes], _args: list[bytes]) -> Reply:
    registers, has_dense = _union(data, keys)
    old, expiry_ms = _find(data, keys[0]) or (hyperloglog.EMPTY, 0)
    new = hyperloglog.raise_to(old, registers, has_dense)
    if not has_dense:
        # As in PFADD, the growth of a sparse sketch tells how many registers it has gained.
        data.add_work(abs(len(new) - len(old)) * _SPLIT_WORK_BYTES // 4)
    data.put(keys[0], new, expiry_ms, expiry_ms)
    data.notify(b"pfadd", keys[0])
    return resp.OK


@sketches.read(
    "PFCOUNT key [key ...]",
    "2.8.9",
    "Estimates the number of different elements in HyperLogLogs",
    shape=ReplyShape.CALL,
    protocol=features.REDIS_7_4,
    differs="The command only reads. It does not cache the count in the value.",
)
def pfcount(view: View, keys: list[bytes]) -> Reply:
    if len(keys) == 1:
        found = _find(view, keys[0])
        cached = 0 if found is None else int.from_bytes(found[0][_CACHED_COUNT], "little")
        if cached <= INT64_MAX:  # the top bit marks the cached count as stale
            return cached
    registers, _ = _union(view, keys)
    return _estimate(hyperloglog.histogram(registers))


# The estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches".
# Replicas have to agree on it, so it has only operations that IEEE 754 rounds exactly.


def _estimate(counts: list[int]) -> int:
    """Return the cardinality. `counts[n]` is the number of registers that have the value n."""
    registers = hyperloglog.REGISTERS
    total = registers * _tau(1 - counts[_MAX_ZEROS + 1] / registers)
    for count in counts[_MAX_ZEROS:0:-1]:
        total = (total + count) / 2
    total += registers * _sigma(counts[0] / registers)
    estimate = _ALPHA * registers * registers / total if total else math.inf
    return INT64_MAX if estimate >= INT64_MAX else math.floor(estimate + 0.5)


def _sigma(share: float) -> float:
    if share == 1:
        return math.inf
    total = share
    before = -1.0
    weight = 1.0
    while total != before:
        share *= share
        before = total
        total += share * weight
        weight *= 2
    return total


def _tau(share: float) -> float:
    if share in (0, 1):
        return 0.0
    total = 1 - share
    before = -1.0
    weight = 1.0
    while total != before:
        share = math.sqrt(share)
        weight = weight / 2
        before = total
        total -= (1 - share) * (1 - share) * weight
    return total / 3
