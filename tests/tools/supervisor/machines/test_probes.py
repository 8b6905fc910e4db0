"""The HTTP port of a waiting machine, and the requests of `eraft ready`."""

import asyncio
from contextlib import closing
from pathlib import Path

from eraft.cli.machines import ready_command
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from eraft.tools.supervisor.machines.agreement import Wait
from eraft.tools.supervisor.machines.up_settings import OFFSETS, Settings
from eraft.tools.supervisor.machines.waiting_port import WaitingPort


def machine(http_port: int) -> Settings:
    machines = {"m1": f"127.0.0.1:{http_port - OFFSETS['http']}"}
    return Settings("m1", machines, Path("unused"), "shop", 2, None)


def waiting(http_port: int, why: str) -> closing[WaitingPort]:
    port = WaitingPort(machine(http_port), None)
    port.wait = Wait(why)
    port.open()
    return closing(port)


def test_a_waiting_machine_is_healthy_whatever_the_query_of_the_probe() -> None:
    async def probe(port: int) -> bytes:
        with waiting(port, "m2 does not answer"):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(writer):
                writer.write(b"GET /health?from=probe HTTP/1.0\r\n\r\n")
                return await reader.readline()

    assert asyncio.run(probe(choose_base_port(1))) == b"HTTP/1.1 200 OK\r\n"


def test_each_node_is_asked_at_its_own_port_whether_it_is_ready() -> None:
    async def ask(port: int) -> list[str]:
        with waiting(port, "first"), waiting(port + 1, "second"):
            return [await asyncio.to_thread(ready_command._ask, machine(port), it) for it in (0, 1)]

    assert asyncio.run(ask(choose_base_port(1))) == ["waiting: first", "waiting: second"]
