"""Bucket moves (slot migration): changes of the wanted owners, and the life cycle of a move.

Operators change only the wanted owners. The metaserver's leader opens moves towards them, and the
leaders of the groups report when a move is over. Except for an operator's request, nothing changes
the owner that a bucket is to have in the end (`ConfigTable.wanted_owners`).

`MetaStateMachine` calls `outcome` for each of these operations. A move is *open* from its `Plan`
until the report `Done` or `Cancelled` *closes* it. This file changes only the table: `node/moves/`
copies the data.

A group with weight 0 is *leaving*: it gives its buckets away, and is then removed. The cluster is
*open* once its buckets have been assigned for the first time. `next_version` returns the changed
table and the reply, and a reply that is a plain text is an error.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace

from eraft import limits
from eraft.databases import BUCKET_OF, STANDALONE, buckets_within
from eraft.errors import InvariantViolation
from eraft.metaserver import operations
from eraft.metaserver.balance import rebalanced, vacated
from eraft.metaserver.bucket_ranges import covers, overlaid
from eraft.metaserver.membership import Outcome, next_version
from eraft.metaserver.operation_kinds import Change
from eraft.metaserver.parts import UNOWNED, BucketRange, Move, Ranges
from eraft.metaserver.table import ConfigTable
from eraft.types import METASERVER_GID

ON_REQUEST = "a database moves only if its group leaves, or on request: eraft meta move GID dbN"
_NO_MOVES = "no buckets move until `eraft meta rebalance`"


def outcome(table: ConfigTable, asked: Change, time_ms: int = 0) -> Outcome:
    """Return the table after a request about buckets, and the reply."""
    match asked:
        case operations.Leave():
            return _leave(table, asked.gid)
        case operations.Move():
            return _move(table, asked)
        case operations.Rebalance():
            return _rebalance(table, asked)
        case operations.Weight():
            return _weight(table, asked)
        case operations.Cancel():
            return _cancel(table, asked)
        case operations.Pause() | operations.Resume():
            return next_version(table, paused=isinstance(asked, operations.Pause))
        case operations.Hold():
            until_ms = time_ms + asked.seconds * 1000 if asked.seconds else 0
            return next_version(table, held_until_ms=until_ms)
        case operations.Rate():
            return next_version(table, move_bytes_per_s=asked.bytes_per_s)
        case operations.Plan():
            return _plan(table, asked)
        case operations.Done():
            return _done(table, asked.epoch)
        case operations.Cancelled():
            return _cancelled(table, asked.epoch)
        case operations.Emptied():
            return _emptied(table, asked.gid)
    raise InvariantViolation(f"no part of the metaserver carries out {asked}")


def to_move(table: ConfigTable, separator: str = ", ") -> str:
    """Return in words which databases, or how many buckets, are still to move, and where."""
    if table.mode == STANDALONE and (ways := _database_ways(table)):
        return f"databases to move: {separator.join(ways)}"
    counts: Counter[tuple[int, int]] = Counter()
    after = table.owners_after_moves()
    for before, then in ((table.owners(), after), (after, table.wanted_owners())):
        counts.update((src, dst) for src, dst in zip(before, then, strict=True) if src != dst)
    if not counts:
        return "no buckets are to move"
    flows = [f"{count} from group {src} to {dst}" for (src, dst), count in sorted(counts.items())]
    return f"buckets to move: {separator.join(flows)}"


def _database_ways(table: ConfigTable) -> list[str]:
    """Describe each database whose wanted owner differs from its owner."""
    owners = table.owners()
    wanted = table.wanted_owners()
    return [
        f"db{number} from group {owners[bucket]} to {wanted[bucket]}"
        for number, bucket in enumerate(BUCKET_OF)
        if owners[bucket] != wanted[bucket]
    ]


def _note(table: ConfigTable) -> str:
    """Describe the pending moves, and whether they wait for an operator."""
    moves = to_move(table, ",\n  ")
    waits = table.paused and table.wanted
    return f"{moves}\nmoves are paused; to go on: eraft meta resume" if waits else moves


def _weights(table: ConfigTable) -> dict[int, int]:
    """Return the weights of the groups that are to have buckets."""
    return {
        gid: group.weight
        for gid, group in table.groups.items()
        if gid != METASERVER_GID and group.weight
    }


def _with_weight(table: ConfigTable, gid: int, weight: int) -> ConfigTable:
    return replace(table, groups={**table.groups, gid: replace(table.groups[gid], weight=weight)})


# Operators' requests


def _leave(table: ConfigTable, gid: int) -> Outcome:
    """Give a group's buckets to the others.

    A group that neither has buckets nor takes part in a move is removed at once, because it may
    have lost its majority and then could not report that it is empty.
    """
    if gid in table.removed_groups:
        return next_version(table, f"group {gid} has left already")
    if gid not in table.groups:
        return table, f"there is no group {gid}"
    if not table.opened:
        return table, f"group {gid} cannot leave before the cluster is open"
    weights = {other: weight for other, weight in _weights(table).items() if other != gid}
    if not weights:
        return table, f"group {gid} cannot leave: no other group stays that could have its buckets"
    if len(table.removed_groups) >= limits.TABLE_REMOVED_GROUPS:
        return table, f"no more than {limits.TABLE_REMOVED_GROUPS} groups can be removed"
    if refusal := _settling(move for move in table.moves if move.dst == gid):
        return table, refusal
    after = table.owners_after_moves()
    # Buckets that were to move to the leaving group stay with their owner, unless that one leaves
    # too.
    staying = [
        owner if wanted == gid and owner in weights else wanted
        for owner, wanted in zip(after, table.wanted_owners(), strict=True)
    ]
    leaving = _with_weight(table, gid, 0).with_wanted_owners(vacated(staying, gid, weights))
    if _idle(leaving, gid):
        return _removed(leaving, gid)
    note = f"group {gid} is removed once its buckets have moved\n{_note(leaving)}"
    return next_version(table, note, groups=leaving.groups, wanted=leaving.wanted)


def _move(table: ConfigTable, asked: operations.Move) -> Outcome:
    dst = asked.dst
    if not table.opened:
        return table, "the cluster is not open yet: no group has buckets"
    if dst not in table.groups:
        return table, f"there is no group {dst}"
    if not table.groups[dst].weight:
        return table, f"group {dst} is leaving: it gets no buckets"
    if refusal := _settling(_overlapping(table, asked.ranges)):
        return table, refusal
    owners = table.owners()
    wanted = table.wanted_owners()
    if all(
        owner == dst
        for start, end in asked.ranges
        for owner in (*owners[start : end + 1], *wanted[start : end + 1])
    ):
        return next_version(table, f"group {dst} has these buckets already")
    for start, end in asked.ranges:
        wanted[start : end + 1] = [dst] * (end - start + 1)
    changed = table.with_wanted_owners(wanted)
    return next_version(table, _note(changed), wanted=changed.wanted)


def _rebalance(table: ConfigTable, asked: operations.Rebalance) -> Outcome:
    if not table.opened:
        return table, "the cluster is not open yet: no group has buckets"
    wanted = table.owners_after_moves()
    weights = _weights(table)
    advice = ""
    if table.mode == STANDALONE:
        # Only 16 buckets hold data, so equal shares of all buckets would not balance the load.
        # A rebalance therefore only empties the groups that leave.
        advice = f"\n{ON_REQUEST}"
        for gid in sorted({*wanted} - {*weights}):
            wanted = vacated(wanted, gid, weights)
    else:
        wanted = rebalanced(wanted, weights, asked.loads)
    changed = table.with_wanted_owners(wanted)
    return next_version(table, _note(changed) + advice, wanted=changed.wanted)


def _weight(table: ConfigTable, asked: operations.Weight) -> Outcome:
    if asked.gid not in table.groups:
        return table, f"there is no group {asked.gid}"
    changed = _with_weight(table, asked.gid, asked.weight)
    note = ON_REQUEST if table.mode == STANDALONE else _NO_MOVES
    return next_version(table, note, groups=changed.groups)


def _cancel(table: ConfigTable, asked: operations.Cancel) -> Outcome:
    """Clear the wanted owners of these buckets, and cancel their open moves as a whole."""
    cancelled = {move.epoch for move in _overlapping(table, asked.ranges)}
    moves = tuple(
        move._replace(cancelling=True) if move.epoch in cancelled else move for move in table.moves
    )
    changed = replace(table, moves=moves)
    before = table.wanted_owners()
    after = changed.owners_after_moves()
    wanted = [*before]
    # A cancelled move may reach beyond the given ranges. Its other buckets stay too.
    stopped = [(move.start, move.end) for move in moves if move.epoch in cancelled]
    for start, end in (*asked.ranges, *stopped):
        wanted[start : end + 1] = after[start : end + 1]
    changed = changed.with_wanted_owners(wanted)
    kept = sum(old != new for old, new in zip(before, wanted, strict=True))
    notes = [f"{kept} buckets stay where they are" if kept else "there was nothing to cancel"]
    notes += [
        f"group {gid} is still leaving: the next rebalance empties and removes it\n"
        f"to keep it: eraft meta weight {gid} 1"
        for gid in sorted({*wanted} - {UNOWNED, *_weights(table)})
    ]
    return next_version(table, "\n".join(notes), moves=moves, wanted=changed.wanted)


def _overlapping(table: ConfigTable, ranges: Ranges) -> list[Move]:
    """Return the open moves of any of these buckets."""
    return [
        move
        for move in table.moves
        if any(start <= move.end and end >= move.start for start, end in ranges)
    ]


def _settling(moves: Iterable[Move]) -> str:
    """Return an error text if one of these moves is being cancelled, otherwise ""."""
    for move in moves:
        if move.cancelling:
            return (
                f"the move of buckets {move.start}-{move.end} from group {move.src} to group"
                f" {move.dst} is being cancelled: try again when that is over"
            )
    return ""


# Moves


def _plan(table: ConfigTable, asked: operations.Plan) -> Outcome:
    """Open a move that the metaserver's leader has planned, if it still fits the table."""
    where = f"buckets {asked.start}-{asked.end}"
    if table.paused:
        return table, "moves are paused"
    if len(table.moves) >= limits.MOVES_OPEN:
        return table, f"no more than {limits.MOVES_OPEN} moves can be open"
    if _overlapping(table, ((asked.start, asked.end),)):
        return table, f"{where} are moving already"
    if table.mode == STANDALONE and len(buckets_within(asked.start, asked.end)) > 1:
        return table, f"{where} have several databases"
    if not table.owns(asked.src, asked.start, asked.end):
        return table, f"group {asked.src} does not own {where}"
    # A group has an `origin` while it is being recovered from one surviving replica.
    if any(table.groups[gid].origin for gid in (asked.src, asked.dst) if gid in table.groups):
        return table, "one of the groups is being recovered"
    span = BucketRange(asked.start, asked.end, asked.dst)
    if asked.src == asked.dst or not covers(table.wanted, span):
        return table, f"{where} are not to move to group {asked.dst}"
    # The epoch is the version that is made here. `wanted` has only buckets without an open move, so
    # these are taken out of it.
    move = Move(table.version + 1, asked.start, asked.end, asked.src, asked.dst)
    wanted = overlaid(table.wanted, (span._replace(gid=UNOWNED),))
    return next_version(table, moves=(*table.moves, move), wanted=wanted)


