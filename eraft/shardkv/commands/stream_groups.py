"""XGROUP, which manages the consumer groups of a stream, and the errors for missing groups.

A missing key opens as an empty stream, and `exists` tells the two apart.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.commands.stream_ids import to_bound, to_id
from eraft.shardkv.commands.streams import stream
from eraft.shardkv.errors import CommandError, error, printable, to_int
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.stream_groups import UNKNOWN, ConsumerGroup
from eraft.shardkv.types.streams import Stream

_NO_KEY: Final = error(
    b"The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the"
    b" MKSTREAM option to create an empty stream automatically."
)
_BUSY: Final = resp.ReplyError(b"BUSYGROUP Consumer Group name already exists")

stream.container("XGROUP", "5.0.0", "consumer groups")


def shown(name: bytes) -> bytes:
    """Return a name as an error shows it, with room for the longest key."""
    return printable(name, limits.KEY_SIZE_BYTES)


def no_group(key: bytes, name: bytes, context: bytes) -> resp.ReplyError:
    """Return the error for a missing group or key. `key` is as clients know it."""
    text = b"NOGROUP No such key '%b' or consumer group '%b'%b"
    return resp.ReplyError(text % (shown(key), shown(name), context))


def open_group(view: View, key: bytes, name: bytes, context: bytes = b"") -> ConsumerGroup:
    """Return a group; CommandError if it or its key is missing. `context` ends the error text."""
    group = ConsumerGroup.find(Stream.open(view, key), name)
    if group is None:
        raise CommandError(no_group(view.name_of(key), name, context))
    return group


def group_of(found: Stream, key: bytes, name: bytes) -> ConsumerGroup:
    """Return a group of a stream that exists; CommandError if there is none."""
    group = ConsumerGroup.find(found, name)
    if group is None:
        text = b"NOGROUP No such consumer group '%b' for key name '%b'"
        raise CommandError(resp.ReplyError(text % (shown(name), shown(found.view.name_of(key)))))
    return group


def wrong_subcommand(container: bytes, args: list[bytes]) -> resp.ReplyError:
    """Return the error for a subcommand with wrong options."""
    text = b"unknown subcommand or wrong number of arguments for '%b'. Try %b HELP."
    return error(text % (args[1], container))


def _existing(data: Data, key: bytes) -> Stream:
    found = Stream.open(data, key)
    if not found.exists:
        raise CommandError(_NO_KEY)
    return found


def _read_options(args: list[bytes], *, may_create: bool) -> tuple[bool, int]:
    """Read `[MKSTREAM] [ENTRIESREAD entries-read]`."""
    creates = False
    entries_read = UNKNOWN
    index = 5
    while index < len(args):
        word = args[index].upper()
        if word == b"MKSTREAM" and may_create:
            creates = True
            index = index + 1
        elif word == b"ENTRIESREAD" and index + 1 < len(args):
            entries_read = to_int(args[index + 1])
            index = index + 2
            if entries_read < UNKNOWN:
                raise CommandError(error(b"value for ENTRIESREAD must be positive or -1"))
        else:
            raise CommandError(wrong_subcommand(b"XGROUP", args))
    return creates, entries_read


@stream.write(
    "XGROUP CREATE key group <id|$> [MKSTREAM] [ENTRIESREAD entries-read:int]",
    "5.0.0",
    "Adds a group that reads the entries behind an id",
    flags="denyoom",
    use="RW insert",
    raw=True,
    differs=f"The name of a group or a consumer may have at most {limits.CONSUMER_NAME_BYTES}"
    " bytes.",
)
def create(data: Data, key: bytes, args: list[bytes]) -> Reply:
    creates, entries_read = _read_options(args, may_create=True)
    found = Stream.open(data, key) if creates else _existing(data, key)
    # The options may repeat, so too many arguments show only here. Errors of the key come first.
    if len(args) > 8:
        return wrong_subcommand(b"XGROUP", args)
    last_id = found.state.last_id if args[4] == b"$" else to_id(args[4])
    if ConsumerGroup.find(found, args[3]) is not None:
        return _BUSY
    ConsumerGroup.create(found, args[3], last_id, entries_read)
    found.notifying(b"xgroup-create")
    return resp.OK


@stream.write(
    "XGROUP SETID key group <id|$> [ENTRIESREAD entries-read:int]",
    "5.0.0",
    "Lets a group read the entries behind an id",
    differs="If the new id makes entries unread again, blocked readers of the group get those"
    " entries at once. In Redis they wait for the next XADD.",
    raw=True,
)
def setid(data: Data, key: bytes, args: list[bytes]) -> Reply:
    _, entries_read = _read_options(args, may_create=False)
    group = group_of(_existing(data, key), key, args[3])
    if len(args) > 7:
        return wrong_subcommand(b"XGROUP", args)
    last_id = group.stream.state.last_id if args[4] == b"$" else to_bound(args[4])
    group.move_to(last_id, entries_read)
    group.stream.notifying(b"xgroup-setid")
    return resp.OK


@stream.write(
    "XGROUP DESTROY key group",
    "5.0.0",
    "Removes a group with its consumers and pending entries",
    use="RW delete",
)
def destroy(data: Data, key: bytes, name: bytes) -> Reply:
    group = ConsumerGroup.find(_existing(data, key), name)
    if group is None:
        return 0
    group.destroy()
    group.stream.notifying(b"xgroup-destroy")
    return 1


@stream.write(
    "XGROUP CREATECONSUMER key group consumer",
    "6.2.0",
    "Adds a consumer to a group",
    flags="denyoom",
    use="RW insert",
)
def createconsumer(data: Data, key: bytes, name: bytes, consumer: bytes) -> Reply:
    group = group_of(_existing(data, key), key, name)
    if group.has_consumer(consumer):
        return 0
    # This creates the consumer.
    group.on_consumer_seen(consumer, is_active=False)
    return 1


@stream.write(
    "XGROUP DELCONSUMER key group consumer",
    "5.0.0",
    "Removes a consumer with its pending entries, and counts these",
    use="RW delete",
)
def delconsumer(data: Data, key: bytes, name: bytes, consumer: bytes) -> Reply:
    found = _existing(data, key).notifying(b"xgroup-delconsumer")
    return group_of(found, key, name).remove_consumer(consumer)
