"""Replicated counters in a synchronous program: the standard library's HTTP server on `SyncHost`.

    python examples/visits.py 1 --peers 1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003

`POST /NAME` adds 1 to a counter and `GET /NAME` reads it, on any member. Member N keeps its data in
./nN. It serves these requests at port 800N, operators at 710N, and /ready and /metrics at 720N.
"""

import argparse
import logging
import signal
import sys
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from eraft.errors import NotApplied, OutcomeUnknown
from eraft.host import Host, ReplicaRows, SyncHost

GID = 1


class Visits:
    """The state machine: one row for each counter. A payload is the name of a counter."""

    def __init__(self, gid: int, rows: ReplicaRows) -> None:
        """All state is in the rows."""

    def apply(
        self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: list[Any] | None
    ) -> None:
        count = self.count(rows, payload) + 1
        rows.put(payload, b"%d" % count)
        if replies is not None:
            replies.append(count)

    def count(self, rows: ReplicaRows, name: bytes) -> int:
        return int(rows.get(name) or 0)


def handler_for(host: SyncHost[Visits]) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.answer(lambda: host.propose(GID, self.path.encode(), forward=True))

        def do_GET(self) -> None:
            self.answer(lambda: host.read(GID, lambda it, rows: it.count(rows, self.path.encode())))

        def answer(self, call: Callable[[], int]) -> None:
            try:
                status, text = 200, str(call())
            except NotApplied as error:
                status, text = 503, f"not counted: {error}"
            except OutcomeUnknown as error:
                status, text = 504, f"perhaps counted: {error}"
            self.send_response(status)
            self.end_headers()
            self.wfile.write(f"{text}\n".encode())

    return Handler


def main(node_id: int, peers: dict[int, str], joins: bool, replaces: int) -> int:
    member = Host.member(
        Visits,
        node_id,
        peers,
        f"./n{node_id}",
        joins=joins,
        replaces=replaces,
        admin=f"127.0.0.1:{7100 + node_id}",
        http=f"127.0.0.1:{7200 + node_id}",
    )
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # leaves the `with`, as Ctrl-C does
    with SyncHost(member) as host:
        server = ThreadingHTTPServer(("127.0.0.1", 8000 + node_id), handler_for(host))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return host.stopped()


def parse_peers(text: str) -> dict[int, str]:
    return {int(node_id): at for node_id, at in (it.split("=") for it in text.split(","))}


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    parser = argparse.ArgumentParser()
    parser.add_argument("node_id", type=int)
    parser.add_argument("--peers", type=parse_peers, required=True)
    parser.add_argument("--joins", action="store_true")
    parser.add_argument("--replaces", type=int, default=0)
    sys.exit(main(**vars(parser.parse_args())))
