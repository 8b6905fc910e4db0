"""Changes of a group's members (Raft dissertation, chapter 4).

Two majorities that decide at the same time must share a replica. A change of a
single voter ensures that by itself (section 4.1): `simple`. Any other change
goes through a joint configuration, in which the old and the new voters both
have to agree (section 4.3): `enter_joint`, and `leave_joint` once the joint
configuration is in effect. The rules are those of etcd-io/raft:

* A change takes effect when its entry is applied, not when it is appended.
  This is safe because only one change is in progress at a time, and because no
  replica campaigns with a committed change that it has not applied.
* An outgoing voter that becomes a learner stays a voter of the outgoing half
  until the joint configuration is left (`ConfState.learners_next`).
* It has no effect to add an existing member or to remove a replica that is no
  member.

There is one difference: replica id 0 is refused, but etcd-io/raft ignores it.

All functions here are pure. Illegal changes raise `ConfChangeRefused`.
"""

import struct
from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum

from eraft import limits, schema
from eraft.errors import ConfChangeRefused, ProtocolError
from eraft.types import ConfState

REPLICA_ID_MAX = 2**64 - 1


class ChangeKind(IntEnum):
    """The kind of change to one replica."""

    ADD_VOTER = 1
    """The replica becomes a voter, even if it is a learner."""
    ADD_LEARNER = 2
    """The replica becomes a learner, even if it is a voter."""
    REMOVE = 3
    """The replica is no longer a member. Its id is never used again."""


class Transition(IntEnum):
    """The way in which a list of changes takes effect."""

    AUTO = 0
    """A single change needs no joint configuration. Several changes are as with `JOINT_AUTO`."""
    JOINT_AUTO = 1
    """The changes pass through a joint configuration, which the leader leaves automatically."""
    JOINT_EXPLICIT = 2
    """The group stays in a joint configuration until the host proposes `LEAVE_JOINT`."""


@dataclass(slots=True, frozen=True)
class Change:
    """The change to one replica."""

    kind: ChangeKind
    replica_id: int


@dataclass(slots=True, frozen=True)
class ConfChange:
    """The contents of an entry of kind CONF_CHANGE.

    Without `changes` it leaves the joint configuration. `context` is for the
    host, for example the addresses of new members. It has at most
    `limits.CONF_CONTEXT_BYTES`.
    """

    changes: tuple[Change, ...] = ()
    transition: Transition = Transition.AUTO
    context: bytes = b""


LEAVE_JOINT = ConfChange()


def simple(conf: ConfState, changes: Iterable[Change]) -> ConfState:
    """Return the configuration after changes of at most one voter; `conf` must not be joint."""
    if conf.outgoing:
        raise ConfChangeRefused(
            f"{describe(conf)} is joint: a simple change has to wait until it is left"
        )
    after = _changed(conf, changes)
    touched = set(conf.voters) ^ set(after.voters)
    if len(touched) > 1:
        raise ConfChangeRefused(
            f"a simple change touches one voter, not {sorted(touched)}: use a joint configuration"
        )
    return after


def enter_joint(conf: ConfState, changes: Iterable[Change], auto_leave: bool) -> ConfState:
    """Return the joint configuration that leads to the changed one; `conf` must not be joint."""
    if conf.outgoing:
        raise ConfChangeRefused(f"{describe(conf)} is already joint")
    if not conf.voters:
        raise ConfChangeRefused("a configuration without voters cannot become joint")
    joint = ConfState(
        voters=conf.voters, learners=conf.learners, outgoing=conf.voters, auto_leave=auto_leave
    )
    return _changed(joint, changes)


def leave_joint(conf: ConfState) -> ConfState:
    """Return the configuration that follows a joint one: only the incoming voters still vote."""
    if not conf.outgoing:
        raise ConfChangeRefused(f"{describe(conf)} is not joint: there is nothing to leave")
    return ConfState(voters=conf.voters, learners=_ordered({*conf.learners, *conf.learners_next}))


def changed(conf: ConfState, change: ConfChange) -> ConfState:
    """Return the configuration after the entry with `change` is applied."""
    if not change.changes:
        return leave_joint(conf)
    if change.transition is Transition.AUTO and len(change.changes) == 1:
        return simple(conf, change.changes)
    return enter_joint(conf, change.changes, change.transition is not Transition.JOINT_EXPLICIT)


def _changed(conf: ConfState, changes: Iterable[Change]) -> ConfState:
    """Return `conf` with changed incoming voters and learners; the outgoing half stays."""
    voters = set(conf.voters)
    learners = set(conf.learners)
    next_learners = set(conf.learners_next)
    for change in changes:
        replica_id = change.replica_id
        if not 1 <= replica_id <= REPLICA_ID_MAX:
            raise ConfChangeRefused(f"{replica_id} is no replica id")
        voters.discard(replica_id)
        learners.discard(replica_id)
        next_learners.discard(replica_id)
        if change.kind is ChangeKind.ADD_VOTER:
            voters.add(replica_id)
        elif change.kind is ChangeKind.ADD_LEARNER:
            (next_learners if replica_id in conf.outgoing else learners).add(replica_id)
    after = ConfState(
        _ordered(voters),
        _ordered(learners),
        conf.outgoing,
        _ordered(next_learners),
        conf.auto_leave,
    )
    if not voters:
        raise ConfChangeRefused(f"the change removes every voter of {describe(conf)}")
    if len(after.members) > limits.CONF_MEMBERS:
        raise ConfChangeRefused(
            f"{len(after.members)} members, but at most {limits.CONF_MEMBERS} are possible"
        )
    return after


