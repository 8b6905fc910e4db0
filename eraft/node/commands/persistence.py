"""The persistence of a node's data and users, as far as commands have to know about it.

A node of a cluster always keeps both. But `eraft dev` (`tools/dev/`) can run a node with temporary
data, or with users from an ACL file, as Redis can. It then fills in the node's `Persistence`, so
that commands such as ACL SAVE, CONFIG SET appendonly and INFO behave accordingly.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, TypeAlias

from eraft.metaserver.operation_kinds import AccountsChange
from eraft.metaserver.operations import DeleteUsers, SetUser
from eraft.metaserver.users import User

Users: TypeAlias = Mapping[str, tuple[str, ...]]
"""By name, all rules of a user, with digests for passwords. `default` is among them."""


class AclFile(Protocol):
    """The file from which each start takes all users. Its methods raise ConfigError."""

    def load(self) -> Users:
        """Return the users that a start would have."""

    def save(self, lines: Sequence[bytes]) -> None:
        """Durably replace the users by those of ACL LIST."""


@dataclass(slots=True)
class Persistence:
    """How a node keeps its data and users. The defaults describe a node of a cluster."""

    keep_data: Callable[[], None] | None = None
    """Makes temporary data permanent, or raises ConfigError. None if the data is permanent."""
    acl_file: AclFile | None = None
    declares_users: bool = False
    """Whether each start replaces the users by those of its settings."""
    has_config_file: bool = False

    @property
    def is_temporary(self) -> bool:
        """Whether the data ends with the process."""
        return self.keep_data is not None


def changes_to(users: Users, stored: Mapping[str, User]) -> list[AccountsChange]:
    """Return the operations that make these the only users."""
    others = tuple(name for name in stored if name not in users)
    changed = (
        SetUser(name, ("reset", *rules))
        for name, rules in users.items()
        if stored.get(name) != User().changed(rules)
    )
    return [DeleteUsers(others), *changed] if others else [*changed]
