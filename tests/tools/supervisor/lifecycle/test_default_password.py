"""The configured password is set whenever `default` needs none, and replaces no other."""

from contextlib import suppress

import pytest

from eraft.metaserver.operations import SetUser
from eraft.metaserver.users import User
from eraft.tools.cluster_client import admin, credentials
from eraft.tools.supervisor.lifecycle import default_password
from tests.metaserver.conftest import Metaserver

CONFIGURED = "5" * 64
OTHER = "6" * 64


def default(meta: Metaserver) -> User:
    return meta.state_machine.accounts(meta.rows).users["default"]


def change_before(meta: Metaserver, monkeypatch, *changes: tuple[str, ...]) -> None:
    """Let an operator get in before each of the next changes of the user."""
    ask, waiting = admin.ask, list(changes)

    def ask_late(where: str, *words: object):
        if words[1] == "SETUSER" and waiting:
            meta.request(SetUser("default", waiting.pop(0)))
        return ask(where, *words)

    monkeypatch.setattr(admin, "ask", ask_late)


@pytest.mark.parametrize("state", ["on", "off"])
def test_a_user_without_a_password_gets_it_and_nothing_else(meta: Metaserver, state: str) -> None:
    meta.request(SetUser("default", (state, "-flushall")))
    commands = default(meta).commands
    assert default_password.apply("", CONFIGURED) == 2
    assert default(meta) == User(state == "on", False, (CONFIGURED,), commands, ("~*",), ("&*",))


@pytest.mark.parametrize("rule", [f"#{OTHER}", "resetpass"])
def test_a_protected_or_locked_user_stays_as_it_is(meta: Metaserver, rule: str) -> None:
    meta.request(SetUser("default", (rule,)))
    before = default(meta)
    assert not default_password.apply("", CONFIGURED)
    assert default(meta) == before


@pytest.mark.parametrize("first", [OTHER, CONFIGURED])
def test_a_password_that_is_set_meanwhile_remains_the_only_one(meta, monkeypatch, first) -> None:
    change_before(meta, monkeypatch, (f"#{first}",))
    default_password.apply("", CONFIGURED)
    assert default(meta).passwords == (first,)


def test_the_last_password_is_never_taken_back(meta: Metaserver, monkeypatch) -> None:
    change_before(meta, monkeypatch, (f"#{OTHER}",), (f"!{OTHER}",))
    with suppress(admin.Refused):
        default_password.apply("", CONFIGURED)
    assert default(meta).passwords == (CONFIGURED,)


@pytest.mark.parametrize("user", ["", "default", "ops"])
def test_only_the_login_of_default_becomes_its_password(meta, monkeypatch, user: str) -> None:
    monkeypatch.setattr(credentials, "mine", credentials.Credentials(user, b"secret"))
    default_password.apply("", default_password.login_digest())
    assert default(meta).any_password == (user != "default")
