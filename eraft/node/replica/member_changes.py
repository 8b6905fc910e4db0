"""Proposal of a change of a group's members.

`placement/reconcile.py` calls `change_members` to bring a group in line with the config table.
`group_members.py` applies the entry once it is committed.
"""

from collections.abc import Callable, Sequence

from eraft.errors import ConfChangeRefused, NotLeader, RequestError
from eraft.node.replica import group_members
from eraft.node.replica.proposals import OneReply
from eraft.node.replica.replica import Replica
from eraft.raft.confchange import Change, ChangeKind, ConfChange, Transition
from eraft.types import ReplicaAddress


def change_members(
    replica: Replica,
    changes: Sequence[Change],
    addresses: Sequence[ReplicaAddress],
    on_done: Callable[[RequestError | None], None],
    transition: Transition = Transition.AUTO,
) -> None:
    """Propose a change of the members, as the group's leader.

    Args:
        changes: The replicas to add, promote or remove. An empty list ends a joint configuration.
        addresses: The addresses of all replicas that are added.
        on_done: Called with None once the change is applied here. Otherwise it gets an error,
            which says whether the change was not applied, or whether its outcome is unknown.
        transition: See `eraft.raft.confchange`.

    Raises:
        NotLeader: the replica does not serve as leader.
        TransferUnderWay: it is transferring its leadership.
        ConfChangeRefused: the change is impossible, or not possible now;
            nothing was proposed.
    """
    where = f"group {replica.gid}: replica {replica.replica_id}"
    if replica.retired or not replica.serving:
        raise NotLeader(f"{where} does not lead")
    # A long script has reserved the index of the next entry.
    if replica.reserved:
        raise ConfChangeRefused(f"{where}: a long script runs")
    known = {it.replica_id for it in addresses} | replica.members.nodes.keys()
    added = {it.replica_id for it in changes if it.kind is not ChangeKind.REMOVE}
    if added - known:
        raise ConfChangeRefused(f"{where}: no address of replicas {sorted(added - known)}")
    change = ConfChange(tuple(changes), transition, group_members.encode(addresses))
    index = replica.raft.propose_conf_change(change)
    waiter = OneReply(on_done, on_done, replica.turn.now_s)
    replica.proposals.add(index, replica.raft.term, 0, [waiter], replica.turn.now_s)
    replica.turn.touch(replica)
