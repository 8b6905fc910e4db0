"""Questions to a simulated node as a sentinel."""

from tests.node.commands.decoding import decoded
from tests.sim.conversation import Conversation


def master(client: Conversation, name: str = "jobs") -> int:
    """Return the master that a node names, 0 if it names none."""
    reply = client.ask(f"SENTINEL GET-MASTER-ADDR-BY-NAME {name}")
    if reply == b"*-1\r\n":
        return 0
    host, port = decoded(reply)
    assert port == b"6379"
    return int(host.removeprefix(b"10.0.0."))


def described(client: Conversation, line: str) -> list[dict[bytes, bytes]]:
    return [dict(zip(it[::2], it[1::2], strict=True)) for it in decoded(client.ask(line))]
