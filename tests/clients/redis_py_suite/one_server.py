"""A pytest plugin that keeps redis-py's tests to the server of `--redis-url`.

Some connect to localhost:6379 whatever that says, where they could flush a developer's own Redis.
"""

import sys
from typing import Any
from urllib.parse import urlsplit

import pytest


def pytest_configure(config: pytest.Config) -> None:
    url = urlsplit(config.getoption("--redis-url"))

    def skip_others(event: str, args: tuple[Any, ...]) -> None:
        if event in ("socket.connect", "socket.getaddrinfo"):
            address = args[1] if event == "socket.connect" else args
            if address[:2] != (url.hostname, url.port):
                pytest.skip("it needs another server")

    sys.addaudithook(skip_others)