def _ordered(replica_ids: set[int]) -> tuple[int, ...]:
    return tuple(sorted(replica_ids))


def describe(conf: ConfState) -> str:
    """Return a text for people: `voters 1 2 3, outgoing 1 2 4, learners 5`."""
    parts = [
        f"{name} {' '.join(map(str, replica_ids))}"
        for name, replica_ids in (
            ("voters", conf.voters),
            ("outgoing", conf.outgoing),
            ("learners", conf.learners),
            ("learners next", conf.learners_next),
        )
        if replica_ids
    ]
    text = ", ".join(parts)
    if conf.auto_leave:
        text += ", left automatically"
    return text or "no members"


def check(conf: ConfState) -> None:
    """Raise `ConfChangeRefused` if no group can have this configuration.

    A configuration without any members is legal.
    """
    halves = (conf.voters, conf.outgoing, conf.learners, conf.learners_next)
    for replica_ids in halves:
        if len(set(replica_ids)) != len(replica_ids) or not all(
            isinstance(i, int) and 1 <= i <= REPLICA_ID_MAX for i in replica_ids
        ):
            raise ConfChangeRefused(f"{replica_ids} are not distinct replica ids")
    both = set(conf.learners) & {*conf.voters, *conf.outgoing}
    if both:
        raise ConfChangeRefused(f"{sorted(both)} are both voters and learners")
    if not set(conf.learners_next) <= set(conf.outgoing) - set(conf.voters):
        raise ConfChangeRefused(
            f"{conf.learners_next} cannot become learners next: not outgoing voters"
        )
    if conf.auto_leave and not conf.outgoing:
        raise ConfChangeRefused("only a joint configuration can be left automatically")
    if not conf.voters and conf != ConfState():
        raise ConfChangeRefused(f"{describe(conf)}: there are no voters")
    if len(conf.members) > limits.CONF_MEMBERS:
        raise ConfChangeRefused(
            f"{len(conf.members)} members, but at most {limits.CONF_MEMBERS} are possible"
        )


# The payload of an entry, little-endian: u8 transition, u16 number of changes,
# u8 kind and u64 replica id of each change, and the context up to the end.
_HEADER = struct.Struct("<BH")
_CHANGE = struct.Struct("<BQ")


def encode(change: ConfChange) -> bytes:
    """Return the payload of the entry. Raise `ConfChangeRefused` if it exceeds a limit."""
    if len(change.changes) > limits.CONF_CHANGES:
        raise ConfChangeRefused(
            f"{len(change.changes)} changes at once, at most {limits.CONF_CHANGES} are possible"
        )
    if len(change.context) > limits.CONF_CONTEXT_BYTES:
        raise ConfChangeRefused(
            f"a context of {len(change.context)} bytes, the limit is {limits.CONF_CONTEXT_BYTES}"
        )
    for it in change.changes:
        if not 1 <= it.replica_id <= REPLICA_ID_MAX:
            raise ConfChangeRefused(f"{it.replica_id} is no replica id")
    return b"".join(
        (
            _HEADER.pack(change.transition, len(change.changes)),
            *(_CHANGE.pack(it.kind, it.replica_id) for it in change.changes),
            change.context,
        )
    )


def decode(payload: bytes) -> ConfChange:
    """Return the change in the payload of an entry. Raise `ProtocolError` if it is malformed."""
    transition, count = schema.unpack(_HEADER, payload, "configuration change", is_head=True)
    if transition not in _TRANSITIONS:
        raise ProtocolError(f"configuration change: unknown transition {transition}")
    end = _HEADER.size + count * _CHANGE.size
    if count > limits.CONF_CHANGES or end > len(payload):
        raise ProtocolError(
            f"configuration change of {len(payload)} bytes announces {count} changes"
        )
    if len(payload) - end > limits.CONF_CONTEXT_BYTES:
        raise ProtocolError(f"configuration change: a context of {len(payload) - end} bytes")
    changes = []
    for kind, replica_id in _CHANGE.iter_unpack(payload[_HEADER.size : end]):
        if kind not in _CHANGE_KINDS or not replica_id:
            raise ProtocolError(f"configuration change: kind {kind} of replica {replica_id}")
        changes.append(Change(ChangeKind(kind), replica_id))
    return ConfChange(tuple(changes), Transition(transition), payload[end:])


_TRANSITIONS = frozenset(int(transition) for transition in Transition)
_CHANGE_KINDS = frozenset(int(kind) for kind in ChangeKind)
