"""The configured password of the user `default`: it is set whenever that user needs none.

It never replaces a password, and never enables the user. A user that has no password and accepts
none is locked, and stays so.
"""

from __future__ import annotations

import hashlib
from typing import Any

from eraft.metaserver.users import DEFAULT
from eraft.tools.cluster_client import admin, credentials


def digest_of(password: bytes) -> str:
    """Return a password as the cluster stores it."""
    return hashlib.sha256(password).hexdigest()


def login_digest() -> str:
    """Return the digest of this command's password, "" unless that belongs to `default`."""
    login = credentials.mine
    return digest_of(login.password) if login.user == DEFAULT else ""


def apply(where: str, digest: str) -> int:
    """Set the password if `default` needs none; return the users' new revision, or else 0.

    `where` is the admin address of a node. A `digest` of "" means that no password is configured.
    """
    if not digest or not _user(where)["any_password"]:
        return 0
    # The metaserver has no conditional change, and an operator may have set a password since the
    # read. So this password is only added, and is taken back if another one came first.
    revision = _change(where, f"#{digest}")
    passwords = _user(where)["passwords"]
    if digest in passwords[1:]:
        # The first rule fails if the other password has gone meanwhile, so one always remains.
        _change(where, f"!{passwords[0]}", f"#{passwords[0]}", f"!{digest}")
        return 0
    return revision


def _user(where: str) -> Any:
    return admin.ask(where, "META", "USERS")["users"][DEFAULT]


def _change(where: str, *rules: str) -> int:
    return int(admin.ask(where, "META", "SETUSER", DEFAULT, *rules)["revision"])
