"""The items of a log record and their payloads.

A record of the write-ahead log is a list of *items*, each of which changes the logged state of one
group or of the node. The node makes them with the functions here, and the log's index decodes them.
`eraft._pure.log.wal` says what each kind does. These are the payloads, with little-endian integers:

    GROUP_STATE, CHECKPOINT   the JSON of a `GroupState`, without `quarantined` if that is empty
    HARD_STATE                u64 term, u64 vote (a replica id, 0 for none), u64 commit index
    ENTRIES, COPY             encoded entries (see `eraft._pure.log.entry_log`)
    NODE                      the JSON of the newest config table that the node knows, as long
                              as a crash can leave an older one in the state store; then empty
    COMPACT                   u64 term
    TOMBSTONE                 nothing

A group's *base* is the last entry that was compacted away. Each item has a field for a first index.
CHECKPOINT, COMPACT and TOMBSTONE use that field for another number, as their functions show.
"""

import struct
from collections.abc import Sequence
from dataclasses import fields
from typing import Any

import orjson

from eraft import schema
from eraft._impl import wal as codec
from eraft.errors import ProtocolError
from eraft.types import ConfState, GroupState, HardState, ReplicaAddress

Item = tuple[int, int, int, bytes]
"""gid, kind, first index, payload: see `eraft._pure.log.wal`."""

HARD_STATE_LAYOUT = struct.Struct("<QQQ")
_TERM = struct.Struct("<Q")


def group_state_item(state: GroupState) -> Item:
    """Return the item that creates a replica, or replaces the whole logged state of its group."""
    return state.gid, codec.GROUP_STATE, 0, _encode_state(state)


def hard_state_item(gid: int, state: HardState) -> Item:
    """Return the item that sets term, vote and commit index of a group."""
    return gid, codec.HARD_STATE, 0, HARD_STATE_LAYOUT.pack(state.term, state.vote, state.commit)


def entries_item(gid: int, first_index: int, entries: bytes) -> Item:
    """Return the item whose encoded entries replace the group's log from `first_index` on."""
    return gid, codec.ENTRIES, first_index, entries


def copy_item(gid: int, first_index: int, entries: bytes) -> Item:
    """Return the item that holds a copy of entries, in place of where they were before."""
    return gid, codec.COPY, first_index, entries


def node_item(payload: bytes) -> Item:
    """Return the item that replaces the state of the node itself."""
    return 0, codec.NODE, 0, payload


def checkpoint_item(state: GroupState, last_index: int) -> Item:
    """Return the item that repeats, in a later segment, a group's state and the end of its log.

    The entries between the state's base and `last_index` are in earlier segments.
    """
    return state.gid, codec.CHECKPOINT, last_index, _encode_state(state)


def compact_item(gid: int, index: int, term: int) -> Item:
    """Return the item that makes entry `index`, of that term, the base of the group's log."""
    return gid, codec.COMPACT, index, _TERM.pack(term)


def tombstone_item(gid: int, replica_id: int) -> Item:
    """Return the item that removes a group's replica from this node for ever.

    Neither this replica nor one with a smaller id can be created here again: replica ids are issued
    in rising order.
    """
    return gid, codec.TOMBSTONE, replica_id, b""


def decode_term(payload: bytes) -> int:
    """Return the term in a COMPACT item; ProtocolError if it is malformed."""
    return int(schema.unpack(_TERM, payload, "term")[0])


def decode_hard_state(payload: bytes) -> HardState:
    """Return the state in a HARD_STATE item, whose size the log's index has checked."""
    return HardState(*HARD_STATE_LAYOUT.unpack(payload))


def _encode_state(state: GroupState) -> bytes:
    """Return the state as JSON, without `quarantined` if that is empty."""
    value = {field.name: getattr(state, field.name) for field in fields(state)}
    if not state.quarantined:
        del value["quarantined"]
    return orjson.dumps(value)


def decode_group_state(payload: bytes) -> GroupState:
    """Return the state in a GROUP_STATE item; ProtocolError if it is malformed."""
    try:
        value = orjson.loads(payload)
        hard_state = value["hard_state"]
        quarantined = value.get("quarantined", "")
        if not isinstance(quarantined, str):
            raise TypeError("quarantined is not a string")
        return GroupState(
            gid=value["gid"],
            replica_id=value["replica_id"],
            generation=value["generation"],
            conf=_conf_state(value["conf"]),
            members=_members(value["members"]),
            hard_state=HardState(hard_state["term"], hard_state["vote"], hard_state["commit"]),
            base_index=value["base_index"],
            base_term=value["base_term"],
            quarantined=quarantined,
        )
    except (orjson.JSONDecodeError, KeyError, TypeError) as error:
        raise ProtocolError(f"group state: {type(error).__name__}: {error}") from None


def encode_conf(conf: ConfState, members: Sequence[ReplicaAddress]) -> bytes:
    """Return a configuration and the addresses of its members as the value of a row."""
    return orjson.dumps({"conf": conf, "members": members})


def decode_conf(data: bytes) -> tuple[ConfState, tuple[ReplicaAddress, ...]]:
    """Return the configuration and the members in a row; ProtocolError if it is malformed."""
    try:
        value = orjson.loads(data)
        return _conf_state(value["conf"]), _members(value["members"])
    except (orjson.JSONDecodeError, KeyError, TypeError) as error:
        raise ProtocolError(f"configuration: {type(error).__name__}: {error}") from None


def _members(value: list[dict[str, Any]]) -> tuple[ReplicaAddress, ...]:
    if not all(isinstance(member["store_id"], str) for member in value):
        raise TypeError("a store id is not a string")
    return tuple(
        ReplicaAddress(member["replica_id"], member["node_id"], member["store_id"])
        for member in value
    )


def _conf_state(value: dict[str, Any]) -> ConfState:
    return ConfState(
        voters=tuple(value["voters"]),
        learners=tuple(value["learners"]),
        outgoing=tuple(value["outgoing"]),
        learners_next=tuple(value["learners_next"]),
        auto_leave=value["auto_leave"],
    )
