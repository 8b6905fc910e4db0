"""Look-ups of host names that cannot hold each other up.

Event loops resolve names in a pool of few threads, which one name without an answer can fill.
"""

from __future__ import annotations

import asyncio
import socket
import threading
from concurrent.futures import Future

from eraft.types import is_name


def look_up(host: str) -> asyncio.Future[list[str]]:
    """Return the future IP addresses of a host. A name takes a thread until it is resolved."""
    found: Future[list[str]] = Future()
    found.set_running_or_notify_cancel()

    def resolve() -> None:
        try:
            targets = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
            found.set_result([*dict.fromkeys(str(target[0]) for *_, target in targets)])
        except Exception as error:
            found.set_exception(error)

    if is_name(host):
        threading.Thread(target=resolve, name="eraft-lookup", daemon=True).start()
    else:
        found.set_result([host])
    future = asyncio.wrap_future(found)
    future.add_done_callback(lambda it: it.cancelled() or it.exception())  # nobody may wait for it
    return future
