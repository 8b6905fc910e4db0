"""Runs units of Redis's own tests, which are written in Tcl, against a node.

Redis's runner consists of a server, which says what is to run, and clients, which run it and
report. This is another such server, with one client.
"""

from __future__ import annotations

import shutil
import socket
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

TCL = shutil.which("tclsh")
CLIENT = Path(__file__).with_name("client.tcl")
TEST_S = 900.0
"""For one test: some send 20,000 requests, one after the other."""


def failures(
    source: Path, address: str, unit: str, without: Iterable[str], *options: str
) -> dict[str, list[str]]:
    """Run a unit. Return for each of its tests why it has failed, each time that it has run.

    `source` is the directory of Redis's source, and `without` are tags of tests that are not run.
    `options` are those of Redis's runner.
    """
    found: dict[str, list[str]] = {}
    for status, text in _reports(source, address, unit, without, options):
        if status == "testing":
            found.setdefault(text, [])
        elif status == "err":
            name, _, why = text.partition(f" in tests/{unit}.tcl | ")
            found.setdefault(name if why else "outside of tests", []).append(why or text)
    return found


def _reports(
    source: Path, address: str, unit: str, without: Iterable[str], options: Iterable[str]
) -> Iterator[tuple[str, str]]:
    """Yield what the client reports until it is done with the unit."""
    host, port = address.split(":")
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(TEST_S)
        flags = ("--client", server.getsockname()[1], "--host", host, "--port", port)
        tags = " ".join(f"-{tag}" for tag in without)
        words = ("tests/test_helper.tcl", *flags, *options, "--durable", "--tags", tags)
        client = subprocess.Popen([str(TCL), *map(str, words)], cwd=source)
        try:
            connection, _ = server.accept()
            with connection, connection.makefile("r", encoding="latin-1") as stream:
                connection.settimeout(TEST_S)
                stream.read(int(stream.readline()))  # it is ready
                for task in (f"run_code {{client {CLIENT} {{source {CLIENT}}}}}", f"run {unit}"):
                    connection.sendall(f"{len(task)}\n{task}".encode())
                text = ""
                for line in stream:
                    status, _, text = line.rstrip("\n").partition(" ")
                    if (status, text) == ("done", unit):
                        return
                    yield status, text
                raise ConnectionResetError(f"the client has ended after: {text}")
        finally:
            client.kill()
            client.wait()
