"""Lookups of host names that cannot hold each other up.

An event loop resolves names in a pool of few threads. Repeated lookups of one name that gets no
answer could fill that pool. So here each lookup has a thread of its own. `Dialler` and the
supervisor of a machine call `look_up`.
"""

from __future__ import annotations

import asyncio
import socket
import threading
from concurrent.futures import Future

from eraft.types import is_name


def look_up(host: str) -> asyncio.Future[list[str]]:
    """Return a future for the IP addresses of a host."""
    found: Future[list[str]] = Future()
    # A running future cannot be cancelled, so the thread can always set its result.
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
    # The caller may have stopped waiting. Fetch the exception, so that asyncio does not log it.
    future.add_done_callback(lambda it: it.cancelled() or it.exception())
    return future
