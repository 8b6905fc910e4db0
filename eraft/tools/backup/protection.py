"""The users and settings of a backup that a restore must not apply, as they would open the cluster.

A user is *open* if it lets clients in without a password. A cluster is *protected* unless its user
`default` is open and may do everything, as in a new cluster.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from eraft.metaserver.users import DEFAULT, FIRST_USER, Accounts, User
from eraft.quoting import shown

_AS_OPEN: Final = "as it needs no password in the backup"


def preserved(backup: Accounts, own: Accounts) -> tuple[Accounts, list[str]]:
    """Return what a cluster with `own` takes of a backup, and a sentence for each surprise."""
    is_protected = own.users[DEFAULT] != FIRST_USER
    users = {}
    notes = []
    for name, user in backup.users.items():
        users[name], what = _user(user, own.users.get(name), is_protected=is_protected)
        if not what and (known := own.users.get(name)) and {*known.passwords} - {*user.passwords}:
            what = "gets the passwords of the backup in place of its own"
        if what:
            label = shown(name.encode("latin-1"))
            notes.append(f"the user {label} {what}")
    taken = replace(backup, users=users)
    if is_protected and own.sentinel_login and not backup.sentinel_login:
        taken = replace(taken, sentinel_login=True)
        notes.append('sentinel-login stays "yes", as the backup\'s "no" would open the sentinels')
    return taken, notes


def _user(restored: User, own: User | None, *, is_protected: bool) -> tuple[User, str]:
    """Return the user that the cluster gets, and how it differs from `restored` if it does."""
    if own is None:
        if restored.is_open and is_protected:
            return replace(restored, enabled=False), f"is switched off, {_AS_OPEN}"
    elif restored.is_open and own != FIRST_USER:
        kept = f"keeps the login and the rights that it has in this cluster, {_AS_OPEN}"
        return own, "" if own == restored else kept
    elif restored.any_password and not own.any_password:
        # The backup switches the user off. Without its passwords, a later `on` would open it.
        closed = replace(restored, any_password=False, passwords=own.passwords)
        return closed, f"is switched off, but keeps the passwords that it has here, {_AS_OPEN}"
    elif restored.enabled and not own.enabled:
        return replace(restored, enabled=False), "stays switched off, as it is in this cluster"
    return restored, ""
