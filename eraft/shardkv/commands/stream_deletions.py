"""XDELEX and XACKDEL, which remove stream entries with regard to the consumer groups.

`types/stream_references.py` implements their options KEEPREF, DELREF and ACKED.

With KEEPREF, a removed entry stays pending in its groups. DELREF also removes it there. ACKED
removes only entries that all groups have acknowledged. `References.release` applies that policy,
and returns whether the entry may be removed.

Each function gets the whole command as `args`, and parses it itself.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from typing import Final

from eraft import features
from eraft.shardkv.command_table.arguments import in_range
from eraft.shardkv.commands.stream_ids import to_id
from eraft.shardkv.commands.streams import POLICY, stream
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error
from eraft.shardkv.types.collection import paced
from eraft.shardkv.types.keyspace import Data, Reply
from eraft.shardkv.types.stream_groups import ConsumerGroup
from eraft.shardkv.types.stream_references import POLICIES, Policy, References
from eraft.shardkv.types.streams import Stream

# The codes that a reply has for each id
_NO_ENTRY = -1
_DELETED = 1
_STILL_NEEDED = 2
_IDS: Final = "IDS numids:int id [id ...]"
_FACTS: Final = {"flags": "fast", "raw": True, "protocol": features.REDIS_7_4}


def _read(args: list[bytes], index: int) -> tuple[Policy, list[bytes]]:
    """Read the policy and the ids, which come in any order from an index on."""
    policy = None
    ids = []
    while index < len(args):
        word = args[index].upper()
        index = index + 1
        if word in POLICIES and policy is None:
            policy = POLICIES[word]
        elif word == b"IDS" and index < len(args):
            count = in_range(args[index], 1, problem=b"Number of IDs must be a positive integer")
            ids = args[index + 1 : index + 1 + count]
            index = index + 1 + count
            if len(ids) < count:
                problem = b"The `numids` parameter must match the number of arguments"
                raise CommandError(error(problem))
        else:
            raise CommandError(SYNTAX_ERROR)
    if not ids:
        raise CommandError(error(b"IDS option is required"))
    return policy or Policy.KEEPREF, ids


@stream.write(
    f"XDELEX key {POLICY} {_IDS}",
    "8.2.0",
    "Deletes entries: with ACKED only those that all consumer groups have acknowledged,"
    " and with DELREF also from the groups' pending entries",
    use="RW delete",
    **_FACTS,
)
def xdelex(data: Data, key: bytes, args: list[bytes]) -> Reply:
    found = Stream.open(data, key)
    policy, texts = _read(args, 2)
    if not found.exists:
        return [_NO_ENTRY] * len(texts)
    references = References(found, policy)
    outcomes = []
    for entry_id in list(map(to_id, paced(data, texts))):
        if not references.release(entry_id):
            outcomes.append(_STILL_NEEDED)
        else:
            outcomes.append(_DELETED if found.delete(entry_id) else _NO_ENTRY)
    if _DELETED in outcomes:
        found.notifying(b"xdel")
    return outcomes


@stream.write(
    f"XACKDEL key group {POLICY} {_IDS}",
    "8.2.0",
    "Acknowledges pending entries of a consumer group, and deletes them from the stream"
    " as XDELEX does",
    use="RW update delete",
    **_FACTS,
)
def xackdel(data: Data, key: bytes, args: list[bytes]) -> Reply:
    found = Stream.open(data, key)
    policy, texts = _read(args, 3)
    group = ConsumerGroup.find(found, args[2])
    if group is None:
        return [_NO_ENTRY] * len(texts)
    references = References(found, policy)
    outcomes = []
    deleted = 0
    for entry_id in list(map(to_id, paced(data, texts))):
        if not group.acknowledge(entry_id):
            outcomes.append(_NO_ENTRY)
        elif references.release(entry_id):
            if found.delete(entry_id):
                deleted += 1
            outcomes.append(_DELETED)
        else:
            outcomes.append(_STILL_NEEDED)
    if deleted:
        found.notifying(b"xdel")
    return outcomes