def _done(table: ConfigTable, epoch: int) -> Outcome:
    """Close a move whose buckets have arrived, also if it was to be cancelled."""
    move = table.open_move(epoch)
    # The move is closed already. Without fields, `next_version` confirms the same table.
    if move is None:
        return next_version(table)
    buckets = overlaid(table.buckets, (BucketRange(move.start, move.end, move.dst),))
    moves = _without(table.moves, epoch)
    if not move.cancelling:  # the wanted owners stay the same
        return next_version(table, buckets=buckets, moves=moves)
    wanted = table.wanted_owners()
    weights = _weights(table)
    if move.dst in weights or move.src not in weights:
        # The cancellation came too late. The buckets move back only if their new group leaves.
        span = slice(move.start, move.end + 1)
        wanted[span] = [move.dst if gid == move.src else gid for gid in wanted[span]]
    changed = replace(table, buckets=buckets, moves=moves).with_wanted_owners(wanted)
    return next_version(table, buckets=buckets, moves=moves, wanted=changed.wanted)


def _cancelled(table: ConfigTable, epoch: int) -> Outcome:
    """Close a cancelled move. Its buckets stay with the source group."""
    move = table.open_move(epoch)
    if move is not None and not move.cancelling:
        return table, f"move {epoch} is not being cancelled"
    return next_version(table, moves=_without(table.moves, epoch))


def _emptied(table: ConfigTable, gid: int) -> Outcome:
    """Remove a leaving group whose leader reports that it has no buckets left."""
    if gid not in table.groups:
        return next_version(table)
    if table.groups[gid].weight:
        return table, f"group {gid} is not leaving"
    if not _idle(table, gid):
        return table, f"group {gid} still has buckets, or takes part in a move"
    return _removed(table, gid)


def _without(moves: tuple[Move, ...], epoch: int) -> tuple[Move, ...]:
    return tuple(move for move in moves if move.epoch != epoch)


def _idle(table: ConfigTable, gid: int) -> bool:
    """Return whether a group owns no buckets and takes part in no move."""
    moving = any(gid in (move.src, move.dst) for move in table.moves)
    return not moving and not table.ranges(gid)


def _removed(table: ConfigTable, gid: int) -> Outcome:
    """Return the next version without the group; its gid is never used again."""
    groups = {key: group for key, group in table.groups.items() if key != gid}
    removed = tuple(sorted((*table.removed_groups, gid)))
    return next_version(table, f"group {gid} is removed", groups=groups, removed_groups=removed)
