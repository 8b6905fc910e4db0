"""DUMP and RESTORE, which exchange values with any Redis or Valkey. `rdb/` has the format.

A *payload* is the serialized value. Its first byte is its RDB type, and its footer has a version
and a checksum. The *form* of a type converts between a collection and its elements.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from eraft import features, limits
from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.shardkv.command_table.arguments import all_elements
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.command_table.times import Time
from eraft.shardkv.commands.copies import expire
from eraft.shardkv.commands.strings import store
from eraft.shardkv.errors import VALUE_TOO_LARGE, CommandError, error, limit_error, not_yet, to_int
from eraft.shardkv.rdb import dump_collections, dump_format
from eraft.shardkv.rdb.dump_collections import encoding_of, newer_encoding
from eraft.shardkv.types.collection import Collection, gather, within_reply
from eraft.shardkv.types.elements import FORMS
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.value_types import NOT_YET_MS, STRING, WRONG_TYPE, TreeType

# The work that is charged for each byte of a payload, for its checksum.
DUMP_WORK_PER_BYTE = 4
_BUSY_KEY = resp.ReplyError(b"BUSYKEY Target key name already exists.")
_NO_TTL = error(b"Invalid TTL value, must be >= 0")
_NO_IDLE_TIME = error(b"Invalid IDLETIME value, must be >= 0")
_NO_FREQUENCY = error(b"Invalid FREQ value, must be >= 0 and <= 255")
_NOT_INTACT = error(b"DUMP payload version or checksum are wrong")
_BAD_FORMAT = error(b"Bad data format")
_UNKNOWN_TYPE = limit_error(
    b"eraft does not restore values of modules, zipmaps, arrays, or types that it does not know"
)
_ONLY_STRINGS = limit_error(b"eraft restores only strings until `eraft upgrade finish`")
_OTHER_TYPES = range(1, 22)
"""The first bytes of the payloads from Redis 7.0 that hold no string."""
_NEWER_OTHER_TYPES = range(1, 256)
"""The same for payloads of newer versions, which may have any type."""


def _idle_time(text: bytes) -> int:
    idle_s = to_int(text)
    if idle_s < 0:
        raise CommandError(_NO_IDLE_TIME)
    return idle_s


def _frequency(text: bytes) -> int:
    frequency = to_int(text)
    if not 0 <= frequency <= 255:
        raise CommandError(_NO_FREQUENCY)
    return frequency


generic = CommandGroup(
    "generic", "keyspace", {"idle": _idle_time, "frequency": _frequency, "ttl": bytes}
)


def _check_protocol(args: list[bytes], protocol: int) -> None:
    """Refuse a payload that a replica of an older release would take for damaged.

    Those releases never logged such a payload either, so their entries keep their effect.
    """
    payload = args[3]
    if protocol < features.COLLECTIONS and encoding_of(payload) and dump_format.is_intact(payload):
        raise CommandError(_ONLY_STRINGS)
    if protocol < features.REDIS_7_4 and newer_encoding(payload):
        raise CommandError(not_yet(b"a payload with a type of Redis 7.4 or later"))


def _admit_payload(args: list[bytes]) -> None:
    """Refuse unknown types, and give a payload of a newer version the version of Redis 7.0.

    All releases have to give a logged RESTORE the same effect. So the log must get no payload that
    this release refuses and a later one might accept. For the same reason, the version is replaced
    here, in `args`, and `restore` goes on refusing newer versions.

    Only a payload of a type that Redis 7.2 lacks keeps its version. The version tells whether the
    type is that of Redis or of Valkey.
    """
    payload = args[3]
    if newer_encoding(payload):
        return
    is_newer = dump_format.is_newer(payload)
    is_known = encoding_of(payload) or dump_format.is_one_string(payload)
    other_types = _NEWER_OTHER_TYPES if is_newer else _OTHER_TYPES
    if not is_known and payload and payload[0] in other_types and dump_format.is_intact(payload):
        raise CommandError(_UNKNOWN_TYPE)
    if is_known and is_newer:
        args[3] = dump_format.downgraded(payload)


@generic.read(
    "DUMP key",
    "2.6.0",
    "Returns a value in the form that RESTORE takes",
    tips="nondeterministic_output",
    elements=all_elements,
    needs_full_view=True,
    differs="eraft does not compress the payload, and writes collections in Redis's oldest"
    " encodings. Valkey cannot restore a hash whose fields have TTLs. Redis 7 cannot"
    " restore a stream that has a value of exactly 16,378 or 2,097,146 bytes: Redis 7 and"
    " 8 encode those two sizes differently, and eraft follows Redis 8.",
)
def dump(view: View, key: bytes) -> Reply:
    head = view.head(key)
    if head is None:
        return None
    value_type = view.type_of(key)
    if value_type.name == STRING.name:
        payload = dump_format.dump(view.part(key, 0, head[1]))
    elif not isinstance(value_type, TreeType):
        return WRONG_TYPE
    else:
        form = FORMS[value_type]
        found = form.kind.open(view, key)
        elements = within_reply(view, form.read(found))
        earliest_ms = found.root.field_expiry_ms
        if not earliest_ms:
            # Older releases write listpacks as Redis 7 does, and all replicas have to answer alike.
            is_older = view.protocol < features.REDIS_7_4
            payload = dump_collections.dump(value_type, elements, as_redis_7=is_older)
        elif found:
            # A hash that is being restored has NOT_YET_MS in place of its earliest time. The
            # payload then gets 1, which is before all times.
            payload = dump_collections.dump_expiring(elements, earliest_ms % NOT_YET_MS or 1)
        else:
            return None  # all fields have expired
    view.add_work(len(payload) * DUMP_WORK_PER_BYTE)
    return payload


@generic.write(
    "RESTORE key ttl:ttl serialized-value:text"
    " [REPLACE] [ABSTTL] [IDLETIME idle-seconds:idle|FREQ frequency:frequency]",
    "2.6.0",
    "Sets a key to a value that DUMP has returned, here or in any Redis or Valkey",
    flags="denyoom",
    categories="dangerous",
    use="OW update",
    reaches=lambda key, ttl, payload: dump_format.size_of(payload),
    work=lambda old_bytes, key, ttl, payload: (
        len(payload) * DUMP_WORK_PER_BYTE + dump_format.size_of(payload)
    ),
    check=_admit_payload,
    check_protocol=_check_protocol,
    needs_full_view=True,
    protocol=features.COPYING_WRITES,
    differs="eraft accepts a payload from any version of Redis or Valkey, unless it holds a"
    " module's type or Redis's type `array`. Of a stream, it drops the ids that Redis"
    " remembers for `XADD IDMP`. It ignores IDLETIME and FREQ.",
)
def restore(
    data: Data,
    key: bytes,
    ttl: bytes,
    payload: bytes,
    *,
    replace: bool = False,
    absttl: bool = False,
    **_: int,
) -> Reply:
    head = data.head(key)
    if head is not None and not replace:
        return _BUSY_KEY
    ttl_ms = to_int(ttl)
    if ttl_ms < 0:
        return _NO_TTL
    data.add_work(len(payload) * DUMP_WORK_PER_BYTE)
    has_newer_type = data.protocol >= features.REDIS_7_4 and newer_encoding(payload)
    if (dump_format.is_newer(payload) and not has_newer_type) or not dump_format.is_intact(payload):
        return _NOT_INTACT
    if dump_format.size_of(payload) > limits.VALUE_SIZE_BYTES:
        return VALUE_TOO_LARGE
    try:
        encoding = encoding_of(payload)
        value = _load(data, key, payload, encoding.type) if encoding else dump_format.load(payload)
    except ProtocolError:
        return _BAD_FORMAT
    expiry_ms = Time(ttl_ms, not absttl, b"restore").expiry_ms(data.clock_ms) if ttl_ms else 0
    names = [b"restore"] if head is None else [b"new", b"restore"]  # Redis deletes the key first
    if isinstance(value, Collection):
        for name in names:
            value.notifying(name)
        expire(data, key, value, expiry_ms)
    else:
        store(data, key, value, expiry_ms, head)
        if 0 < expiry_ms <= data.clock_ms:
            # The time has passed, so `store` has only deleted the old key.
            names = [] if head is None else [b"del"]
        for name in names:
            data.notify(name, key)
    return resp.OK


def _load(data: Data, key: bytes, payload: bytes, value_type: TreeType) -> Collection:
    """Return the collection in a payload, which replaces a key; ProtocolError if it is damaged."""

    def on_read(size_bytes: int) -> None:
        gather(data, size_bytes)
        data.work(limits.ELEMENT_WORK_BYTES + size_bytes * DUMP_WORK_PER_BYTE)

    form = FORMS[value_type]
    made: Collection = form.kind.replace(data, key)
    for element in dump_collections.load(payload, on_read):
        if not form.add(made, element):
            raise ProtocolError("an element is there twice")
    if made.root.row(data.version) is None:
        raise ProtocolError("the collection is empty")
    return made
