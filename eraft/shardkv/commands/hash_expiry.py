"""Commands on the expiry times of hash fields, as HEXPIRE and HTTL, and the removal of such fields.

An expired field is hidden at once (see `ExpiringHash`), and removed later. Writes on its hash
remove a few, and the leader logs this command for the rest:

    _EXPIRE_FIELDS row_key time count

It removes up to `count` expired fields. `time` is that of the hash's entry in the expiry index.

The *expiry index* is the rows by which the leader finds what is due.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from dataclasses import dataclass, field
from functools import partial
from typing import Final, Self

from eraft import features, limits
from eraft._impl import tree
from eraft.shardkv.command_table.arguments import in_range
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.command_table.times import UNITS, Time, Unit
from eraft.shardkv.errors import CommandError, error, printable, to_int, wrong_arity
from eraft.shardkv.types.collection import for_reply, paced
from eraft.shardkv.types.hashes import ExpiringHash, Hash
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.value_types import HASH

# The codes that a reply has for each field
_NO_FIELD = -2
_NO_EXPIRY = -1
_REFUSED = 0
_CHANGED = 1
_DELETED = 2
_MAX_EXPIRY_MS: Final = 2**46 - 1  # as in Redis
_REMOVED_PER_EXPIRY: Final = 2
"""For each expiry time that it sets, a write removes this many expired fields, so none pile up."""
_TIMES: Final = dict(zip((b"EX", b"PX", b"EXAT", b"PXAT"), UNITS.values(), strict=True))
_NO_FIELDS: Final = error(b"Mandatory argument FIELDS is missing or not at the right position")
_WRONG_COUNT: Final = error(b"The `numfields` parameter must match the number of arguments")
_FIELDS: Final = "FIELDS numfields:int field [field ...]"
_TIME_OPTIONS: Final = (
    "EX seconds:int|PX milliseconds:int|EXAT unix-time-seconds:int|PXAT unix-time-milliseconds:int"
)
_FACTS: Final = {"raw": True, "protocol": features.REDIS_7_4}

hash_ = CollectionCommands("hash", "hash", flags="fast")


def _fields_at(
    args: list[bytes], index: int, problem: bytes = b"Number of fields must be a positive integer"
) -> list[bytes]:
    """Read `FIELDS numfields field ...`, which ends a command."""
    if args[index].upper() != b"FIELDS":
        raise CommandError(_NO_FIELDS)
    if in_range(args[index + 1], 1, problem=problem) != len(args) - index - 2:
        raise CommandError(_WRONG_COUNT)
    return args[index + 2 :]


def _expiry_ms(data: Data, command: bytes, text: bytes, unit: Unit) -> int:
    """Read a time as an expiry time. The result is at least 1, because 0 means no expiry."""
    time = Time(to_int(text) * unit.scale, unit.relative, command.lower())
    if time.amount_ms < 0:
        raise CommandError(error(b"invalid expire time, must be >= 0"))
    if time.expiry_ms(data.clock_ms) > _MAX_EXPIRY_MS:
        raise time.invalid()
    return max(time.expiry_ms(data.clock_ms), 1)


def _expire(found: ExpiringHash, name: bytes, expiry_ms: int) -> int:
    """Let a field that exists expire; a time that has passed deletes it."""
    if expiry_ms <= found.view.clock_ms:
        found.remove(name)
        return _DELETED
    found.set_expiry(name, expiry_ms)
    found.remove_expired(_REMOVED_PER_EXPIRY)
    return _CHANGED


def _report(found: ExpiringHash, outcomes: list[int]) -> None:
    """Name the keyspace notification, and let the key count as changed for WATCH."""
    if _DELETED in outcomes:
        found.notifying(b"hdel").touch()
    elif _CHANGED in outcomes:
        found.notifying(b"hexpire").touch()


# Reads


def _remaining(view: View, key: bytes, args: list[bytes], *, unit: Unit) -> Reply:
    found = ExpiringHash.open(view, key)
    since_ms = view.now_ms if unit.relative else 0

    def remaining(name: bytes) -> int:
        if name not in found:
            return _NO_FIELD
        expiry_ms = found.expiry_ms(name)
        # The two minus signs round the division up.
        return -((since_ms - expiry_ms) // unit.scale) if expiry_ms else _NO_EXPIRY

    return list(map(remaining, paced(view, _fields_at(args, 2))))


for _name, _unit, _what in (
    ("HTTL", "seconds", "the seconds until"),
    ("HPTTL", "milliseconds", "the milliseconds until"),
    ("HEXPIRETIME", "unix-time-seconds", "the Unix time in seconds when"),
    ("HPEXPIRETIME", "unix-time-milliseconds", "the Unix time in milliseconds when"),
):
    hash_.read(
        f"{_name} key {_FIELDS}",
        "7.4.0",
        f"Returns {_what} fields expire",
        tips="nondeterministic_output" if UNITS[_unit].relative else "",
        **_FACTS,
    )(partial(_remaining, unit=UNITS[_unit]))


# Writes


def _allows(condition: bytes, old_ms: int, expiry_ms: int) -> bool:
    """Return whether NX, XX, GT or LT allows a new time. No expiry counts as the latest time."""
    match condition:
        case b"NX" | b"XX":
            return (condition == b"XX") == bool(old_ms)
        case b"GT":
            return 0 < old_ms < expiry_ms
        case b"LT":
            return not 0 < old_ms <= expiry_ms
    return True


def _hexpire(data: Data, key: bytes, args: list[bytes], *, unit: Unit) -> Reply:
    found = ExpiringHash.open(data, key)
    expiry_ms = _expiry_ms(data, args[0], args[2], unit)
    condition = args[3].upper()
    index = 4 if condition in (b"NX", b"XX", b"GT", b"LT") else 3
    outcomes = []
    for name in paced(
        data, _fields_at(args, index, b"Parameter `numFields` should be greater than 0")
    ):
        if name not in found:
            outcomes.append(_NO_FIELD)
        elif index == 3 or _allows(condition, found.expiry_ms(name), expiry_ms):
            outcomes.append(_expire(found, name, expiry_ms))
        else:
            outcomes.append(_REFUSED)
    _report(found, outcomes)
    return outcomes


for _name, _unit, _what in (
    ("HEXPIRE", "seconds", "after seconds"),
    ("HPEXPIRE", "milliseconds", "after milliseconds"),
    ("HEXPIREAT", "unix-time-seconds", "at a Unix time in seconds"),
    ("HPEXPIREAT", "unix-time-milliseconds", "at a Unix time in milliseconds"),
):
    hash_.write(
        f"{_name} key {_unit}:int [NX|XX|GT|LT] {_FIELDS}",
        "7.4.0",
        f"Lets fields expire {_what}",
        **_FACTS,
    )(partial(_hexpire, unit=UNITS[_unit]))


def _persist(found: ExpiringHash, name: bytes) -> int:
    if name not in found:
        return _NO_FIELD
    if not found.expiry_ms(name):
        return _NO_EXPIRY
    found.set_expiry(name, 0)
    return _CHANGED


@hash_.write(f"HPERSIST key {_FIELDS}", "7.4.0", "Lets fields expire no more", **_FACTS)
def hpersist(data: Data, key: bytes, args: list[bytes]) -> Reply:
    found = ExpiringHash.open(data, key).notifying(b"hpersist")
    return [_persist(found, name) for name in paced(data, _fields_at(args, 2))]


@hash_.write(
    f"HGETDEL key {_FIELDS}",
    "8.0.0",
    "Returns the values of fields, and deletes those fields",
    use="RW access delete",
    elements=lambda args: len(args) - 4,
    **_FACTS,
)
def hgetdel(data: Data, key: bytes, args: list[bytes]) -> Reply:
    found = Hash.open(data, key).notifying(b"hdel")

    def take(name: bytes) -> bytes | None:
        value = found.get(name)
        found.remove(name)
        return value

    return for_reply(data, map(take, _fields_at(args, 2)))


@dataclass(slots=True)
class _Options:
    """The arguments of HGETEX or HSETEX, which come in any order."""

    words: list[bytes] = field(default_factory=list)
    """The fields, perhaps each with its value."""
    lifetime: bytes = b""
    """The option that decides the expiry times of the fields, as EX or PERSIST; empty if none."""
    expiry_ms: int = 0
    condition: bytes = b""

    @classmethod
    def read(cls, data: Data, args: list[bytes], *, sets: bool) -> Self:
        options = cls()
        index = 2
        timeless = b"KEEPTTL" if sets else b"PERSIST"
        while index < len(args):
            word = args[index].upper()
            index = index + 1
            if word == b"FIELDS":
                index = options._read_fields(args, index, width=2 if sets else 1)
            elif word in _TIMES or word == timeless:
                _require(not options.lifetime, _ONLY_ONE % (b"EX, PX, EXAT, PXAT", timeless))
                options.lifetime = word
                if word in _TIMES:
                    _require(index < len(args), b"missing expire time")
                    options.expiry_ms = _expiry_ms(data, args[0], args[index], _TIMES[word])
                    index += 1
            else:
                is_condition = sets and word in (b"FNX", b"FXX")
                _require(is_condition, b"unknown argument: " + printable(args[index - 1]))
                _require(not options.condition, _ONLY_ONE % (b"FXX", b"FNX"))
                options.condition = word
        _require(options.words, b"missing FIELDS argument")
        return options

    def _read_fields(self, args: list[bytes], index: int, width: int) -> int:
        _require(not self.words, b"FIELDS keyword specified multiple times")
        if index == len(args):
            raise CommandError(wrong_arity(args[0]))
        end = index + 1 + width * in_range(args[index], 1, 2**31 - 1, b"invalid number of fields")
        _require(end <= len(args), b"wrong number of arguments")
        self.words = args[index + 1 : end]
        return end


_ONLY_ONE: Final = b"Only one of %b or %b arguments can be specified"


def _require(condition: object, problem: bytes) -> None:
    if not condition:
        raise CommandError(error(problem))


@hash_.write(
    f"HGETEX key [{_TIME_OPTIONS}|PERSIST] {_FIELDS}",
    "8.0.0",
    "Returns the values of fields, and can set or remove the TTLs of those fields",
    use="RW access update",
    elements=lambda args: len(args) - 4,
    **_FACTS,
)
def hgetex(data: Data, key: bytes, args: list[bytes]) -> Reply:
    found = ExpiringHash.open(data, key)
    outcomes = []
    options = _Options.read(data, args, sets=False)

    def take(name: bytes) -> bytes | None:
        value = found.get(name)
        if value is not None and options.expiry_ms:
            outcomes.append(_expire(found, name, options.expiry_ms))
        elif value is not None and options.lifetime:
            found.set_expiry(name, 0)
        return value

    values = for_reply(data, map(take, options.words))
    _report(found, outcomes)
    if not options.expiry_ms:
        found.notifying(b"hpersist")
    return values


@hash_.write(
    f"HSETEX key [FNX|FXX] [{_TIME_OPTIONS}|KEEPTTL]"
    " FIELDS numfields:int field value [field value ...]",
    "8.0.0",
    "Sets fields, with an optional TTL: with FNX only if none of them exists, and with"
    " FXX only if all exist",
    flags="denyoom",
    **_FACTS,
)
def hsetex(data: Data, key: bytes, args: list[bytes]) -> Reply:
    options = _Options.read(data, args, sets=True)
    found = ExpiringHash.open(data, key).notifying(b"hset")
    names = options.words[::2]
    # FNX demands that none of the fields exists, and FXX that all of them do.
    if options.condition and any((it in found) == (options.condition == b"FNX") for it in names):
        return 0
    outcomes = []
    for name, value in zip(names, options.words[1::2], strict=True):
        if options.lifetime:
            found.update(name, value)
        else:
            found.set(name, value)
        if options.expiry_ms:
            outcomes.append(_expire(found, name, options.expiry_ms))
    _report(found, outcomes)
    # The key was missing, and the time has passed. Redis then makes the key and deletes it again,
    # which WATCH and notifications can see.
    if not found and not found.exists:
        data.put(key, b"")
        data.remove(key, 0)
        for event in (b"hset", b"hdel", b"del"):
            data.notify(event, key)
    return 1


def remove_expired(data: Data, args: list[bytes], row_key: bytes) -> Reply:
    """Execute a well-formed `_EXPIRE_FIELDS` that is due."""
    next_ms = 0
    succeeded = False
    try:
        if data.head(row_key) is not None and data.type_of(row_key) is HASH:
            found = ExpiringHash.open(data, row_key)
            found.remove_expired(min(int(args[3]), limits.EXPIRED_FIELDS))
            next_ms = found.root.field_expiry_ms
            succeeded = True
    except tree.DamagedTree:  # clients learn of the damage from their own commands on the key
        pass
    finally:
        data.end_command(succeeded)
    # Replace the due entry of the expiry index by one for the next field that expires, if any.
    data.expiries.move_fields(row_key, int(args[2]), next_ms)
    return None
