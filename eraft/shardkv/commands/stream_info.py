"""XINFO, which describes streams, their groups and their consumers.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Iterable
from typing import Final, TypeAlias

from eraft import features, limits
from eraft._impl import resp
from eraft.shardkv.command_table.arguments import all_elements
from eraft.shardkv.commands.stream_groups import group_of, wrong_subcommand
from eraft.shardkv.commands.stream_ids import entry_reply
from eraft.shardkv.commands.stream_pending import idle_ms
from eraft.shardkv.commands.streams import NO_KEY, stream
from eraft.shardkv.errors import INT64_MAX, CommandError, to_int
from eraft.shardkv.types.collection import for_reply
from eraft.shardkv.types.keyspace import Reply, View
from eraft.shardkv.types.stream_groups import NEVER, UNKNOWN, Consumer, ConsumerGroup
from eraft.shardkv.types.streams import Stream, id_text

Map: TypeAlias = dict[bytes, resp.Reply]

_LISTED: Final = 10
"""Without COUNT, each list in XINFO STREAM FULL has at most this many entries."""

stream.container("XINFO", "5.0.0", "the state of a stream")


def _existing(view: View, key: bytes) -> Stream:
    found = Stream.open(view, key)
    if not found.exists:
        raise CommandError(NO_KEY)
    return found


def _maps_for_reply(view: View, maps: Iterable[Map]) -> list[Map]:
    """Count maps towards the limit of the reply. The lists within them are already counted."""
    counted = []
    for it in maps:
        for_reply(view, (item for item in it.items() if type(item[1]) is not list))
        counted.append(it)
    return counted


def _since_7_2(view: View, name: bytes, number: int) -> Map:
    """Return a field that Redis 7.2 has added, or nothing while the cluster's protocol is older."""
    return {name: number} if view.protocol >= features.REDIS_7_4 else {}


def _inactive_ms(view: View, consumer: Consumer) -> int:
    return NEVER if consumer.active_ms == NEVER else idle_ms(view, consumer.active_ms)


def _position(group: ConsumerGroup) -> Map:
    return {
        b"last-delivered-id": id_text(group.last_id),
        b"entries-read": None if group.entries_read == UNKNOWN else group.entries_read,
        b"lag": group.lag(),
    }


@stream.read("XINFO GROUPS key", "5.0.0", "Describes the groups of a stream", elements=all_elements)
def groups(view: View, key: bytes) -> Reply:
    maps = (
        {
            b"name": group.name,
            b"consumers": group.count_consumers(),
            b"pending": group.count_pending(),
            **_position(group),
        }
        for group in ConsumerGroup.all_of(_existing(view, key))
    )
    return _maps_for_reply(view, maps)


@stream.read(
    "XINFO CONSUMERS key group",
    "5.0.0",
    "Describes the consumers of a group",
    tips="nondeterministic_output",
    elements=all_elements,
    differs=f"`idle` can be up to {limits.CONSUMER_SEEN_MS} ms too high. After a restore or an"
    " import, `inactive` counts from the same time as `idle`.",
)
def consumers(view: View, key: bytes, name: bytes) -> Reply:
    group = group_of(_existing(view, key), key, name)
    maps = (
        {
            b"name": consumer.name,
            b"pending": group.count_pending(consumer.name),
            b"idle": idle_ms(view, consumer.seen_ms),
            **_since_7_2(view, b"inactive", _inactive_ms(view, consumer)),
        }
        for consumer in group.consumers()
    )
    return _maps_for_reply(view, maps)


@stream.read(
    "XINFO STREAM key [FULL [COUNT count:int]]",
    "5.0.0",
    "Describes a stream",
    raw=True,
    elements=lambda args: all_elements(args) if len(args) > 3 else 2,
    differs="The numbers for the radix tree are estimates, because eraft has no such tree.",
)
def stream_(view: View, key: bytes, args: list[bytes]) -> Reply:
    found = _existing(view, key)
    if len(args) == 3:
        first, last = (next(found.entries(count=1, backwards=it), None) for it in (False, True))
        ends = for_reply(view, (entry and entry_reply(entry) for entry in (first, last)))
        return _numbers(found) | {
            b"groups": ConsumerGroup.count_in(found),
            b"first-entry": ends[0],
            b"last-entry": ends[1],
        }
    words = [arg.upper() for arg in args[3:5]]
    if (words, len(args)) not in (([b"FULL"], 4), ([b"FULL", b"COUNT"], 6)):
        return wrong_subcommand(b"XINFO", args)
    count = to_int(args[5]) if len(args) == 6 else _LISTED
    count = _LISTED if count < 0 else count or INT64_MAX
    full_groups = (_full_group(view, group, count) for group in ConsumerGroup.all_of(found))
    return _numbers(found) | {
        b"entries": for_reply(view, map(entry_reply, found.entries(count=count))),
        b"groups": _maps_for_reply(view, full_groups),
    }


def _numbers(found: Stream) -> Map:
    state = found.state
    # Pretend that the entries are in blocks of TRIM_SLACK, the number that a node of Redis holds.
    blocks = -(-len(found) // limits.TRIM_SLACK)
    return {
        b"length": len(found),
        b"radix-tree-keys": blocks,
        b"radix-tree-nodes": blocks + 1,
        b"last-generated-id": id_text(state.last_id),
        b"max-deleted-entry-id": id_text(state.max_deleted_id),
        b"entries-added": state.entries_added,
        b"recorded-first-entry-id": id_text(found.edge_id()),
    }


def _full_group(view: View, group: ConsumerGroup, count: int) -> Map:
    pending = (
        [id_text(it.id), it.consumer, it.delivered_ms, it.deliveries]
        for it in group.pending(count=count)
    )
    members = (_full_consumer(view, group, consumer, count) for consumer in group.consumers())
    return {
        b"name": group.name,
        **_position(group),
        b"pel-count": group.count_pending(),
        b"pending": for_reply(view, pending),
        b"consumers": _maps_for_reply(view, members),
    }


def _full_consumer(view: View, group: ConsumerGroup, consumer: Consumer, count: int) -> Map:
    pending = (
        [id_text(it.id), it.delivered_ms, it.deliveries]
        for it in group.pending(count=count, consumer=consumer.name)
    )
    return {
        b"name": consumer.name,
        b"seen-time": consumer.seen_ms,
        **_since_7_2(view, b"active-time", consumer.active_ms),
        b"pel-count": group.count_pending(consumer.name),
        b"pending": for_reply(view, pending),
    }
