"""The users of a running Redis, for a cluster."""

from __future__ import annotations

from typing import Any, Final

import eraft.node.node  # noqa: F401  declares all commands
from eraft.cli import admin
from eraft.cli.backups import group_copies
from eraft.cli.migration.source import Server
from eraft.cli.nodes import Nodes
from eraft.errors import ProtocolError
from eraft.metaserver.users import DEFAULT, User, read_rules
from eraft.quoting import shown
from eraft.shardkv.permissions import check_command_rules

_DEFAULT: Final = DEFAULT.encode()


def read(server: Server) -> dict[bytes, list[bytes]]:
    """Return the rules of each user; Refused if the source does not tell them.

    A default user without a password is left out: a cluster has its own.
    """
    with server.connect() as connection:
        lines: Any = connection.call("ACL", "LIST")
    users = {words[1]: words[2:] for words in (line.split(b" ") for line in lines)}
    if {b"on", b"nopass"} <= {*users.get(_DEFAULT, ())}:
        del users[_DEFAULT]
    return users


def as_user(rules: list[bytes]) -> User:
    """Return the user with these rules; ProtocolError if eraft lacks one."""
    check_command_rules(read_rules(rules))
    return User().changed(read_rules(rules))


def bring(users: dict[bytes, list[bytes]], nodes: Nodes, notes: set[str]) -> int:
    """Add users to a cluster, and return how many it has taken. No password there is replaced."""
    known, count = group_copies.copy_accounts(nodes).users, 0
    # The password of `default` comes last: this command may have logged in without one.
    for name, rules in sorted(users.items(), key=lambda it: it[0] == _DEFAULT):
        present = known.get(name.decode("latin-1"))
        try:
            if present == as_user(rules):
                count += 1
            elif present is None or (name == _DEFAULT and present.enabled and present.any_password):
                group_copies.ask_metaserver(nodes, "SETUSER", name, "reset", *rules)
                count += 1
            else:
                notes.add(f"the user {shown(name)}: the cluster keeps its own user of that name")
        except (ProtocolError, admin.Refused) as error:
            notes.add(f"the user {shown(name)}: {error}")
    return count
