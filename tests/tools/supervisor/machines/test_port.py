"""The port at which machines ask each other."""

import asyncio
import socket
from contextlib import closing

from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from eraft.tools.supervisor.machines import port


def test_a_machine_is_reached_although_its_first_address_drops_packets(monkeypatch) -> None:
    async def look_up(host: str) -> list[str]:
        return ["127.0.0.2", "127.0.0.1"]

    async def ask(number: int) -> object:
        with closing(port.serve(f"127.0.0.1:{number}", lambda request: request, None, "test")):
            return await port.ask(f"machine.test:{number}", {"a": 1}, None)

    monkeypatch.setattr(port, "look_up", look_up)
    monkeypatch.setattr(port, "DIAL_TIMEOUT_S", 0.01)
    number = choose_base_port(1)
    silent = ("127.0.0.2", number)
    # The connection fills the listener's backlog, so Linux drops the packets of further ones.
    with socket.create_server(silent, backlog=0), socket.create_connection(silent):
        assert asyncio.run(ask(number)) == {"a": 1}
