"""RENAME, RENAMENX and COPY, which give the value of a key of any type to another key.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from functools import partial

from eraft import features
from eraft._impl import resp
from eraft.databases import DATABASES, TAGS
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import TWO_DATABASES, CommandError, error, to_int
from eraft.shardkv.types.collection import gather
from eraft.shardkv.types.keyspace import Data, Reply

_NO_KEY = error(b"no such key")
_SAME_KEY = error(b"source and destination objects are the same")
_OTHER_DATABASE = error(b"Copying to another database is not allowed in cluster mode")
_NO_DATABASE = error(b"DB index is out of range")
_INTS = 2**31
_NO_INT = error(b"value is out of range, value must between %d and %d" % (-_INTS, _INTS - 1))


def _database(text: bytes) -> int:
    index = to_int(text)
    if not -_INTS <= index < _INTS:
        raise CommandError(_NO_INT)
    if not 0 <= index < DATABASES:
        raise CommandError(_NO_DATABASE)
    return index


generic = CommandGroup("generic", "keyspace", {"database": _database})


@generic.write(
    "RENAME key newkey",
    "1.0.0",
    "Gives a key another name, in place of a key that has it",
    use="RW access delete, OW update",
    copies=True,
    protocol=features.COPYING_WRITES,
)
def rename(data: Data, key: bytes, newkey: bytes) -> Reply:
    head = data.head(key)
    if head is None:
        return _NO_KEY
    if key != newkey:
        expiry_ms, _ = head
        data.rename(key, newkey, expiry_ms)
        data.notify(b"rename_from", key)
        data.notify(b"rename_to", newkey)
    return resp.OK


@generic.write(
    "RENAMENX key newkey",
    "1.0.0",
    "Gives a key another name if no key has it",
    flags="fast",
    use="RW access delete, OW insert",
    copies=True,
    protocol=features.COPYING_WRITES,
)
def renamenx(data: Data, key: bytes, newkey: bytes) -> Reply:
    if data.head(key) is None:
        return _NO_KEY
    if data.head(newkey) is not None:
        return 0
    rename(data, key, newkey)
    return 1


@generic.write(
    "COPY key newkey [DB destination-db:database] [REPLACE]",
    "6.2.0",
    "Copies a value, and the time when it expires",
    flags="denyoom",
    use="RO access, OW update",
    copies=True,
    protocol=features.COPYING_WRITES,
)
def copy(data: Data, key: bytes, newkey: bytes, **options: int) -> Reply:
    database = options.get("destination-db")
    # DB may only name the client's own database. In cluster mode there is no tag, and that is 0.
    if database is not None and TAGS[database] != (data.tag or TAGS[0]):
        return TWO_DATABASES if data.tag else _OTHER_DATABASE
    if key == newkey:
        return _SAME_KEY
    if data.head(key) is None or (data.head(newkey) is not None and "replace" not in options):
        return 0
    # `gather` counts each copied page against the memory budget of the command.
    data.copy(key, newkey, partial(gather, data))
    data.notify(b"copy_to", newkey)
    return 1
