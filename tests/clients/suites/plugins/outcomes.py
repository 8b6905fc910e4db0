"""A pytest plugin for a library's suite. It logs each outcome, and keeps the tests to loopback."""

import gc
import json
import multiprocessing
import os
import sys
from typing import Any

import pytest


def pytest_configure() -> None:
    sys.addaudithook(skip_other_hosts)


def skip_other_hosts(event: str, args: tuple[Any, ...]) -> None:
    """A network namespace does not hide Unix sockets, such as that of a developer's own Redis."""
    if event in ("socket.connect", "socket.getaddrinfo"):
        address = args[1] if event == "socket.connect" else args
        if address[0] not in ("localhost", "127.0.0.1", "::1"):
            pytest.skip("it needs another server")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Any:
    """pytest parses the source of a failure, which a finalizer can break in Python 3.11."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed or (report.passed and report.when == "call"):
        with open(os.environ["OUTCOMES"], "a") as file:
            print(json.dumps([report.nodeid, report.longreprtext]), file=file)


def pytest_runtest_logfinish() -> None:
    """End the workers of a failed test. They would take later jobs, and pytest would not exit."""
    for child in multiprocessing.active_children():
        child.kill()
