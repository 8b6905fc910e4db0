"""The import of a running Redis's ACL users into a cluster.

A user that the cluster already has is kept, except for a default user without a password. No change
may leave the cluster without a user who can operate it.

An *operator* is a user whose rights allow the admin commands. An *open* default user is one that
lets clients in without a password.
"""

from __future__ import annotations

from typing import Any, Final

import eraft.node.node  # noqa: F401  declares all commands
from eraft.errors import ProtocolError
from eraft.metaserver.users import DEFAULT, User, read_rules
from eraft.quoting import shown
from eraft.shardkv.permissions import Permissions, check_command_rules
from eraft.tools.backup import group_copies
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.importer.soundness.flaws import warn
from eraft.tools.importer.source import Server

_DEFAULT: Final = DEFAULT.encode()
_OPEN: Final = frozenset((b"on", b"nopass", b"~*", b"+@all"))
_NO_LIMITS: Final = frozenset((b"&*", b"alldbs", b"sanitize-payload", b"skip-sanitize-payload"))
"""The further rules of an open user, which depend on the server's version."""


def read(server: Server) -> dict[bytes, list[bytes]]:
    """Return the rules of each user; Refused if the source does not tell them.

    A default user that lets everybody do everything is left out: a cluster has its own.
    """
    with server.connect() as connection:
        lines: Any = connection.call("ACL", "LIST")
    users = {words[1]: words[2:] for words in (line.split(b" ") for line in lines)}
    if {*users.get(_DEFAULT, ())} - _NO_LIMITS == _OPEN:
        del users[_DEFAULT]
    return users


def as_user(rules: list[bytes]) -> User:
    """Return the user with these rules; ProtocolError if eraft lacks one."""
    # This comes first, because it has the clearer error for a selector.
    user = User().changed(read_rules(rules))
    check_command_rules(read_rules(rules))
    return user


def bring(users: dict[bytes, list[bytes]], nodes: Nodes, notes: set[str]) -> int:
    """Add users to a cluster; return how many of them it now has with the source's rules.

    No password there is replaced. `notes` gets the reason for each user that is left out.
    """
    known = dict(group_copies.copy_accounts(nodes).users)
    count = 0
    # `default` comes last: this command may have logged in as that user.
    for name, rules in sorted(users.items(), key=lambda it: it[0] == _DEFAULT):
        try:
            user = as_user(rules)
            key = name.decode("latin-1")
            if known.get(key) != user:
                _check_change(key, user, known)
                group_copies.ask_metaserver(nodes, "SETUSER", name, "reset", *rules)
                known[key] = user
                if name == _DEFAULT and not _is_operator(user):
                    warn("the default user is restricted now: give eraft's commands another --user")
            count += 1
        except (ProtocolError, admin.Refused) as error:
            is_open = name == _DEFAULT and known[DEFAULT].is_open
            remark = "; the cluster still lets clients in without a login" if is_open else ""
            notes.add(f"the user {shown(name)}: {error}{remark}")
    return count


def _check_change(name: str, user: User, known: dict[str, User]) -> None:
    """Raise Refused if a user must not be set. Only an open default user is replaced."""
    if name in known and not (name == DEFAULT and known[name].is_open):
        raise admin.Refused("the cluster keeps its own user of that name")
    if name == DEFAULT:
        if user.is_open and not _is_operator(known[name]):
            raise admin.Refused("the cluster keeps its own restrictions of that user")
        if not any(map(_is_operator, (known | {name: user}).values())):
            raise admin.Refused(
                "with its rules, nobody could operate the cluster: add a user with +@admin, and"
                " then set them with ACL SETUSER"
            )


def _is_operator(user: User) -> bool:
    can_log_in = user.enabled and bool(user.any_password or user.passwords)
    return can_log_in and Permissions(user).operates
