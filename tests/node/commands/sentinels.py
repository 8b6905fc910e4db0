"""Questions to a simulated node as a sentinel."""

from tests.node.commands.decoding import decoded
from tests.sim.conversation import Conversation


def master(client: Conversation, name: str = "jobs") -> int:
    host, port = decoded(client.ask(f"SENTINEL GET-MASTER-ADDR-BY-NAME {name}"))
    assert port == b"6379"
    return int(host.removeprefix(b"10.0.0."))


def described(client: Conversation, line: str) -> list[dict[bytes, bytes]]:
    return [dict(zip(it[::2], it[1::2], strict=True)) for it in decoded(client.ask(line))]
