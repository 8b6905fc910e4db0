"""A restore never lets clients in without a password where the cluster did not."""

from dataclasses import replace
from itertools import product

import pytest

from eraft.metaserver.users import Accounts
from eraft.tools.backup import protection

ALL = "~* &* +@all"
OPEN = f"on nopass {ALL}"
OURS = "#" + "a" * 64
THEIRS = "#" + "b" * 64
LOGINS = [f"{switch} {login}" for switch in ("on", "off") for login in ("nopass", OURS, "")]


def accounts(**users: str) -> Accounts:
    found = Accounts()
    for name, rules in users.items():
        found = found.with_user(name, ["reset", *rules.split()])
    return found


@pytest.mark.parametrize("name", ["default", "app"])
def test_no_user_loses_its_protection(name):
    for before, in_backup in product(LOGINS, repeat=2):
        own = accounts(**{name: f"{before} {ALL}"})
        backup = accounts(**{name: f"{in_backup} {ALL}"})
        taken, notes = protection.preserved(backup, own)
        old, new = own.users[name], taken.users[name]
        assert old.is_open or not new.is_open
        assert old.any_password or not new.any_password
        assert backup.users[name].enabled or not new.enabled
        assert old.enabled or not new.enabled
        assert len(notes) == (taken != backup or bool({*old.passwords} - {*new.passwords}))
        assert all(f'the user "{name}" ' in it for it in notes)


def test_a_new_cluster_takes_a_backup_as_it_is():
    backup = replace(accounts(default="off nopass", app=OPEN), sentinel_login=False)
    assert protection.preserved(backup, Accounts()) == (backup, [])


def test_a_password_of_the_backup_replaces_that_of_the_cluster():
    backup = accounts(default=f"on {THEIRS} {ALL}")
    note = 'the user "default" gets the passwords of the backup in place of its own'
    assert protection.preserved(backup, accounts(default=f"on {OURS} +get")) == (backup, [note])


def test_an_open_user_keeps_its_restrictions():
    own = accounts(default="on nopass +ping")
    assert protection.preserved(Accounts(), own)[0].users == own.users


def test_restrictions_of_an_open_default_user_protect_a_cluster():
    taken, _ = protection.preserved(accounts(app=OPEN), accounts(default="on nopass +ping"))
    assert not taken.users["app"].enabled


def test_a_user_that_the_backup_switches_off_keeps_its_password():
    own = accounts(app=f"on {OURS} {ALL}")
    taken, _ = protection.preserved(accounts(app="off nopass +get"), own)
    assert taken.users == accounts(app=f"off {OURS} +get").users


def test_a_protected_cluster_gets_no_new_way_in():
    own = accounts(default=f"on {OURS} {ALL}")
    backup = replace(accounts(default=f"on {THEIRS} {ALL}", app=OPEN), sentinel_login=False)
    taken, notes = protection.preserved(backup, own)
    assert taken.users["app"] == replace(backup.users["app"], enabled=False)
    assert taken.sentinel_login
    assert len(notes) == 3
    assert protection.preserved(backup, taken)[0] == taken  # as after an interruption
