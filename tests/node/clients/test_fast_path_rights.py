"""The fast paths allow a command what it may do, whatever is allowed beside it."""

import pytest

from tests.sim.conversation import Conversation, encoded


@pytest.mark.slow
@pytest.mark.parametrize("rule", ["~{k}own*", "~*own"])
def test_each_key_of_a_command_needs_a_rule(client: Conversation, rule: str) -> None:
    client.ask(f"ACL SETUSER u on >p +@all {rule}", "AUTH u p")
    assert client.ask(encoded(b"DEL", b"{k}own")) == b":0\r\n"
    for keys in ((b"{k}own", b"{k}other"), (b"{k}other", b"{k}own")):
        assert client.ask(encoded(b"DEL", *keys)).startswith(b"-NOPERM ")


def test_each_script_of_a_transaction_is_read_only_or_not_by_itself(client: Conversation) -> None:
    script = b"return redis.pcall('incr', KEYS[1])"
    calls = (encoded(name, script, b"1", b"k") for name in (b"EVAL", b"EVAL_RO", b"EVAL"))
    client.ask("MULTI", *calls, "EXEC")
    assert client.ask("GET k") == b"$1\r\n2\r\n"
