"""Users and their rules, and how the metaserver keeps them."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft import limits
from eraft.errors import ProtocolError
from eraft.metaserver.initial_table import bootstrap_table
from eraft.metaserver.meta_state_machine import MetaStateMachine
from eraft.metaserver.operations import DeleteUsers, ReadUsers, SetUser, encode
from eraft.metaserver.users import Accounts, User
from eraft.storage.replica_rows import ReplicaRows

DIGEST = hashlib.sha256(b"secret").hexdigest()
_rules = st.one_of(
    st.sampled_from(
        [
            "on",
            "off",
            "nopass",
            "resetpass",
            "allkeys",
            "resetkeys",
            "&a",
            "+@all",
            "-@all",
            "+@read",
            "-get",
        ]
    ),
    st.sampled_from(
        [f"#{DIGEST}", f"!{DIGEST}", "+config|get", "+config", "~a*", "%R~\xff", "reset"]
    ),
    st.text("~%&+-#! ()|@aR*\xe9", min_size=1, max_size=6),
)


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from(["default", "a", "\xff"]), _rules), max_size=20))
def test_accounts_are_read_as_they_were_written(changes: list[tuple[str, str]]) -> None:
    accounts = Accounts()
    for name, rule in changes:
        try:
            accounts = accounts.with_user(name, [rule])
        except ProtocolError as error:
            assert rule in str(error)
        assert Accounts.from_json(accounts.to_json()) == accounts


def test_the_last_rule_about_a_command_replaces_those_before() -> None:
    rules = ["+@all", "-config|set", "-config|get", "+config", "+get", "-GET"]
    assert User().changed(rules).commands == ("+@all", "+config", "-get")
    assert User().changed([*rules, "nocommands"]).commands == ("-@all",)


def test_the_metaserver_keeps_users_outside_of_the_table(rows: ReplicaRows) -> None:
    machine = MetaStateMachine(bootstrap_table({1: "10.0.0.1:7001"}))
    replies: list[object] = []

    def do(number: int, operation: SetUser | DeleteUsers | ReadUsers) -> object:
        machine.apply(rows, number, 1, encode(f"request-{number}", operation), replies)
        return replies[-1]

    assert do(1, SetUser("a", ("on", f"#{DIGEST}"))) == {"revision": 1, "removed": 0}
    assert do(1, SetUser("a", ("on", f"#{DIGEST}"))) == {"revision": 1, "removed": 0}  # sent again
    assert do(2, SetUser("a", ("~*", "~b"))) == (
        "Error in ACL SETUSER modifier '~b': Adding a pattern after the * pattern (or the 'allkeys'"
        " flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty"
        " list of patterns"
    )
    assert do(3, ReadUsers()) == machine.accounts(rows).to_dict()
    assert machine.accounts(rows).users["a"] == User(True, False, (DIGEST,))
    assert do(4, DeleteUsers(("a", "b"))) == {"revision": 2, "removed": 1}
    assert do(5, DeleteUsers(("default",))) == "The 'default' user cannot be removed"
    assert machine.table(rows).version == 0


def test_who_reserved_the_cluster_opens_it_but_nobody_else_does() -> None:
    accounts = Accounts().with_user("first", ()).with_user("second", ()).reserved_for("first")
    assert accounts.without(["first"]).only == ""
    taken_over = accounts.reserved_for("second")
    assert taken_over.without(["first"]).only == "second"


def test_users_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ProtocolError, match="a user has rules of at most"):
        Accounts().with_user("a", [f"~{'x' * limits.USER_SIZE_BYTES}"])
    monkeypatch.setattr(limits, "USERS", 2)
    with pytest.raises(ProtocolError, match="there are 2 users, and can be no more"):
        Accounts().with_user("a", []).with_user("b", [])
    monkeypatch.setattr(limits, "USERS_SIZE_BYTES", 300)
    with pytest.raises(ProtocolError, match="all users have rules of 300 bytes at most"):
        Accounts().with_user("a", [f"~{'x' * 300}"])
